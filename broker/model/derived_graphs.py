"""The graphs that the broker derives from other graphs: their names, their sources, and who may read them.

| kind | of the default graph | of the named graph G | content |
|---|---|---|---|
| inferred | `urn:triplewire:inferred` | `urn:triplewire:inferred:G` | The source's triples that are only inferred. |
| report | `urn:triplewire:report` | `urn:triplewire:report:G` | The results of validating the source. |

They are part of the dataset, so queries, the journal, followers and backups treat them like any graph. Only the broker
writes them (`broker/update/derived.py`), and loading a dump leaves them out (`broker/rdf_files/dumps.py`). All other
names under `urn:triplewire:` are ordinary graphs.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import replace
from enum import Enum
from functools import lru_cache
from typing import NamedTuple, Protocol, TypeAlias
from urllib.parse import quote, unquote

from pyoxigraph import BlankNode, DefaultGraph, NamedNode

from triplewire.broker.errors import Forbidden, InvalidSetting
from triplewire.broker.rights import (
    CALLER_NAMESPACE,
    DEFAULT_GRAPH,
    OWN_GRAPH,
    GraphSet,
    Rights,
    graph_name_for_rights,
    graph_name_to_term,
)
from triplewire.broker.values.graph_names import is_absolute_iri

SourceGraph: TypeAlias = NamedNode | DefaultGraph

_NAMESPACE = "urn:triplewire:"
_MAX_CACHED_NAMES = 4096


class _HasNamedGraphs(Protocol):
    def named_graphs(self) -> Iterable[NamedNode | BlankNode]: ...


class DerivedKind(Enum):
    """A kind of derived graph. A kind can depend on those before it."""

    INFERRED = f"{_NAMESPACE}inferred"
    REPORT = f"{_NAMESPACE}report"

    def name_graph(self, source: SourceGraph) -> NamedNode:
        """Return the name of the graph of this kind that is derived from `source`."""
        if isinstance(source, DefaultGraph):
            return NamedNode(self.value)
        # An IRI can have the brackets of an IPv6 address only in its authority (RFC 3987, 2.2).
        return NamedNode(f"{self.value}:{quote(source.value, safe='') if '[' in source.value else source.value}")

    def list_graphs(self, store: _HasNamedGraphs) -> dict[SourceGraph, NamedNode]:
        """Return the graphs of this kind that a store has, by their source."""
        derived_graphs = filter(None, map(parse_derived_graph, store.named_graphs()))
        return {source: self.name_graph(source) for kind, source in derived_graphs if kind is self}


INFERRED_GRAPH = DerivedKind.INFERRED.name_graph(DefaultGraph())
REPORT_GRAPH = DerivedKind.REPORT.name_graph(DefaultGraph())
DASHBOARDS_GRAPH = NamedNode(f"{_NAMESPACE}dashboards")  # an ordinary graph, which the web interface writes
HANDLED_GRAPH = NamedNode(f"{_NAMESPACE}handled")  # in which triggers mark their solutions; no variable matches it
# The properties with which a report says that it does not cover everything.
OMITTED_CHECKS = NamedNode(f"{_NAMESPACE}omittedChecks")  # how many have results beyond `validation.max_results`
SKIPPED_PARTS = NamedNode(f"{_NAMESPACE}skippedParts")  # how many parts of the shapes are left out
CHECKS_NOTHING = NamedNode(f"{_NAMESPACE}checksNothing")  # true if no shape has both a target and a constraint
# Properties of a report: results of SPARQL constraints are still to come, or a query cannot be evaluated.
PENDING, FAILURE = NamedNode(f"{_NAMESPACE}pending"), NamedNode(f"{_NAMESPACE}failure")
DERIVED_NAME_PREFIXES = tuple(kind.value for kind in DerivedKind)


class DerivedGraph(NamedTuple):
    """The meaning of a derived graph's name."""

    kind: DerivedKind
    source: SourceGraph


def parse_derived_graph(graph: object) -> DerivedGraph | None:
    """Return the kind and the source of a derived graph, or None for any other graph."""
    if type(graph) is NamedNode and (name := graph.value).startswith(DERIVED_NAME_PREFIXES):
        return _parse_name(name)
    return None


def is_derived_graph(graph: object) -> bool:
    """Return whether only the broker may write a graph."""
    return parse_derived_graph(graph) is not None


def refuse_derived_graphs(graphs: Iterable[object]) -> None:
    """Raise `Forbidden` if a derived graph is among the graphs that a client creates or inserts into."""
    for graph in graphs:
        if (derived := parse_derived_graph(graph)) is not None:
            source = f"the graph {derived.source}" if isinstance(derived.source, NamedNode) else "the default graph"
            raise Forbidden(f"only the broker writes the graph {graph}; write to {source} instead")


def select_tagged_graphs(graph: str | None, rights: Rights) -> GraphSet:
    """Return the graphs whose digest is the entity tag of a graph. None stands for all that the client may read."""
    if graph is None:
        return rights.readable_graphs
    # Asserting an inferred triple changes the result of a GET, but of the stored graphs only the derived one.
    source = graph_name_to_term(graph)
    return frozenset({graph, DerivedKind.INFERRED.name_graph(source).value})


@lru_cache(_MAX_CACHED_NAMES)
def _parse_name(name: str) -> DerivedGraph | None:
    kind = next(kind for kind in DerivedKind if name.startswith(kind.value))
    suffix = name[len(kind.value) + 1 :]
    try:
        source = NamedNode(suffix if ":" in suffix else unquote(suffix)) if suffix else DefaultGraph()
        return DerivedGraph(kind, source) if kind.name_graph(source).value == name else None
    except ValueError:
        return None


class GraphSelection:
    """The source graphs that a setting lists. Blank nodes are never among them.

    Args:
        entries: Full IRIs, starts of IRIs that end in `*`, "default" for the default graph, "self" for the own graphs
            of all users, and "*" for all graphs that are not under `urn:triplewire:`.
        setting: The name of the setting, for errors.

    Raises:
        InvalidSetting: An entry is invalid.
    """

    def __init__(self, entries: Iterable[str], setting: str) -> None:
        entries = set(entries)
        self._has_default_graph = not entries.isdisjoint({"default", "*"})
        self._has_own_graphs = OWN_GRAPH in entries
        entries -= {"default", OWN_GRAPH}
        for entry in sorted(entries - {"*"}):
            _check_entry(entry, setting)
        self._iris = frozenset(entry for entry in entries if not entry.endswith("*"))
        self._prefixes = tuple(entry[:-1] for entry in entries - self._iris)

    def __contains__(self, graph: object) -> bool:
        if type(graph) is not NamedNode:
            return self._has_default_graph and type(graph) is DefaultGraph
        iri = graph.value
        if iri.startswith(_NAMESPACE):
            return self._has_own_graphs and iri.startswith(CALLER_NAMESPACE)
        return iri in self._iris or iri.startswith(self._prefixes)


def _check_entry(entry: str, setting: str) -> None:
    iri = entry.removesuffix("*")
    if iri.startswith(CALLER_NAMESPACE):
        raise InvalidSetting(setting, f'{entry!r:.200} cannot be listed; write "self" for the own graphs of all users')
    if iri.startswith(_NAMESPACE):
        raise InvalidSetting(setting, f"{entry!r:.200} is under {_NAMESPACE}, which is the broker's own; remove it")
    if "*" in iri:
        raise InvalidSetting(setting, f"{entry!r:.200} has a * that is not at its end; only prefixes can be matched")
    if not is_absolute_iri(iri):
        raise InvalidSetting(
            setting,
            f"{entry!r:.200} is neither an absolute IRI, nor a name with a declared prefix, nor the start of one "
            'such as "http://example.org/site/*"',
        )


SourceSelections: TypeAlias = Mapping[DerivedKind, GraphSelection]


def may_read_report(rights: Rights, source: SourceGraph) -> bool:
    """Return whether a client may learn the results of validating a graph, which can quote the default graph too."""
    return rights.may_read(graph_name_for_rights(source)) and rights.may_read(DEFAULT_GRAPH)


def extend_rights(rights: Rights, selections: SourceSelections) -> Rights:
    """Return rights in which a derived graph is readable exactly if its source is readable and selected.

    A report also needs the default graph. Permissions list `urn:triplewire:inferred` like an ordinary graph.
    """
    if rights.readable_graphs is None:
        return rights
    readable = set(rights.readable_graphs & {OWN_GRAPH})  # the rights are extended again once its IRI is known
    for name in rights.readable_graphs - {OWN_GRAPH}:
        graph = graph_name_to_term(name)
        if graph == INFERRED_GRAPH or not is_derived_graph(graph):
            readable.add(name)
        derived_graphs = {kind.name_graph(graph) for kind, selection in selections.items() if graph in selection}
        if not may_read_report(rights, graph):
            derived_graphs.discard(DerivedKind.REPORT.name_graph(graph))
        readable.update(derived.value for derived in derived_graphs - {INFERRED_GRAPH})
    return replace(rights, readable_graphs=frozenset(readable))
