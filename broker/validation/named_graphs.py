"""The checks of a named graph, and the named graphs that a change of the default graph concerns.

Theory of operation. data_graph.py defines the results of a named graph G. They come from two kinds of checks: those of
G's own targets, and those that have other results in the union than in the default graph alone. To find the second
kind, G is treated like a change of the default graph (dependencies.py). So the cost follows the size of G, and not that
of the schema.

A change of the default graph is first traced and checked in the default graph alone, while the lookups are recorded. If
G has no triple for any of them, the same work in the union would take the same steps, and have the same results. G's
report can then change only if G owns a target that now fails, or if the report has a result on an affected node. Each
of these questions is one lookup in all graphs at once, so other graphs cost nothing, and nothing is remembered.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator
from itertools import islice

from triplewire.broker.model import Term

from .counts import find_report_source
from .data_graph import DataGraph, MergedGraph, TriplePattern
from .dependencies import DependencyIndex
from .interpreter import Interpreter, Result
from .paths import Hop
from .shapes import Check
from .vocabulary import sh

_CHECKS_PER_BATCH = 2000


class NamedGraphInterpreter:
    """The validator of one state of a named graph and the default graph. It is used like an `Interpreter`."""

    def __init__(self, named: DataGraph, default: DataGraph, check_result_count: Callable[[int], None]) -> None:
        self._named = named
        self._default = default
        self._in_union = Interpreter(MergedGraph(named, default), check_result_count)
        self._in_default = Interpreter(default, check_result_count)

    def run_checks(self, checks: Iterable[Check]) -> Iterator[tuple[Check, list[Result]]]:
        """Yield each check with the results that belong in the report of the named graph."""
        outcomes = self._in_union.run_checks(checks)
        while batch := dict(islice(outcomes, _CHECKS_PER_BATCH)):
            shared_checks = [check for check, results in batch.items() if results and not self._is_own(check)]
            for check, default_results in self._in_default.run_checks(shared_checks):
                batch[check] = list((Counter(batch[check]) - Counter(default_results)).elements())
            yield from batch.items()

    def _is_own(self, check: Check) -> bool:
        return (
            self._named.describes(check.node)
            or any(self._named.can_follow(check.node, hop) for hop in _list_object_targets(check))
            or _is_own_in_every_graph(check, self._default)
        )


def list_all_checks(index: DependencyIndex, named: DataGraph, default: DataGraph) -> Iterator[Check]:
    """Yield once each check that can have a result in the report of a named graph."""
    union = MergedGraph(named, default)
    hops_by_node = named.index_hops(index.can_notice)
    for node in index.target_nodes:
        hops_by_node.setdefault(node, set())
    shared_hops: list[tuple[Term, Hop]] = []
    for node, hops in hops_by_node.items():
        if default.may_mention(node):
            shared_hops += [(node, hop) for hop in hops]
            yield from index.list_checks_of_node(node, union)
        else:
            yield from index.list_checks_of_node(node, union, hops)
    yield from (
        check for check in index.find_differing_checks(default, union, shared_hops) if check.node not in hops_by_node
    )


def find_affected_checks(index: DependencyIndex, named: DataGraph, default: DataGraph) -> set[Check]:
    """Return the checks of a named graph that the changes can affect, apart from those of the default graph."""
    checks = index.find_affected_checks(MergedGraph(named, default))
    previous = named.view_before_changes()
    nodes = _find_newly_described_or_dropped(named)
    nodes.update(
        node
        for node, hop in named.list_changed_hops()
        if hop.is_inverse
        and index.is_target_lookup(hop)
        and named.can_follow(node, hop) != previous.can_follow(node, hop)
    )
    for node in filter(default.may_mention, nodes):
        checks.update(index.list_checks_of_node(node, default))
    return checks


class DefaultGraphChange:
    """The checks that a change affects in the default graph alone, and their effect on the named graphs.

    Create it before any other lookup in `default`. Pass the outcome of each of its `checks` through `observe`, and then
    call `find_concerned_graphs`.
    """

    def __init__(self, index: DependencyIndex, default: DataGraph) -> None:
        self._default = default
        self._patterns: set[TriplePattern] = set()
        self._concerns_all_graphs = False
        default.reader.recorded_patterns = self._patterns
        self.checks = index.find_affected_checks(default)
        for node in _find_newly_described_or_dropped(default):
            self.checks.update(index.list_checks_of_node(node, default))

    def observe(self, outcomes: Iterable[tuple[Check, list[Result]]]) -> Iterator[tuple[Check, list[Result]]]:
        """Yield checks with their results in the default graph, and record how to find the graphs that own them."""
        for check, results in outcomes:
            if results:
                self._patterns.add((check.node, None, None))
                self._patterns.update((None, hop.predicate, check.node) for hop in _list_object_targets(check))
                self._concerns_all_graphs |= _is_own_in_every_graph(check, self._default)
            yield check, results

    def find_concerned_graphs(self, validated_graphs: Collection[object]) -> set[object]:
        """Return the validated graphs whose reports the change can affect. The result can have other graphs too."""
        reader = self._default.reader
        reader.recorded_patterns = None
        if self._concerns_all_graphs:
            return set(validated_graphs)
        graphs: set[object] = {quad.graph_name for pattern in self._patterns for quad in reader.match(*pattern, None)}
        reports: set[object] = set()
        for node in {check.node for check in self.checks}:
            reports.update(quad.graph_name for quad in reader.match(None, sh("focusNode"), node, None))
        return graphs.union(map(find_report_source, reports))


def _list_object_targets(check: Check) -> list[Hop]:
    """Return the hops for the values of `sh:targetObjectsOf` in the shape of a check."""
    return [hop for hop in check.constraint.shape.target_lookups if isinstance(hop, Hop) and hop.is_inverse]


def _is_own_in_every_graph(check: Check, default: DataGraph) -> bool:
    return check.node in check.constraint.shape.target_nodes and not default.describes(check.node)


def _find_newly_described_or_dropped(data: DataGraph) -> set[Term]:
    """Return the counted subjects that get their first triple or lose their last one."""
    previous = data.view_before_changes()
    return {
        node
        for node, growth in data.changes.growth_by_subject.items()
        if growth and data.describes(node) != previous.describes(node)
    }
