"""What an update can change at most, worked out from its text, for a store that does not tell its changes.

Theory of operation.  A quad that an update adds or removes is made by one of its templates, so it meets the template
with anything in the place of a variable: ``DELETE { ?s :value ?old } INSERT { ?s :value 5 } WHERE ..`` touches nothing
but quads with the predicate `:value`.  That holds whatever the data is, and whoever else writes at the same time, and
costs no question.  CLEAR and the like can touch any quad of their graphs.  Literals are those that Oxigraph would keep, as in
the queries' analyses: an endpoint that keeps `01` apart from `1` has both routed as `1`.

Where such patterns lead to many queries, the solutions of WHERE tell more.  They may be asked for where the pattern is
the first operation's, so that it sees the dataset as it is, and where a query for it means the same
(`CandidateReader.question`).  A blank node of a solution is some blank node: it stands against variables only.

Stores disagree on what the default graph is: a graph apart, as in the standard, or all graphs together, or one of the
named ones.  Unless the settings say that graphs are apart, what is written into the default graph may be anywhere.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass

import pyoxigraph
from pyoxigraph import DefaultGraph, Literal, NamedNode, Quad, RdfFormat, Triple

from triplewire.broker.errors import RequestError
from triplewire.broker.model import (
    Bindings,
    Candidates,
    GraphEdit,
    GraphName,
    GraphWrite,
    QuadPattern,
    Query,
    Term,
    Update,
)
from triplewire.broker.sparql.parser import parse_pattern
from triplewire.broker.sparql.prologue import declarations
from triplewire.broker.sparql.tree import VOLATILE_FUNCTIONS, Call, Group, Select, Service, walk

from .canonical import canonical
from .operations import All, Clear, Create, Data, Load, Modify, Operation, OperationReader, Transfer
from .plain_data import plain_data_quads

NOTHING = Candidates(frozenset())
_ANY = NamedNode("urn:x-triplewire:any")
# What has other solutions each time, or may have.
_UNSETTLED_FUNCTIONS = VOLATILE_FUNCTIONS | {"NOW", "SAMPLE", "GROUP_CONCAT"}


@dataclass(frozen=True, slots=True)
class Foreseen:
    """What the text of an update tells; the solutions of `first` would tell more, where there is one."""

    candidates: Candidates
    first: Modify | None = None
    rest: Candidates = NOTHING


class CandidateReader:
    """Reads updates, and remembers the shapes of short ones.  Not thread-safe."""

    def __init__(self, prefixes: Mapping[str, str], base_iri: str, *, graphs_apart: bool) -> None:
        self._apart = graphs_apart
        self._base_iri = base_iri
        self._declared = declarations(prefixes)
        self._reader = OperationReader(prefixes, base_iri)

    def update(self, sparql: str) -> Foreseen | None:
        """What an update can change; None where it is not understood."""
        # What these say about triples depends on the store's version of RDF
        if "<<" in sparql or "{|" in sparql:
            return None
        try:
            plain = plain_data_quads(sparql, self._declared, self._base_iri)
            if plain is not None:
                return Foreseen(self._quads(plain[1]))
            return self._foreseen(self._reader.read(sparql))
        except (RequestError, SyntaxError, ValueError):
            return None

    def graph(self, write: GraphWrite) -> Candidates:
        """What a Graph Store operation can change.

        Raises:
            SyntaxError: its triples can't be read.
        """
        graph = DefaultGraph() if write.graph is None else NamedNode(write.graph)
        graphs = frozenset({graph}) if isinstance(graph, NamedNode) else frozenset()
        if write.edit is not GraphEdit.MERGE:
            return Candidates(frozenset({self._whole(graph)}), graphs)
        triples = pyoxigraph.parse(write.triples, format=RdfFormat.N_TRIPLES, rename_blank_nodes=True)
        quads = [Quad(one.subject, one.predicate, one.object, graph) for one in triples]
        return self._quads(quads) | Candidates(frozenset(), graphs)

    def question(self, foreseen: Foreseen, update: Update, most: int) -> Query | None:
        """The query for solutions that tell more, for at most `most` of them; None where none would, or means the same."""
        first = foreseen.first
        if first is None or not first.variables:
            return None
        pattern = parse_pattern(first.where)
        if not _is_settled(pattern.root):
            return None
        default, named = update.using_graphs, update.using_named_graphs
        if default or named:
            if first.names_dataset:
                return None
        elif first.using or first.using_named:
            default = tuple(graph.value for graph in first.using)
            named = tuple(graph.value for graph in first.using_named)
        elif first.with_graph is not None:
            if pattern.graph_names:  # a query that names its default graph has no other named ones
                return None
            default = (first.with_graph.value,)
        names = " ".join(f"?{name}" for name in first.variables)
        text = f"{first.prologue} SELECT DISTINCT {names} WHERE {first.where} LIMIT {most}"
        return Query(text, default, named)

    def narrowed(self, foreseen: Foreseen, answer: Bindings) -> Candidates:
        """What the update can change, where these are all solutions of its first pattern."""
        first = foreseen.first
        assert first is not None, "there was a question"
        solutions = [dict(zip(answer.vars, row, strict=True)) for row in answer.rows]
        default = first.with_graph or DefaultGraph()
        quads = {
            quad for one in first.templates for values in solutions for quad in one.fill(values, default)
        }
        return self._quads(quads) | foreseen.rest

    def _foreseen(self, operations: tuple[Operation, ...]) -> Foreseen:
        each = [self._operation(operation) for operation in operations]
        first = operations[0] if operations else None
        emptied = self._emptied(operations)
        rest = _united([*each[1:], emptied])
        return Foreseen(_united([*each, emptied]), first if isinstance(first, Modify) else None, rest)

    def _emptied(self, operations: tuple[Operation, ...]) -> Candidates:
        """Graphs that one operation begins and a later one may empty: they stay, without a quad."""
        last = max((place for place, operation in enumerate(operations) if _deletes(operation)), default=0)
        found: set[NamedNode] = set()
        for operation in operations[:last]:
            if not isinstance(operation, Data | Modify):
                continue
            template = operation.insert if isinstance(operation, Modify) else operation.template
            begun = [] if template is None else [quad[3] for quad in template.quads]
            if isinstance(operation, Modify) and operation.with_graph is not None:
                found.add(operation.with_graph)
            found.update([graph for graph in begun if isinstance(graph, NamedNode)])
            if any(not isinstance(graph, NamedNode | DefaultGraph) for graph in begun):
                return self._graphs([None])
        return Candidates(frozenset(), frozenset(found))

    def _operation(self, operation: Operation) -> Candidates:
        match operation:
            case Data():
                return self._quads(operation.template.fill({}, DefaultGraph()))
            case Modify():
                return Candidates(frozenset(self._made(operation)))
            case Clear():
                return self._graphs([None if isinstance(operation.target, All) else operation.target])
            case Create():
                return Candidates(frozenset(), frozenset({operation.graph}))
            case Transfer():
                moved = [operation.source] if operation.kind == "MOVE" else []
                return self._graphs([operation.target, *moved])
            case Load():
                return self._graphs([operation.target])

    def _made(self, operation: Modify) -> Iterator[QuadPattern]:
        default = operation.with_graph or DefaultGraph()
        for template in operation.templates:
            for subject, predicate, object_, graph in template.quads:
                place = default if isinstance(graph, DefaultGraph) else _known(graph)
                yield QuadPattern(_known(subject), _known(predicate), _known(object_), self._graph(place))  # type: ignore[arg-type]  # IRIs where there must be

    def _quads(self, quads: Iterable[Quad]) -> Candidates:
        found = [
            QuadPattern(quad.subject, quad.predicate, quad.object, self._graph(quad.graph_name))
            for quad in canonical(quads)
        ]
        return Candidates(frozenset(found))

    def _graphs(self, graphs: Iterable[GraphName | None]) -> Candidates:
        return Candidates(frozenset(map(self._whole, graphs)))

    def _whole(self, graph: GraphName | None) -> QuadPattern:
        return QuadPattern(None, None, None, self._graph(graph))

    def _graph(self, graph: GraphName | None) -> GraphName | None:
        return None if isinstance(graph, DefaultGraph) and not self._apart else graph


def _deletes(operation: Operation) -> bool:
    if isinstance(operation, Modify):
        return operation.delete is not None
    return not (isinstance(operation, Data) and operation.insert)


def _known(place: object) -> Term | None:
    if isinstance(place, Literal | Triple):
        return canonical([Quad(_ANY, _ANY, place)])[0].object
    return place if isinstance(place, NamedNode) else None


def _united(each: Iterable[Candidates]) -> Candidates:
    found = NOTHING
    for one in each:
        found = found | one if found else one
    return found


def _is_settled(where: Group) -> bool:
    """Check that a pattern has the same solutions whenever it is evaluated, and that evaluating it has no effects."""
    return not any(
        isinstance(node, Service)
        or (isinstance(node, Select) and node.sliced)
        or (isinstance(node, Call) and (node.name in _UNSETTLED_FUNCTIONS or node.is_extension))
        for node in walk(where)
    )
