"""Probes: short reads of the store that measure the statistics of a triple pattern for the planner of joins.

A probe reads a bounded number of quads. That does not bound its duration, because Oxigraph also skips each deleted quad
of the predicate. So probes run in a reader process, which can be killed, if the broker has any.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Sequence
from typing import Any, NamedTuple

from pyoxigraph import Variable

from triplewire.broker.model import GraphName
from triplewire.broker.sparql.graph_scans import GraphScan
from triplewire.broker.sparql.joins.figures import Figures
from triplewire.broker.sparql.oxigraph.results import Solutions
from triplewire.broker.sparql.oxigraph.store import OxigraphStore

# The number of quads at which a probe stops counting. Much smaller limits give plans that are worse than guesses.
MAX_TERM_COUNT = 2048  # for one subject or object; also the number of quads from which a sample is drawn
MAX_COUNTED_SIZE = 32_768  # for a whole predicate, which Oxigraph counts quickly
_ASSUMED_SIZE = 8 * MAX_COUNTED_SIZE  # of a predicate that reaches that limit
_SAMPLE_SIZE = 8
# The fractional parts of this number's multiples spread evenly, so a sample does not follow a period in the data.
_GOLDEN_RATIO = 0.618
_SUBJECT, _OBJECT, _GRAPH = map(Variable, "sog")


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

    With a `count_limit`, the probe only counts the matches, up to that limit.
    """

    graphs: GraphSet
    subject: str | None
    predicate: str | None
    object: str | None
    is_on_disk: bool = False
    count_limit: int = 0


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
            else:
                measurements.append(Measurement(Figures(_count_matches(store, probe, {}))))
        except SyntaxError:  # an invalid term, which the evaluation of the query will report
            measurements.append(Measurement(Figures(0)))
    return measurements


def extrapolate_count(count: float, size: float) -> float:
    """Estimate how many quads have a term, from the `count` of a probe and the `size` of the predicate."""
    if count < MAX_TERM_COUNT:
        return count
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

    def measure(variable: Variable, terms: Sequence[Any]) -> tuple[float, float]:
        """Return the typical and the largest number of quads that share a value of `variable`."""
        quads_by_count = _count_for_sample(store, probe, variable, terms)
        # Plans for the largest count are much slower on real data than those for the geometric mean.
        logarithms = [math.log(extrapolate_count(count, size)) * quads for count, quads in quads_by_count.items()]
        geometric_mean = math.exp(sum(logarithms) / quads_by_count.total())
        return geometric_mean, max(quads_by_count)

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
    sample = [terms[int(len(terms) * (number * _GOLDEN_RATIO % 1))] for number in range(1, _SAMPLE_SIZE + 1)]
    for term, quad_count in Counter(sample).items():
        count = _count_matches(store, probe, {variable: term})
        quads_by_count[max(count, 1)] += quad_count  # the caller takes the logarithm
    return quads_by_count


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
