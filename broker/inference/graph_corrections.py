"""The result of inference for one graph: its way from a fork to the parent, and into a delta."""

from __future__ import annotations

import io
import pickle
from collections.abc import Iterable, Sequence
from collections.abc import Set as AbstractSet
from dataclasses import replace
from itertools import pairwise
from typing import NamedTuple

from pyoxigraph import NamedNode, Quad

from triplewire.broker.journal.line_sets import QuadLines, amend_quad_set, split_into_batches
from triplewire.broker.journal.quad_lines import parse_quads
from triplewire.broker.model import QuadDelta
from triplewire.broker.model.derived_graphs import DerivedKind, SourceGraph
from triplewire.broker.runtime.memory import require_memory
from triplewire.broker.store.computation import ResultCodec

from .facts import Fact
from .graphs import DEFAULT_GRAPH, parse_graph_name

_MAX_FACTS_AS_QUADS = 2500  # more stay lines of text


class GraphCorrection(NamedTuple):
    """The difference between a change of a graph's asserted triples and the resulting change of the store.

    Attributes:
        marked, unmarked: The triples that the graph's marker graph gains and loses.
        reranked, ranks: The facts whose rank changes, and their new ranks. With 0, a fact is no longer inferred.
    """

    graph_name: str
    also_inserted: list[Fact]
    not_inserted: list[Fact]
    also_deleted: list[Fact]
    not_deleted: list[Fact]
    marked: list[Fact]
    unmarked: list[Fact]
    reranked: list[Fact]
    ranks: list[int]

    @property
    def graph(self) -> SourceGraph:
        """The graph that `graph_name` names."""
        return parse_graph_name(self.graph_name)


def correct_delta(delta: QuadDelta, corrections: Sequence[GraphCorrection]) -> QuadDelta:
    """Return a delta with corrections of its quads. Raise `NotEnoughMemory` if they do not fit."""
    also_inserted, not_inserted, also_deleted, not_deleted = [], [], [], []
    for correction in corrections:
        graph = correction.graph
        marker_graph = DerivedKind.INFERRED.name_graph(graph)
        also_inserted += [(graph, correction.also_inserted), (marker_graph, correction.marked)]
        also_deleted += [(graph, correction.also_deleted), (marker_graph, correction.unmarked)]
        not_inserted.append((graph, correction.not_inserted))
        not_deleted.append((graph, correction.not_deleted))
    return replace(
        delta,
        inserted=amend_quad_set(delta.inserted, _build_quad_set(not_inserted), _build_quad_set(also_inserted)),
        deleted=amend_quad_set(delta.deleted, _build_quad_set(not_deleted), _build_quad_set(also_deleted)),
    )


def _build_quad_set(facts_by_graph: Sequence[tuple[SourceGraph, list[Fact]]]) -> AbstractSet[Quad]:
    lines: list[str] = []
    for graph, facts in facts_by_graph:
        if len(lines) + len(facts) > _MAX_FACTS_AS_QUADS:
            return _build_quad_lines(facts_by_graph)
        if facts:
            end = f" {graph} .\n" if isinstance(graph, NamedNode) else " .\n"
            lines += [" ".join(fact) + end for fact in facts]
    return set(parse_quads("".join(lines).encode())) if lines else frozenset()


def _build_quad_lines(facts_by_graph: Sequence[tuple[SourceGraph, list[Fact]]]) -> QuadLines:
    quads = QuadLines()
    for (earlier_graph, earlier_facts), (graph, facts) in pairwise([(DEFAULT_GRAPH, []), *facts_by_graph]):
        if facts and facts == earlier_facts:  # a marker graph usually gains and loses what its graph does
            quads.add_lines(graph, quads.get_lines(earlier_graph))
        elif facts:
            quads.add_lines(graph, map(str.encode, map(" ".join, facts)))
    return quads


def _encode_corrections(corrections: Iterable[GraphCorrection]) -> bytes:
    """Pickle corrections in chunks, between which the parent releases the GIL. One pickler writes each fact once."""
    file = io.BytesIO()
    pickler = pickle.Pickler(file)
    for correction in corrections:
        pickler.dump(correction.graph_name)
        lists: Sequence[Sequence[object]] = correction[1:]
        for number, items in enumerate(lists, 1):
            for batch in split_into_batches(items):
                pickler.dump((number, batch))
    pickler.dump(None)
    return file.getvalue()


def _decode_corrections(data: bytes) -> list[GraphCorrection]:
    corrections: list[GraphCorrection] = []
    for chunk in iter(pickle.Unpickler(io.BytesIO(data)).load, None):  # noqa: S301 - from our own fork
        if isinstance(chunk, str):
            corrections.append(GraphCorrection(chunk, *([] for _ in GraphCorrection._fields[1:])))
        else:
            require_memory()
            number, batch = chunk
            corrections[-1][number].extend(batch)  # type: ignore[union-attr]
    return corrections


CORRECTIONS_CODEC = ResultCodec(_encode_corrections, _decode_corrections)
