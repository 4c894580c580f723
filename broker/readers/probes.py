"""Probes: short reads of the store that measure the statistics of a pattern or a path for the planner of joins.

A probe reads a bounded number of quads. That does not bound its duration, because Oxigraph also skips each deleted quad
of the predicate. So probes run in a reader process, which can be killed, if the broker has any.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Sequence
from functools import cache, partial
from statistics import geometric_mean
from typing import Any, NamedTuple

from pyoxigraph import BlankNode, Triple, Variable

from triplewire.broker.model import GraphName
from triplewire.broker.sparql.graph_scans import GraphScan
from triplewire.broker.sparql.joins.figures import Figures
from triplewire.broker.sparql.oxigraph.results import Solutions
from triplewire.broker.sparql.oxigraph.store import OxigraphStore

# The number of quads at which a probe stops counting. Much smaller limits give plans that are worse than guesses.
MAX_TERM_COUNT = 2048  # for one subject or object; also the number of quads from which a sample is drawn
MAX_COUNTED_SIZE = 131_072  # for a whole predicate, which Oxigraph counts quickly
_ASSUMED_SIZE = 4 * MAX_COUNTED_SIZE  # of a predicate that reaches that limit
_SAMPLE_SIZE = 8
_SAMPLE_SIZE_OF_PATH = 4  # each member of the sample takes three searches
_MAX_NODES_OF_SAMPLE_SEARCH = 512
_MAX_QUERIES_PER_SEARCH = 200  # one for each level, and one for each blank node
# The fractional parts of this number's multiples spread evenly, so a sample does not follow a period in the data.
_GOLDEN_RATIO = 0.618
_SUBJECT, _OBJECT, _GRAPH = map(Variable, "sog")
_UNNAMED_TERMS = BlankNode, Triple  # which a query cannot always name


class GraphSet(NamedTuple):
    """The graphs that a pattern reads.

    Attributes:
        names: The graphs, or None for all.
        is_named: Whether the pattern reads them as `GRAPH ?g` does, which leaves out the default graph.
    """

    names: frozenset[GraphName] | None
    is_named: bool = False


class Probe(NamedTuple):
    """A pattern to measure, with its terms in SPARQL syntax, and the store's engine. None stands for a variable.

    With a `count_limit`, the probe only counts the matches, up to that limit. With `hop_predicates`, the pattern is a
    repeated path, and `predicate` is one of its hops.
    """

    graphs: GraphSet
    subject: str | None
    predicate: str | None
    object: str | None
    is_on_disk: bool = False
    count_limit: int = 0
    hop_predicates: tuple[str | None, ...] = ()


class Measurement(NamedTuple):
    """The result of a probe, with the largest numbers of matches that it saw for one subject and for one object."""

    figures: Figures
    max_per_subject: float = 1
    max_per_object: float = 1


def run_probes(store: OxigraphStore, probes: Sequence[Probe]) -> list[Measurement]:
    """Measure patterns, and return the results in the same order.

    For a pattern with a constant subject or object, only the size is measured, up to `MAX_TERM_COUNT`.

    Raises:
        OSError, RuntimeError: Oxigraph failed.
    """
    measurements = []
    for probe in probes:
        try:
            if probe.count_limit:
                measurements.append(Measurement(Figures(_count_matches(store, probe, {}, probe.count_limit))))
            elif probe.subject is None and probe.object is None:
                measurements.append(_measure_predicate(store, probe))
            elif probe.hop_predicates:
                measurements.append(Measurement(Figures(_count_reached_nodes(store, probe))))
            else:
                measurements.append(Measurement(Figures(_count_matches(store, probe, {}))))
        except SyntaxError:  # an invalid term, which the evaluation of the query will report
            measurements.append(Measurement(Figures(0)))
    return measurements


def extrapolate_count(count: float, size: float, probe: Probe) -> float:
    """Estimate how many quads have a term, from the `count` of a probe and the `size` of the predicate."""
    if count < MAX_TERM_COUNT:
        return count
    if probe.hop_predicates:
        return _extrapolate_search(count, size)
    return max(count, size / 2)  # the probe stopped counting, so assume that half of the quads have the term


def _measure_predicate(store: OxigraphStore, probe: Probe) -> Measurement:
    """Measure a pattern whose subject and object are variables."""
    query = f"SELECT ?s ?o ?g {{ {_format_pattern(store, probe, {})} }} LIMIT {MAX_TERM_COUNT}"
    first_quads = _select(store, probe, query, {})
    if not first_quads:
        return Measurement(Figures(0))
    subjects, objects, graphs = zip(*first_quads, strict=True)
    size = len(first_quads)
    if size >= MAX_TERM_COUNT:
        size = _count_matches(store, probe, {}, MAX_COUNTED_SIZE)
    if size >= MAX_COUNTED_SIZE:
        size = _ASSUMED_SIZE
    if probe.hop_predicates:
        return _measure_path(store, probe, subjects, size)

    def measure(variable: Variable, terms: Sequence[Any]) -> tuple[float, float]:
        """Return the typical and the largest number of quads that share a value of `variable`."""
        quads_by_count = _count_for_sample(store, probe, variable, terms)
        # Plans for the largest count are much slower on real data than those for the geometric mean.
        logarithms = [
            math.log(extrapolate_count(count, size, probe)) * quads for count, quads in quads_by_count.items()
        ]
        return math.exp(sum(logarithms) / quads_by_count.total()), max(quads_by_count)

    per_subject, max_per_subject = measure(_SUBJECT, subjects)
    per_object, max_per_object = measure(_OBJECT, objects)
    per_graph = measure(_GRAPH, graphs)[0] if probe.graphs.is_named else size
    return Measurement(Figures(size, per_subject, per_object, per_graph), max_per_subject, max_per_object)


def _count_for_sample(store: OxigraphStore, probe: Probe, variable: Variable, terms: Sequence[Any]) -> Counter[int]:
    """For each quad of a sample, count the matches of the pattern that have the same value of `variable`.

    `terms` has that value for each of the pattern's first quads. Return a histogram: for each count, the number of
    sampled quads that have it.
    """
    quads_by_count = Counter[int]()
    if len(terms) < MAX_TERM_COUNT:  # the pattern has no other quads, so the store need not be read again
        for count in Counter(terms).values():
            quads_by_count[count] += count
        return quads_by_count
    sample = [_pick(terms, number) for number in range(1, _SAMPLE_SIZE + 1)]
    for term, quad_count in Counter(sample).items():
        count = _count_matches(store, probe, {variable: term})
        quads_by_count[max(count, 1)] += quad_count  # the caller takes the logarithm
    return quads_by_count


def _pick(terms: Sequence[Any], number: int) -> Any:
    """Return the member of a sample of `terms` that has this number."""
    return terms[int(len(terms) * (number * _GOLDEN_RATIO % 1))]


class _Search(NamedTuple):
    """The nodes that a search has reached, and whether those are all."""

    nodes: list[Any]
    is_complete: bool


def _measure_path(store: OxigraphStore, probe: Probe, subjects: Sequence[Any], size: int) -> Measurement:
    """Measure how far a repeated path leads in each direction. It has `size` hops, of which some start at `subjects`.

    Like the figures of a predicate, these are typical of a match, and not of a node. Most nodes of a hierarchy have few
    descendants, but most matches have a higher end. So each search that counts starts at a node that another has found.
    """
    search = cache(partial(_search, store, probe, limit=_MAX_NODES_OF_SAMPLE_SEARCH))

    def estimate_reach(result: _Search) -> float:
        count = max(len(result.nodes), 1)
        return count if result.is_complete else _extrapolate_search(count, size)

    forward_reaches, backward_reaches = [], []
    for number in range(1, _SAMPLE_SIZE_OF_PATH + 1):
        subject = _pick(subjects, number)
        first = search(subject, is_forward=True)
        backward = search(_pick(first.nodes or [subject], number + 1), is_forward=False)
        backward_reaches.append(estimate_reach(backward))
        if not (first.is_complete or backward.is_complete):  # a large network, where each search would be as long
            forward_reaches.append(estimate_reach(first))
            break
        forward = search(_pick(backward.nodes or [subject], number + 2), is_forward=True)
        forward_reaches.append(estimate_reach(forward))
    figures = Figures(size, geometric_mean(forward_reaches), geometric_mean(backward_reaches), size)
    return Measurement(figures, max(forward_reaches), max(backward_reaches))


def _extrapolate_search(count: float, size: float) -> float:
    """Estimate the reach of a search that was cut short, whether near its end or far from it."""
    return max(count, math.sqrt(count * size))


def _count_reached_nodes(store: OxigraphStore, probe: Probe) -> int:
    """Count the nodes that a path reaches from its constant end. Return `MAX_TERM_COUNT` if the search is cut short."""
    start = probe.subject or probe.object
    search = _search(store, probe, start, is_forward=probe.subject is not None, limit=MAX_TERM_COUNT)
    return len(search.nodes) if search.is_complete else MAX_TERM_COUNT


def _search(store: OxigraphStore, probe: Probe, start: Any, *, is_forward: bool, limit: int) -> _Search:
    """Search a repeated path breadth first, from a term or its text. Oxigraph's own search cannot be bounded."""
    hop = f"?s {probe.predicate} ?o" if is_forward else f"?o {probe.predicate} ?s"
    if probe.graphs.is_named:
        hop = f"GRAPH ?g {{ {hop} }}"
    reached: dict[Any, None] = {}  # an ordered set
    pending = [start]
    for _ in range(_MAX_QUERIES_PER_SEARCH):
        if isinstance(pending[0], _UNNAMED_TERMS):
            select = f"SELECT DISTINCT ?o ?s {{ {hop} }}"
            substitutions = {_SUBJECT: pending.pop(0)}
        else:
            terms = " ".join(str(node) for node in pending if not isinstance(node, _UNNAMED_TERMS))
            pending = [node for node in pending if isinstance(node, _UNNAMED_TERMS)]
            select = f"SELECT DISTINCT ?o {{ VALUES ?s {{ {terms} }} LATERAL {{ {hop} }} }}"
            substitutions = {}
        for row in _select(store, probe, f"{select} LIMIT {limit}", substitutions):
            if row[0] not in reached:
                reached[row[0]] = None
                pending.append(row[0])
        if len(reached) >= limit:
            break
        if not pending:
            return _Search(list(reached), is_complete=True)
    return _Search(list(reached), is_complete=False)


def _count_matches(
    store: OxigraphStore, probe: Probe, substitutions: dict[Variable, Any], limit: int = MAX_TERM_COUNT
) -> int:
    """Count the matches of a pattern, up to `limit`, with terms in place of the variables of `substitutions`."""
    # The terms are not written into the query, because they can be blank nodes. Oxigraph substitutes only variables
    # that are columns of each SELECT.
    columns = " ".join(map(str, substitutions))
    group_by = f"GROUP BY {columns}" if columns else ""
    matches = f"SELECT {columns or '?none'} {{ {_format_pattern(store, probe, substitutions)} }} LIMIT {limit}"
    rows = _select(store, probe, f"SELECT (COUNT(*) AS ?n) {columns} {{ {matches} }} {group_by}", substitutions)
    return int(rows[0][0].value) if rows else 0


def _format_pattern(store: OxigraphStore, probe: Probe, substitutions: dict[Variable, Any]) -> str:
    pattern = f"{probe.subject or '?s'} {probe.predicate or '?p'} {probe.object or '?o'}"
    if not probe.graphs.is_named:
        return pattern
    if probe.graphs.names is None and probe.subject is None and not substitutions:
        has_constant = bool(probe.predicate or probe.object)
        pattern = GraphScan(pattern, "g", repeats_work=has_constant and not probe.is_on_disk).choose_text(store)
    return f"GRAPH ?g {{ {pattern} }}"


def _select(
    store: OxigraphStore, probe: Probe, query: str, substitutions: dict[Variable, Any]
) -> list[tuple[Any, ...]]:
    """Evaluate a SELECT query over the graphs of a probe, and return its rows."""
    names, is_named = probe.graphs
    options: dict[str, Any] = {"substitutions": substitutions}
    if names is not None:
        # The order of a set differs between processes, and would change the sample.
        options["named_graphs" if is_named else "default_graph"] = sorted(names, key=str)
    elif not is_named:
        options["use_default_graph_as_union"] = True
    solutions = store.query(query, **options)
    assert isinstance(solutions, Solutions)
    return list(map(tuple, solutions))
