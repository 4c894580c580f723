"""From a request to its exact change: the text is read, its documents fetched, its plan made; nothing is written.

A large INSERT DATA or DELETE DATA goes straight to Oxigraph's TriG reader and never meets a tokenizer in Python.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Callable, Generator, Mapping
from dataclasses import replace
from functools import lru_cache, partial
from typing import Any

import pyoxigraph
from pyoxigraph import BlankNode, DefaultGraph, NamedNode, Quad, RdfFormat

from triplewire.broker.errors import (
    GraphNotFound,
    MalformedRequest,
    NotAtOnce,
    RequestError,
    SparqlSyntaxError,
)
from triplewire.broker.model import GraphEdit, GraphWrite, QuadDelta, Update
from triplewire.broker.rights import ALL, name_of
from triplewire.broker.sparql.long_texts import PIECE, sliced
from triplewire.broker.sparql.long_values import LongValues
from triplewire.broker.sparql.prologue import (
    DECLARATIONS,
    declarations,
    end_of_declarations,
    read_declarations,
)
from triplewire.broker.store.evaluators import Evaluators

from .operations import All, Clear, Data, Load, Modify, Operation, OperationReader
from .plan import Solving, UpdatePlan
from .restriction import check, restricted
from .staged import StagedChanges
from .templates import Template, parsed_quads, plain_data

# The body is cut at the text's last brace, so what has another operation in it is not plain.
_PLAIN = re.compile(
    f"(?P<prologue>{DECLARATIONS})"
    r"(?P<kind>INSERT|DELETE)\s+DATA\s*\{(?P<body>.*)\}\s*(?:;\s*)?",
    re.IGNORECASE | re.DOTALL,
)


class Planner:
    """Makes the plans of requests over one store."""

    def __init__(
        self,
        base_iri: str,
        prefixes: Mapping[str, str],
        load: Callable[[str], list[Quad]],
        evaluators: Evaluators | None = None,
    ) -> None:
        """`load` fetches a document; patterns are solved by the `evaluators`, where there are any."""
        self._load = load
        self._evaluators = evaluators
        self._pause = None if evaluators is None else evaluators.pause
        self._base_iri = base_iri
        self._declared = declarations(prefixes)
        self._reader = OperationReader(prefixes, base_iri)

    def prepared(self, store: pyoxigraph.Store, update: Update) -> QuadDelta | None:
        """What an update will change, where one like it was read before and that takes a look at most; else None."""
        if (
            len(update.sparql) > PIECE
            or "DATA" in update.sparql
            or (update.rights is not ALL and update.rights != ALL)
            or update.using_graphs
            or update.using_named_graphs
        ):
            return None
        found = self._reader.prepared(update.sparql)
        if found is None:
            return None
        try:
            return found[0].delta(store, found[1])
        except ValueError:
            return None  # one of the constants is for Oxigraph's reader

    def update(self, store: pyoxigraph.Store, update: Update, rows: LongValues | None = None) -> QuadDelta:
        """What an update will change; its text has been measured by the guard, the `rows` taken out of it.

        Raises:
            RequestError: it is no update, or one of its operations fails.
            SyntaxError: Oxigraph's own, for a term or a pattern that it refuses.
        """
        operations = self._reader.read(update.sparql)
        is_hurried = self._evaluators is not None and self._evaluators.hurried
        if is_hurried and not all(isinstance(one, Data | Modify) for one in operations):
            raise NotAtOnce  # the others may go through all of a graph, or load one
        rights = update.rights
        judged = [restricted(_over(one, update), rights) for one in operations]
        ready = [self._ready(one) for one in judged]
        solving = None
        if self._evaluators is not None:
            solve = self._evaluators.solver(update.sparql)
            solving = Solving(solve, partial(solve, is_rehearsal=True), self._pause, rows)
        # The rows were not parsed, so their prefixed names need the declarations.
        prologue = (
            "" if rows is None else f"{self._declared} {update.sparql[: end_of_declarations(update.sparql)]}"
        )
        return UpdatePlan(store, prologue, ready, self._base_iri, rights, solving).delta()

    def _ready(self, operation: Operation) -> Operation:
        """LOAD becomes the data that it loads."""
        if not isinstance(operation, Load):
            return operation
        try:
            with contextlib.nullcontext() if self._evaluators is None else self._evaluators.away():
                quads = self._load(operation.source.value)
        except RequestError:
            if not operation.silent:
                raise
            quads = []
        return Data(insert=True, template=Template.of(quads, operation.target))

    def graph(self, store: pyoxigraph.Store, write: GraphWrite) -> QuadDelta:
        """What a Graph Store operation will change (Graph Store Protocol, 5.3 to 5.5).

        Raises:
            GraphNotFound: a graph that is not there is to be dropped.
        """
        if write.whole:
            return self._whole(store, write)
        graph = DefaultGraph() if write.graph is None else NamedNode(write.graph)
        rights = write.rights
        merges = write.edit is GraphEdit.MERGE
        check(graph, rights.may_append if merges else rights.may_write, "written")
        staged = StagedChanges(store, rights, self._pause)
        told = rights.may_read(name_of(graph))
        if write.edit is GraphEdit.DROP and told and not staged.has_graph(graph):
            raise GraphNotFound(f"there is no graph <{write.graph}>")
        if not merges:
            staged.drop(graph)
        if write.edit is not GraphEdit.DROP:
            if isinstance(graph, NamedNode):
                staged.create(graph)
            # As TriG: to make each quad again, in its graph, takes ten times as long as to parse it
            name = "" if write.graph is None else str(graph)
            with contextlib.closing(parsed_quads((name, "{", write.triples, "\n}"), self._base_iri)) as quads:
                try:
                    staged.insert(quads)
                except SyntaxError as error:
                    raise SparqlSyntaxError(f"Parsing failed: {error.msg:.300}") from error
        return staged.delta()

    def _whole(self, store: pyoxigraph.Store, write: GraphWrite) -> QuadDelta:
        staged = StagedChanges(store, write.rights, self._pause)
        if write.edit is not GraphEdit.MERGE:
            restricted(Clear(All.ALL, drop=True, silent=True), write.rights)
            graphs: list[Any] = [DefaultGraph(), *staged.named_graphs()]
            for graph in graphs:
                staged.drop(graph)
        staged.insert(pyoxigraph.parse(write.triples, format=RdfFormat.N_QUADS, rename_blank_nodes=True))
        return staged.delta()

    def plain(self, store: pyoxigraph.Store, update: Update) -> QuadDelta | None:
        """What an update will change that is one block of data; None for any other.  Raises RequestError."""
        found = _plain_data(update.sparql, self._declared, self._base_iri)
        if found is None:
            return None
        insert, quads = found
        staged = StagedChanges(store, update.rights, self._pause)
        try:
            (staged.insert if insert else staged.delete)(quads)
        except SyntaxError:
            return None
        finally:
            quads.close()
        return staged.delta()


def plain_data_quads(sparql: str, declared: str, base_iri: str) -> tuple[bool, list[Quad]] | None:
    """Whether an update is one INSERT DATA or a DELETE DATA, and its quads; None where that takes a closer look.

    `declared` are the declarations that stand before all others.
    """
    found = _plain_data(sparql, declared, base_iri)
    try:
        return None if found is None else (found[0], list(found[1]))
    except SyntaxError:
        return None


def _plain_data(sparql: str, declared: str, base_iri: str) -> tuple[bool, Generator[Quad]] | None:
    """The same, with quads that are parsed as they are taken, and raise SyntaxError then."""
    match = _PLAIN.fullmatch(sparql)
    body = plain_data(sliced(sparql, *match.span("body"))) if match is not None else None
    if match is None or body is None:
        return None
    # To read the declarations takes as long as two triples do
    is_used = len(body) > PIECE or any(map(body.__contains__, _names(declared)))
    quads = parsed_quads((f"{declared if is_used else ''} {match['prologue']}\n", body), base_iri)
    insert = match["kind"].upper() == "INSERT"
    return insert, quads if insert else _without_blanks(quads)


@lru_cache(maxsize=8)
def _names(declared: str) -> tuple[str, ...]:
    return tuple(f"{declaration.prefix}:" for declaration in read_declarations(declared))


def _without_blanks(quads: Generator[Quad]) -> Generator[Quad]:
    with contextlib.closing(quads):
        for quad in quads:
            if BlankNode in map(type, (quad.subject, quad.object, quad.graph_name)):
                raise SyntaxError("DELETE DATA has a blank node")
            yield quad


def _over(operation: Operation, update: Update) -> Operation:
    """The operation over the protocol's dataset, which stands for USING and USING NAMED."""
    if not isinstance(operation, Modify) or not (update.using_graphs or update.using_named_graphs):
        return operation
    if operation.names_dataset:
        raise MalformedRequest(
            "the update has USING or WITH and the request has using-graph-uri: "
            "the dataset must be given in one place (SPARQL 1.1 Protocol 2.2.3)"
        )
    return replace(
        operation,
        using=tuple(NamedNode(graph) for graph in update.using_graphs),
        using_named=tuple(NamedNode(graph) for graph in update.using_named_graphs),
    )
