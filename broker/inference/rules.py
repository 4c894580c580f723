"""Reading and checking rules. A rule file is a sequence of CONSTRUCT queries that share their declarations.

An RDF file has SHACL rules instead, which the package `shacl` reads.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from importlib.resources import files
from itertools import count
from pathlib import Path

from triplewire.broker.config import LimitsConfig, SparqlConfig
from triplewire.broker.errors import ConfigError, InvalidSetting, RequestError, SparqlSyntaxError
from triplewire.broker.rdf_files.formats import find_format_by_name
from triplewire.broker.runtime.text_files import decode_text
from triplewire.broker.sparql import tree
from triplewire.broker.sparql.guard import check_query_limits
from triplewire.broker.sparql.lexer import tokens
from triplewire.broker.sparql.parser import ParsedSparql, SparqlTextRewriter, parse_query
from triplewire.broker.sparql.prologue import Prologue, end_of_declarations
from triplewire.broker.sparql.validation import check_syntax

from .branches import InvalidRuleError
from .clauses import Asserted, Atom, Clause, Rule, is_variable, iter_nested_items
from .facts import AUXILIARY_PREFIX, Fact, FactSet, is_auxiliary, parse_term
from .owl_rl import OWL_RL, complete_owl_rules
from .paths import TooManyBranchesError
from .recursions import CycleError
from .rule_checks import check_for_mistakes, check_keywords, check_structure
from .strata import Dependencies
from .translation import RuleTranslator

_RDFS_PLUS = "rdfs-plus"


class RuleSet:
    """The rules of a broker, by the file or built-in rule set that has them.

    `schema` has the facts that the files of SHACL rules lead the broker to expect in the data.

    Attributes:
        clauses: The clauses of all rules.
        cells: The facts of their VALUES blocks.
        strata: For each clause with a negation or a total, its place in their order.
        needs_memory_state: Whether a start must apply the rules again, even if the stored triples agree with them.
            Recursion is only cheap with the ranks of its triples, and negations are only ordered by them.

    Raises:
        ConfigError: The rules have a cycle that has no meaning.
    """

    def __init__(self, rules_by_source: Mapping[str, Sequence[Rule]], schema: Iterable[Fact] = ()) -> None:
        self.rules = [rule for rules in rules_by_source.values() for rule in rules]
        self.cells = FactSet(cell for rule in self.rules for cell in rule.cells)
        clauses = [clause for rule in self.rules for clause in rule.clauses]
        try:
            self.dependencies = Dependencies(clauses, self.cells, FactSet(schema))
        except CycleError as error:
            raise ConfigError(str(error)) from None
        self.clauses = self.dependencies.clauses
        self.strata = self.dependencies.strata
        built_in = {clause for rule in rules_by_source.get(_RDFS_PLUS, ()) for clause in rule.clauses}
        own_clauses = [clause for clause in self.clauses if clause not in built_in]
        self.needs_memory_state = (
            bool(self.strata) or OWL_RL in rules_by_source or any(map(self.dependencies.is_recursive, own_clauses))
        )

    @property
    def signatures(self) -> list[list[list[list[str]]]]:
        """The meaning of the rules, for digests. It does not depend on their order or their files."""
        return sorted([*(rule.signature for rule in self.rules), *self._iter_restrictions()])

    def _iter_restrictions(self) -> Iterator[list[list[list[str]]]]:
        """Yield the patterns of SHACL rules that read only asserted triples, because `schema` can change those."""
        for clause in self.clauses:
            tests = [item for item in iter_nested_items(clause.items) if isinstance(item, Asserted)]
            if clause.breaks_cycles and tests:
                yield [list(map(list, clause.head)), [list(test.terms) for test in tests]]

    @property
    def infers_from_nothing(self) -> bool:
        """Whether something can follow in an empty graph."""
        columns = self.cells.relations
        return any(all(atom.predicate in columns for atom in clause.atoms) for clause in self.clauses)


def load_rules(sources: Iterable[str], sparql: SparqlConfig, limits: LimitsConfig) -> RuleSet:
    """Read the rules of built-in rule sets and of files.

    Raises:
        ConfigError: A file cannot be read, or the rules are invalid.
    """
    sources = list(sources)
    rdf_files = list(filter(_is_rdf_file, sources))
    texts = {source: _read_rule_source(source) for source in sources if source not in rdf_files}
    shacl_rules: dict[str, list[Rule]] = {}
    schema: list[Fact] = []
    if rdf_files:
        from .shacl.reader import load_shacl_rules

        shacl_rules[", ".join(rdf_files)], schema = load_shacl_rules(rdf_files, limits)

    def translate(*, has_outer_roots: bool) -> dict[str, list[Rule]]:
        new_predicates = (f"{AUXILIARY_PREFIX}{number}" for number in count())
        build = partial(_build_rule, new_predicates=new_predicates, has_outer_roots=has_outer_roots)
        rules = {source: list(_parse_rules(source, text, sparql, limits, build)) for source, text in texts.items()}
        if OWL_RL in rules:
            rules[OWL_RL] = complete_owl_rules(rules[OWL_RL], texts[OWL_RL])
        return rules | shacl_rules

    rules_by_source = translate(has_outer_roots=True)
    try:
        return RuleSet(rules_by_source, schema)
    except ConfigError:  # the cycle may only pass through the patterns that select the roots of a negated path
        return RuleSet(translate(has_outer_roots=False), schema)


def _is_rdf_file(source: str) -> bool:
    """Check whether a file has the extension of an RDF format, and does not begin with a CONSTRUCT query."""
    if find_format_by_name(source) is None:
        return False
    try:
        text = decode_text(Path(source).read_bytes())
    except (OSError, ValueError):  # it may be compressed, and the reader of RDF reports any other problem
        return True
    first_token = next(tokens(text, end_of_declarations(text)), None)
    return first_token is not None and not first_token.is_keyword("CONSTRUCT")


def _read_rule_source(source: str) -> str:
    if source in (_RDFS_PLUS, OWL_RL):
        return files(__package__).joinpath(f"{source}.rq").read_text(encoding="utf-8")
    try:
        return decode_text(Path(source).read_bytes())
    except (OSError, ValueError) as error:
        raise InvalidSetting(
            "inference.rules",
            f"cannot read {source}: {error}; name a file of CONSTRUCT queries or SHACL rules, "
            f'"{_RDFS_PLUS}" or "{OWL_RL}"',
        ) from error


def _parse_rules(
    source: str,
    text: str,
    sparql: SparqlConfig,
    limits: LimitsConfig,
    build_rule: Callable[[str, ParsedSparql[tree.Select]], Rule],
) -> Iterator[Rule]:
    def locate(offset: int) -> str:
        line = text.count("\n", 0, offset) + 1
        return f"{source}, line {line}"

    prologue = Prologue(sparql.base_iri, sparql.prefixes)
    for start, query in _split_queries(text):
        first_token = next(tokens(query, end_of_declarations(query)), None)
        if first_token is None:
            continue
        location = locate(start + first_token.start_offset)
        if not first_token.is_keyword("CONSTRUCT", "PREFIX", "BASE"):
            raise ConfigError(f"{location}: write a rule as CONSTRUCT {{ ... }} WHERE {{ ... }}")
        try:
            check_query_limits(query, limits)
            parsed = parse_query(query, prologue)
            check_keywords(query)
            check_syntax(query, prologue, update=False)
            check_structure(parsed)
            check_for_mistakes(parsed.syntax_tree)
            yield build_rule(location, parsed)
        except InvalidRuleError as error:
            offset, reason = error.args
            raise ConfigError(f"{locate(start + offset)}: {reason}") from None
        except TooManyBranchesError as error:
            raise ConfigError(f"{location}: {error}") from None
        except SparqlSyntaxError as error:
            offset = first_token.start_offset if error.offset is None else error.offset
            raise ConfigError(f"{locate(start + offset)}: {error.reason or error}") from error
        except RequestError as error:
            raise ConfigError(f"{location}: {error}") from error
        prologue = parsed.prologue


def _split_queries(text: str) -> Iterator[tuple[int, str]]:
    """Yield the offset and the text of each query, with the declarations that precede it."""
    start, is_in_query = 0, False
    for token in tokens(text):
        if token.is_keyword("CONSTRUCT", "PREFIX", "BASE"):
            if is_in_query:
                yield start, text[start : token.start_offset].rstrip()
                start = token.start_offset
            is_in_query = token.is_keyword("CONSTRUCT")
    yield start, text[start:].rstrip()


def _build_rule(
    location: str, parsed: ParsedSparql[tree.Select], new_predicates: Iterator[str], *, has_outer_roots: bool
) -> Rule:
    translator = RuleTranslator(location, parsed, new_predicates, has_outer_roots=has_outer_roots)
    clauses = translator.translate()
    match clauses:
        case [Clause(items=items) as clause] if all(_is_plain_pattern(item) for item in items):
            body = _list_terms(clause.atoms)
        case _:
            body = [[SparqlTextRewriter(parsed).text()]]
    return Rule(clauses, translator.cells, [_list_terms(translator.head), body])


def _is_plain_pattern(item: object) -> bool:
    return isinstance(item, Atom) and not is_auxiliary(item.predicate)


def _list_terms(atoms: Iterable[Atom]) -> list[list[str]]:
    """Spell patterns for a digest. The spelling must not change, because brokers of other versions compare digests."""
    blank_node_names: dict[str, str] = {}

    def spell(term: str) -> str:
        if term.startswith("?_:"):
            return blank_node_names.setdefault(term, f"\0{len(blank_node_names)}")
        return term[1:] if is_variable(term) else str(parse_term(term))

    return [list(map(spell, atom)) for atom in atoms]
