"""Estimates of the rows that an operand yields, and of the work that it takes, for each row that it is joined with.

Each variable has a *domain*, the estimated number of its distinct values. If both sides of a join bind a variable, the
values of the smaller domain are assumed to occur in the larger one. A join therefore divides the product of the rows by
the larger domain, and a set of patterns has the same estimated rows in every order.

One unit of *work* is one index lookup, or one quad that is read.

A path with `*` or `+` costs as much as its search reaches, which probes measure in both directions. If both ends are
known, the search starts at the end that reaches less. Without that measure, the rows are estimated as if the path ended
soon, but the work as if each search read all links, so that a plan has as few searches as it can.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache
from typing import NamedTuple, TypeAlias

from triplewire.broker.sparql import tree
from triplewire.broker.sparql.tree import Constant, PredicatePath, PropertyPath

from .conditions import Conditions
from .figures import Figures, PatternKey, UnnamedGraph, to_graph_key
from .operands import Pattern

# What Oxigraph's optimizer assumes of every predicate.
_ASSUMED_FIGURES = Figures(1_000_000, per_subject=10, per_object=1000, per_graph=1_000_000)
_ASSUMED_NODE_COUNT = 1_000_000
_ASSUMED_PREDICATE_COUNT = 16
_ASSUMED_SEARCHES_FOR_ALL_PAIRS = 1e30  # more than any assumed number of rows, which is usually far too high
# A pattern whose terms are all known can only remove rows, so it comes before one that keeps their number.
_MAX_SELECTIVITY_OF_BOUND_PATTERN = 0.9


class Binding(NamedTuple):
    """The planner's knowledge about a bound variable.

    Attributes:
        domain: The estimated number of the variable's distinct values.
        values: A sample of the values, if the query lists them.
        is_always_bound: Whether Oxigraph knows that each row binds the variable, and so can use it as a hash key.
        unbound_share: The estimated share of the rows that come from branches of a UNION without the variable. Such a
            row matches every value.
        is_computed: Whether a BIND computes the value. Each row has one unless the expression fails.
    """

    domain: float = 1
    values: tuple[Constant, ...] = ()
    is_always_bound: bool = True
    unbound_share: float = 0
    is_computed: bool = False


Bindings: TypeAlias = Mapping[str, Binding]


class Estimate(NamedTuple):
    """The estimated work and number of rows of one evaluation, and the variables that it binds or restricts.

    `applied_conditions` are the conditions by which the number of rows is already reduced. `startup_work` is the part
    of the work that precedes the first row, and that a reader of only a few rows cannot save.
    """

    work: float
    rows: float
    bindings: Bindings
    applied_conditions: Conditions = frozenset()
    startup_work: float = 0


def join_bindings(left: Bindings, right: Bindings) -> Bindings:
    """Return the bindings after a join. A variable of both sides gets the smaller domain."""
    joined = {**left, **right}
    for name in right:
        if name in left:
            first = left[name]
            second = right[name]
            joined[name] = Binding(
                domain=min(first.domain, second.domain),
                values=first.values or second.values,
                is_always_bound=first.is_always_bound or second.is_always_bound,
                unbound_share=first.unbound_share * second.unbound_share,
            )
    return joined


def estimate_matches_per_row(left: Bindings, right: Estimate) -> float:
    """Estimate how many rows of `right` match one row that has the bindings `left`."""
    rows = right.rows
    for name, binding in right.bindings.items():
        if name in left:
            bound_share = (1 - binding.unbound_share) * (1 - left[name].unbound_share)
            rows *= bound_share / max(binding.domain, left[name].domain, 1) + (1 - bound_share)
    return rows


class PatternEstimator:
    """An estimator of the rows and the work of triple patterns. Without `figures`, it makes Oxigraph's assumptions."""

    def __init__(self, figures: Mapping[PatternKey, Figures] | None) -> None:
        self._figures = figures
        self._estimate_cache: dict[tuple[Pattern, tuple[Constant, ...], tuple[Constant, ...]], Estimate] = {}
        self._compute_figures = cache(self._derive_figures)
        self._compute_hop_figures = cache(self._derive_hop_figures)

    def estimate_lookup(self, pattern: Pattern, bindings: Bindings) -> Estimate:
        """Estimate one evaluation of a pattern, with the terms of a row that has the `bindings` filled in."""
        subject, path, object_ = pattern.triple
        key = pattern, _list_values(subject, bindings), _list_values(object_, bindings)
        matches = self._estimate_cache.get(key)
        if matches is None:
            matches = self._estimate_alone(*key)
            self._estimate_cache[key] = matches
        has_subject = _is_known(subject, bindings)
        has_object = _is_known(object_, bindings)
        rows = estimate_matches_per_row(bindings, matches)
        graph_name = pattern.graph_name
        new_bindings = matches.bindings
        if isinstance(graph_name, str):  # GRAPH ?g
            figures = self._compute_path_figures(path, UnnamedGraph.ANY_NAMED)
            graphs = Binding(figures.size / figures.per_graph)
            new_bindings = {graph_name: graphs, **new_bindings}
            # A subject or an object mostly occurs in one graph, so knowing the graph too removes no more rows.
            if graph_name in bindings and not (has_subject or has_object):
                rows /= max(graphs.domain, bindings[graph_name].domain, 1)
        if not tree.path_always_matches_quad(path):
            # A path of length zero, as in `:p*`, connects each node of the graph with itself.
            if has_subject or has_object:
                rows = max(rows, 1)
            else:
                rows += _ASSUMED_NODE_COUNT
        read_count = rows
        if has_subject and has_object:
            rows = min(rows, _MAX_SELECTIVITY_OF_BOUND_PATTERN)
            if isinstance(path, PredicatePath):
                read_count = 0  # the lookup itself answers whether the quad exists
            else:
                read_count = self._compute_path_figures(path, to_graph_key(graph_name)).per_subject
        if tree.is_transitive_path(path):
            work = self._estimate_search_work(pattern, bindings)
            return Estimate(work, rows, new_bindings, startup_work=work)  # Oxigraph ends a search before its first row
        lookup_count = 1 + read_count if isinstance(path, tree.RepeatedPath) else 1
        return Estimate(lookup_count + read_count, rows, new_bindings)

    def prefers_backward_search(self, pattern: Pattern, bindings: Bindings) -> bool:
        """Check whether both ends of a repeated path are known, and a search from the object reaches less."""
        subject, path, object_ = pattern.triple
        if not (isinstance(path, tree.RepeatedPath) and _is_known(subject, bindings) and _is_known(object_, bindings)):
            return False
        figures = self._compute_figures(pattern, _list_values(subject, bindings), _list_values(object_, bindings))
        if figures.per_subject <= figures.per_object:
            return False
        return self._find_search_figures(path, to_graph_key(pattern.graph_name)) is not None

    def _estimate_search_work(self, pattern: Pattern, bindings: Bindings) -> float:
        """Estimate the work of one evaluation of a transitive path. Without a known end, it searches from each node."""
        subject, path, object_ = pattern.triple
        hop = self._compute_hop_figures(pattern)
        figures = self._compute_figures(pattern, _list_values(subject, bindings), _list_values(object_, bindings))
        has_subject = _is_known(subject, bindings)
        has_object = _is_known(object_, bindings)
        if self._figures is None or (isinstance(path, tree.RepeatedPath) and tree.is_transitive_path(path.path)):
            return hop.size * (1 if has_subject or has_object else _ASSUMED_SEARCHES_FOR_ALL_PAIRS)
        if has_subject and not self.prefers_backward_search(pattern, bindings):
            node_count = _estimate_reach(figures.per_subject, figures.size, subject, bindings)
        elif has_object:
            node_count = _estimate_reach(figures.per_object, figures.size, object_, bindings)
        else:
            node_count = figures.size
        # A search looks up each node that it reaches, and reads each link that leads to that node.
        links_per_node = min(hop.per_subject, hop.per_object) if isinstance(path, tree.RepeatedPath) else 1
        return 1 + node_count * (1 + links_per_node)

    def _estimate_alone(
        self, pattern: Pattern, subjects: tuple[Constant, ...], objects: tuple[Constant, ...]
    ) -> Estimate:
        """Estimate a pattern before any join, for an average one of the `subjects` and of the `objects`.

        An empty tuple means that the subject or the object can be any term.
        """
        subject, path, object_ = pattern.triple
        size, per_subject, per_object, _ = self._compute_figures(pattern, subjects, objects)
        domains: dict[tree.SubjectOrObject, float] = {}
        if isinstance(path, PredicatePath):
            domains[path.predicate] = _ASSUMED_PREDICATE_COUNT
        if subjects and objects:
            rows = per_subject * per_object / size
        elif subjects:
            rows = domains[object_] = per_subject
        elif objects:
            rows = domains[subject] = per_object
        else:
            rows = size
            domains[subject] = size / per_subject
            domains[object_] = size / per_object
        bindings = {name: Binding(max(domain, 1)) for name, domain in domains.items() if isinstance(name, str)}
        return Estimate(rows, rows, bindings)

    def _derive_figures(
        self, pattern: Pattern, subjects: tuple[Constant, ...], objects: tuple[Constant, ...]
    ) -> Figures:
        """Return the figures of a pattern's path, for an average one of the `subjects` and of the `objects`."""
        path = pattern.triple[1]
        graph = to_graph_key(pattern.graph_name)
        figures = self._compute_path_figures(path, graph)
        predicate: Constant | tree.RepeatedPath | None
        if isinstance(path, PredicatePath):
            predicate = path.predicate if isinstance(path.predicate, Constant) else None
        elif isinstance(path, tree.RepeatedPath):
            predicate = path
        else:
            return figures
        subject_keys = [PatternKey(graph, term, predicate, None) for term in subjects]
        object_keys = [PatternKey(graph, None, predicate, term) for term in objects]
        per_subject = self._average_sizes(subject_keys, default=figures.per_subject)
        per_object = self._average_sizes(object_keys, default=figures.per_object)
        return Figures(figures.size, per_subject, per_object, figures.per_graph)

    def _derive_hop_figures(self, pattern: Pattern) -> Figures:
        """Return the figures of one hop of a repeated path, or of any other path as a whole."""
        path = pattern.triple[1]
        hop = path.path if isinstance(path, tree.RepeatedPath) else path
        return self._compute_path_figures(hop, to_graph_key(pattern.graph_name))

    def _average_sizes(self, keys: list[PatternKey], default: float) -> float:
        """Return the mean size of those patterns that have figures, or `default` if none has."""
        sizes = [self._figures[key].size for key in keys if self._figures and key in self._figures]
        return sum(sizes) / len(sizes) if sizes else default

    def _find_search_figures(self, path: tree.RepeatedPath, graph: Constant | UnnamedGraph) -> Figures | None:
        return None if self._figures is None else self._figures.get(PatternKey(graph, None, path, None))

    def _compute_path_figures(self, path: PropertyPath, graph: Constant | UnnamedGraph) -> Figures:
        """Return the figures of a path, as if it were a predicate."""
        match path:
            case tree.InversePath(inner):
                figures = self._compute_path_figures(inner, graph)
                return figures._replace(per_subject=figures.per_object, per_object=figures.per_subject)
            case tree.AlternativePath(paths):
                parts = [self._compute_path_figures(part, graph) for part in paths]
                return Figures(*map(sum, zip(*parts, strict=True)))  # add them up, field by field
            case tree.SequencePath([first, *others]):
                size, per_subject, per_object, per_graph = self._compute_path_figures(first, graph)
                for step in others:
                    figures = self._compute_path_figures(step, graph)
                    size *= figures.per_subject
                    per_subject *= figures.per_subject
                    per_object *= figures.per_object
                return Figures(size, per_subject, per_object, per_graph)
            case tree.RepeatedPath(inner):
                hop = self._compute_path_figures(inner, graph)
                return _compute_repetition_figures(path, hop, self._find_search_figures(path, graph))
        if self._figures is None:
            return _ASSUMED_FIGURES
        predicate = path.predicate if isinstance(path, PredicatePath) else None
        return self._figures[PatternKey(graph, None, predicate if isinstance(predicate, Constant) else None, None)]


def _compute_repetition_figures(path: tree.RepeatedPath, hop: Figures, search: Figures | None) -> Figures:
    """Return the figures of a repeated path. Without those of a `search`, assume that it ends after two hops."""

    def assume_reach(fan_out: float) -> float:
        return min(hop.size, fan_out + fan_out * fan_out) if path.is_transitive else fan_out

    if search is None:
        per_subject = assume_reach(hop.per_subject) + path.allows_zero_length
        per_object = assume_reach(hop.per_object) + path.allows_zero_length
        size = hop.size * min(per_subject, per_object)
        return Figures(size, per_subject, per_object, size)
    # Each end gives an estimate of all pairs. That of the end with hubs is far too high.
    size = hop.size * max(min(search.per_subject / hop.per_subject, search.per_object / hop.per_object), 1)
    return Figures(
        size, search.per_subject + path.allows_zero_length, search.per_object + path.allows_zero_length, size
    )


def _estimate_reach(typical_reach: float, pair_count: float, start: tree.SubjectOrObject, bindings: Bindings) -> float:
    """Estimate how many nodes one search reaches. Searches from different nodes find each pair only once."""
    start_count = bindings[start].domain if isinstance(start, str) else 1
    return min(typical_reach, max(pair_count / max(start_count, 1), 1))


def _is_known(end: tree.SubjectOrObject, bindings: Bindings) -> bool:
    """Return whether a subject or object has a value in each lookup."""
    return isinstance(end, Constant) or (isinstance(end, str) and end in bindings and not bindings[end].unbound_share)


def _list_values(end: tree.SubjectOrObject, bindings: Bindings) -> tuple[Constant, ...]:
    """Return the known values of a subject or object: the constant itself, or a sample of the variable's values."""
    if isinstance(end, str):
        return bindings[end].values if end in bindings else ()
    return (end,) if isinstance(end, Constant) else ()
