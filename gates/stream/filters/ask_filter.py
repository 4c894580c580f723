"""The `ask=` filter: a consumer's SPARQL ASK query, evaluated on the event loop against each event's graph.

Oxigraph cannot interrupt a query, so only queries with a known maximum cost are allowed: triple patterns,
OPTIONAL, UNION, MINUS, FILTER with EXISTS and with functions that do not lengthen strings, and paths that repeat
single predicates. Rejected are features that compute new values (BIND, VALUES, sub-SELECT, REPLACE, ...; forty nested
CONCATs exhaust any memory) and features that read data outside the event (SERVICE, GRAPH).

An allowed query with k patterns takes at most n**k steps of about 0.3 us on n triples. Each path step, and each `*`
or `+`, counts as a pattern. Usually, the bound is far lower: a pattern with a constant predicate matches only the
triples with that predicate, and each combination of matches is followed by a lookup among at most n triples.

If both bounds exceed `MAX_EVALUATION_STEPS`, the query is not evaluated. If the event has all the terms that the query
requires, `ParsedEvent.on_unchecked` then decides.
"""

from __future__ import annotations

import math
from dataclasses import dataclass

from pyoxigraph import Literal, NamedNode, RdfFormat, parse

from triplewire.broker.config import LimitsConfig
from triplewire.broker.errors import MalformedRequest, SparqlSyntaxError
from triplewire.broker.sparql import tree
from triplewire.broker.sparql.expressions.evaluation import run_translated_query
from triplewire.broker.sparql.expressions.table import Cost, Volatility, get_function
from triplewire.broker.sparql.guard import check_query_limits
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.sparql.parser import parse_query
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.translation import translate_query_for_oxigraph
from triplewire.broker.sparql.validation import check_syntax

from .index_keys import Requirement, build_term_key, list_body_keys, merge_alternatives
from .parsed_event import ParsedEvent

MAX_EVALUATION_STEPS = 1_000_000
_FORBIDDEN_KEYWORD_BY_NODE_TYPE = {
    tree.Bind: "BIND",
    tree.NamedGraphPattern: "GRAPH",
    tree.Lateral: "LATERAL",
    tree.Service: "SERVICE",
    tree.SubSelect: "SELECT",
    tree.Values: "VALUES",
}


@dataclass(frozen=True, slots=True)
class AskFilter:
    """An event filter that passes the events whose RDF body satisfies a validated SPARQL ASK query."""

    query_text: str
    triple_pattern_count: int
    requirements: tuple[Requirement, ...] = ()
    predicates: tuple[NamedNode, ...] = ()  # of each pattern that has a constant one

    def list_requirements(self) -> list[Requirement]:
        """Return requirements for the terms without which the query cannot be true."""
        return list(self.requirements)

    def accepts_event(self, parsed: ParsedEvent) -> bool:
        """Return whether the query is true for the event's graph. See the module for one that takes too long."""
        size = len(parsed.quads)
        if not size:
            return False
        if size**self.triple_pattern_count > MAX_EVALUATION_STEPS and self._bound_steps(parsed) > MAX_EVALUATION_STEPS:
            return self._accepts_unevaluated_event(parsed)
        try:
            return bool(run_translated_query(parsed.body_as_rdf_store, self.query_text))
        except (ValueError, RuntimeError, OSError):  # For example, a regular expression is too large.
            return False

    def _bound_steps(self, parsed: ParsedEvent) -> int:
        size = len(parsed.quads)
        # Adding 1 makes the product also a bound for the sums of UNION and OPTIONAL.
        combinations = math.prod(parsed.triple_count_by_predicate[predicate] + 1 for predicate in self.predicates)
        return size * combinations * math.prod([size] * (self.triple_pattern_count - len(self.predicates)))

    def _accepts_unevaluated_event(self, parsed: ParsedEvent) -> bool:
        keys = set(list_body_keys(parsed))
        if any(keys.isdisjoint(requirement) for requirement in self.requirements):
            return False
        event_id = parsed.event.event_id
        return parsed.on_unchecked(f"the event {event_id:.60} has too many triples for {self.query_text!r:.200}")


def parse_ask_filter(text: str, limits: LimitsConfig) -> AskFilter:
    """Validate a SPARQL ASK query and build a filter from it.

    Raises:
        RequestError: The query is not an ASK, uses a feature that is not allowed, or is too complex.
    """
    check_query_limits(text, limits)
    defaults = Prologue.get_cached()
    try:
        parsed = parse_query(text, defaults)
        pattern_count = _count_triple_patterns(parsed.syntax_tree, parsed.syntax_extensions)
        check_syntax(text, defaults, update=False)
        translated = translate_query_for_oxigraph(text, defaults).build_text()
        run_translated_query(OxigraphStore(), translated)
    except SparqlSyntaxError as error:
        raise MalformedRequest(f"ask is not SPARQL: {error.description}") from error
    except (ValueError, RuntimeError) as error:
        raise MalformedRequest(f"ask can't be evaluated: {error!s:.300}") from error
    requirements = tuple(_find_requirements(parsed.syntax_tree.where))
    return AskFilter(translated, max(1, pattern_count), requirements, tuple(_list_predicates(parsed.syntax_tree)))


def _list_predicates(query: tree.Select) -> list[NamedNode]:
    """Return the predicate of each triple pattern that has a single, constant one."""
    blocks = (node for node in tree.walk(query) if isinstance(node, tree.TriplesBlock))
    paths = (path for block in blocks for _, path, _ in block.triple_patterns)
    terms = (_parse_constant(path.predicate) for path in paths if isinstance(path, tree.PredicatePath))
    return [term for term in terms if isinstance(term, NamedNode)]


def _find_requirements(group: tree.GroupGraphPattern) -> list[Requirement]:
    """Return requirements for the constants that every solution of a group matches.

    OPTIONAL, MINUS, FILTER and paths that can have length zero require nothing.
    """
    nodes: list[Requirement] = []
    predicates: list[Requirement] = []
    for element in group.elements:
        if isinstance(element, tree.UnionPattern):
            nodes += merge_alternatives([_find_requirements(branch) for branch in element.branches])
        elif isinstance(element, tree.TriplesBlock):
            for subject, path, object_ in element.triple_patterns:
                if tree.path_always_matches_quad(path):
                    nodes += _require_term(subject) + _require_term(object_)
                if isinstance(path, tree.PredicatePath):
                    predicates += _require_term(path.predicate)
    return list(dict.fromkeys(nodes + predicates))


def _require_term(node: tree.SubjectOrObject) -> list[Requirement]:
    """Return the requirement for an IRI or a string.

    Typed literals have none, because Oxigraph matches `1` with `01`.
    """
    term = _parse_constant(node)
    return [] if term is None else [(build_term_key(term),)]


def _parse_constant(node: tree.SubjectOrObject) -> NamedNode | Literal | None:
    """Return the term for an IRI or a string without a datatype, and None for any other node."""
    if (
        not isinstance(node, tree.Constant)
        or node.kind not in {tree.TermKind.IRI, tree.TermKind.STRING}
        or node.language_or_datatype_suffix.startswith("^^")
    ):
        return None
    try:
        (quad,) = parse(f"<x:s> <x:p> {node.text} .", format=RdfFormat.TURTLE)
    except (ValueError, SyntaxError):
        return None
    return quad.object if isinstance(quad.object, NamedNode | Literal) else None


def _count_triple_patterns(query: tree.Select, features: set[tree.SyntaxExtension]) -> int:
    """Count the triple patterns of an ASK, and refuse everything whose cost cannot be bounded."""
    if query.form != "ASK":
        raise MalformedRequest("ask must be a query of the form ASK")
    if query.is_aggregate or query.order_by or query.has_limit_or_offset or query.default_graphs or query.named_graphs:
        raise _build_forbidden_feature_error("a clause other than WHERE")
    count = 0
    for node in tree.walk(query):
        if type(node) in _FORBIDDEN_KEYWORD_BY_NODE_TYPE:
            raise _build_forbidden_feature_error(_FORBIDDEN_KEYWORD_BY_NODE_TYPE[type(node)])
        if isinstance(node, tree.FunctionCall):
            function = get_function(node.name)
            if function.cost is Cost.GROWING:
                raise _build_forbidden_feature_error(node.name)
            if function.volatility is Volatility.CALL:
                raise MalformedRequest(f"ask: {node.name} is not allowed here: its value differs at each call")
        if isinstance(node, tree.TriplesBlock):
            count += sum(_count_property_path_hops(path) for _, path, _ in node.triple_patterns)
    if features:
        raise _build_forbidden_feature_error("a triple term or a reifier")
    return count


def _count_property_path_hops(path: tree.PropertyPath) -> int:
    match path:
        case tree.SequencePath(parts) if not all(map(_is_single_hop_path, parts)):
            # Each group of alternatives would double the routes.
            raise _build_forbidden_feature_error("a group of steps in a path")
        case tree.SequencePath(parts) | tree.AlternativePath(parts):
            return sum(map(_count_property_path_hops, parts))
        case tree.RepeatedPath(tree.PredicatePath() | tree.NegatedPropertySet() as inner) | tree.InversePath(inner):
            return 1 + _count_property_path_hops(inner)
        case tree.RepeatedPath():
            raise _build_forbidden_feature_error("repeating a path of several steps")
    return 1


def _is_single_hop_path(path: tree.PropertyPath) -> bool:
    match path:
        case tree.InversePath(inner) | tree.RepeatedPath(inner):
            return _is_single_hop_path(inner)
    return isinstance(path, tree.PredicatePath | tree.NegatedPropertySet)


def _build_forbidden_feature_error(feature: str) -> MalformedRequest:
    return MalformedRequest(f"ask: {feature} is not allowed here: its cost cannot be bounded")
