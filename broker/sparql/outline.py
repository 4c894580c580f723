"""Division of a query's WHERE clause into steps, which a client can count to find out where the rows are lost.

A step is a required triple pattern, or any other element of a group. Filters come last in their group, because they
apply to all of it. Each step has the pattern *so far*: the clause up to that step, with its nesting intact, so that
variables keep their scopes.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field, replace
from itertools import islice, pairwise

from . import tree
from .parser import ParsedSparql, SparqlTextRewriter
from .query_names import Name, list_names

MAX_STEPS = 40  # the size of an outline is quadratic in its steps
_STEP_KINDS: dict[type, str] = {tree.OptionalPattern: "optional", tree.Bind: "bind", tree.Minus: "minus"}


@dataclass(frozen=True, slots=True)
class Fragment:
    """A part of a query in normal spelling, and its offsets in the query's text if they are known."""

    text: str
    span: tuple[int, int] | None = None


@dataclass(frozen=True, slots=True)
class Step:
    """One element of a WHERE clause. The field names are keys in the JSON of `/explain/patterns`."""

    kind: str
    label: str  # as the query spells it
    so_far: str
    variables: list[str]
    terms: list[Fragment] = field(default_factory=list)  # the subject, predicate and object of a triple
    predicates: list[Fragment] = field(default_factory=list)  # the IRIs in its predicate or path
    graph: Fragment | None = None  # the span includes the keyword GRAPH
    alternatives: list[Step] = field(default_factory=list)  # the triple patterns inside a UNION, OPTIONAL or EXISTS


@dataclass(frozen=True, slots=True)
class QueryOutline:
    """The steps of a query, with the BASE declaration and the FROM clauses that apply to them."""

    base: str
    dataset: str
    where_span: tuple[int, int]  # inside the braces
    steps: list[Step]
    truncated: bool
    modifiers: list[str]  # the keywords outside the WHERE clause that can remove rows
    names: list[Name]


def outline_query(parsed: ParsedSparql[tree.Select]) -> QueryOutline:
    """Divide a query into at most `MAX_STEPS` steps."""
    select = parsed.syntax_tree
    steps = list(islice(_StepFinder(parsed).find_in_group(select.written_where), MAX_STEPS + 1))
    modifiers = {
        "VALUES": select.has_trailing_values,
        "HAVING": select.having,
        "OFFSET": select.offset,
        "LIMIT": select.limit and not select.limit.text.strip("0"),
        select.form: select.form in {"CONSTRUCT", "DESCRIBE"},
    }
    return QueryOutline(
        base=parsed.prologue.base_declaration,
        dataset=select.dataset_clauses,
        where_span=(select.where_body_start_offset, max(0, select.where_end_offset - 1)),
        steps=steps[:MAX_STEPS],
        truncated=len(steps) > MAX_STEPS,
        modifiers=[keyword for keyword, is_used in modifiers.items() if is_used],
        names=list_names(select),
    )


def split_triples(block: tree.TriplesBlock) -> list[list[Fragment]] | None:
    """Return the three terms of each pattern in a block, or None if a triple term contains variables.

    Blank nodes become variables, so that the patterns can be put into separate groups.
    """
    triples = []
    for (subject, _, object_), verb in zip(block.triple_patterns, block.predicate_texts, strict=True):
        if isinstance(subject, tree.TripleTerm) or isinstance(object_, tree.TripleTerm):
            return None
        triples.append([_to_fragment(subject), Fragment(tree.RDF_TYPE if verb == "a" else verb), _to_fragment(object_)])
    return triples


def _to_fragment(term: str | tree.Constant) -> Fragment:
    if isinstance(term, tree.Constant):
        return Fragment(term.text, (term.start_offset, term.end_offset) if term.start_offset >= 0 else None)
    return Fragment(f"?_blank{term.encode().hex()}" if term.startswith("_:") else f"?{term}")


def _list_exists_groups(expression: tree.Expression) -> list[tree.GroupGraphPattern]:
    """Return the patterns of an expression's EXISTS. A NOT EXISTS without matches removes no rows."""
    return [node.group_pattern for node in expression.exists_nodes if not node.is_negated]


class _StepFinder:
    """A traversal that yields the steps of a pattern, each with `so_far` relative to that pattern."""

    def __init__(self, parsed: ParsedSparql[tree.Select]) -> None:
        self._parsed = parsed
        self._normalize = SparqlTextRewriter(parsed).text_between

    def find_in_group(self, group: tree.GroupGraphPattern, graph: Fragment | None = None) -> Iterator[Step]:
        spans = pairwise([*group.element_start_offsets, group.end_offset - 1])
        elements = zip(group.elements, spans, strict=True)
        so_far = ""
        for element, span in sorted(elements, key=lambda pair: isinstance(pair[0], tree.Filter)):
            before = so_far
            for step in self._find_in_element(element, span, graph):
                so_far = f"{before} {step.so_far}".lstrip()
                yield replace(step, so_far=so_far)

    def _find_in_element(
        self, element: tree.GroupElement, span: tuple[int, int], graph: Fragment | None
    ) -> Iterator[Step]:
        whole = Step(
            _STEP_KINDS.get(type(element), "group"),
            self._parsed.text[slice(*span)].strip(),
            self._normalize(*span),
            self._parsed.variable_names(*span),
        )
        match element:
            case tree.TriplesBlock():
                yield from self._find_in_block(element, whole, graph)
            case tree.Filter(expression):
                triples = self._list_triples(_list_exists_groups(expression), graph)
                yield replace(whole, kind="filter", variables=sorted(expression.variables), alternatives=triples)
            case tree.Bind(expression):
                yield replace(whole, alternatives=self._list_triples(_list_exists_groups(expression), graph))
            case tree.OptionalPattern(inner):
                yield replace(whole, alternatives=self._list_triples([inner], graph))
            case tree.NamedGraphPattern(name, inner, start) if inner.elements:
                graph = Fragment(_to_fragment(name).text, (start, inner.start_offset))
                yield from self._find_nested(f"GRAPH {graph.text}", inner, graph)
            case tree.UnionPattern([inner]):
                yield from self._find_nested("", inner, graph)
            case tree.UnionPattern(branches):
                yield replace(whole, alternatives=self._list_triples(branches, graph))
            case tree.SubSelect(select):
                # An aggregate without GROUP BY has a row even if nothing matches.
                if select.has_group_by or not select.has_grouping:
                    columns = " ".join(f"?{column.variable}" for column in select.columns) or "*"
                    yield from self._find_nested(f"SELECT {columns}", select.written_where, graph)
                yield whole
            case _:
                yield whole

    def _list_triples(self, groups: Iterable[tree.GroupGraphPattern], graph: Fragment | None) -> list[Step]:
        steps = (step for group in groups for step in self.find_in_group(group, graph))
        triples = (triple for step in steps for triple in ([step] if step.terms else step.alternatives))
        return list(islice(triples, MAX_STEPS))

    def _find_nested(self, opening: str, group: tree.GroupGraphPattern, graph: Fragment | None) -> Iterator[Step]:
        for step in self.find_in_group(group, graph):
            yield replace(step, so_far=f"{opening} {{ {step.so_far} }}")

    def _find_in_block(self, block: tree.TriplesBlock, whole: Step, graph: Fragment | None) -> Iterator[Step]:
        triples = split_triples(block)
        if triples is None:
            yield replace(whole, so_far=f"{{ {whole.so_far} }}")
            return
        so_far = ""
        for terms, triple in zip(triples, block.triple_patterns, strict=True):
            so_far += f"{' '.join(term.text for term in terms)} . "
            predicates = [_to_fragment(iri) for iri in tree.list_predicates(triple[1]) if iri is not None]
            verb = terms[1].text
            for predicate in predicates:
                verb = verb.replace(predicate.text, self._spell(predicate))
            label = f"{self._spell(terms[0])} {verb.replace(tree.RDF_TYPE, 'a')} {self._spell(terms[2])}"
            variables = sorted(name for name in tree.variables_of_triple(triple) if not name.startswith("_:"))
            yield Step(
                kind="triple",
                label=label,
                so_far=so_far,
                variables=variables,
                terms=terms,
                predicates=predicates,
                graph=graph,
            )

    def _spell(self, term: Fragment) -> str:
        if term.span is not None:
            return self._parsed.text[slice(*term.span)]
        return "[]" if term.text.startswith("?_blank") else term.text
