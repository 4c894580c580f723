"""The store that the core sees where the dataset is behind an endpoint.

What Oxigraph does for the embedded store the endpoint does here, but the order of `SELECT *`.  Blank nodes are as
stable as the endpoint keeps them: where it invents new labels for each answer, a subscription sees them change.

The endpoint does not tell what an update changes.  What it can change at most is worked out from its text
(`possible_changes`), and only the queries that this can touch are evaluated again.  Where those are many, the endpoint is asked
for the solutions of the update's WHERE first.  An update that failed may have been carried out in part, or after its
time: what it could change is looked at with the next one.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Sequence, Sized
from contextlib import suppress
from functools import partial
from typing import Any

import pyoxigraph
from pyoxigraph import DefaultGraph, RdfFormat

from triplewire.broker.config import LimitsConfig, SparqlConfig, StoreConfig
from triplewire.broker.errors import (
    BrokerError,
    EndpointAway,
    Forbidden,
    GraphNotFound,
    MalformedRequest,
    OverBudget,
    RequestError,
    SparqlSyntaxError,
    UnsupportedOperation,
)
from triplewire.broker.model import (
    Bindings,
    Candidates,
    Given,
    GraphEdit,
    GraphWrite,
    Match,
    QuadDelta,
    Query,
    QueryForm,
    Replay,
    Update,
)
from triplewire.broker.readers.question import Check, Choose
from triplewire.broker.rights import ALL, Rights
from triplewire.broker.runtime.threads import FairLock
from triplewire.broker.sparql.guard import check_query, check_update
from triplewire.broker.sparql.lexer import tokens
from triplewire.broker.sparql.network_access import allow_remote
from triplewire.broker.sparql.parser import parse_query, parse_update
from triplewire.broker.sparql.prologue import declarations
from triplewire.broker.sparql.texts import iris_of, is_update, query_form
from triplewire.broker.sparql.tree import Constant, ModifyUpdate
from triplewire.broker.store.protocol import Before, CheckedSink, ignore_change, no_deadline
from triplewire.broker.update.possible_changes import NOTHING, CandidateReader, Foreseen
from triplewire.broker.update.validation import parse_absolute_iri

from .answers import accepted, is_true, read, write, write_truth
from .connection import Connection
from .patience import PatientDataset, Writes

log = logging.getLogger("triplewire.broker.endpoint")

# No endpoint has it: what says that it is there says so of each graph.
_NO_GRAPH = "urn:x-triplewire:no-graph"


class EndpointStore:
    """A remote SPARQL 1.1 Protocol endpoint."""

    def __init__(
        self, config: StoreConfig, sparql: SparqlConfig, limits: LimitsConfig, wait_s: float | None = None
    ) -> None:
        """The core waits `wait_s` for an answer or a write, where anybody can wait for it instead.

        Raises StoreError where an address is none, or the credentials can't be read.
        """
        self._config = config
        self._sparql = sparql
        self._limits = limits
        self._wait_s = wait_s
        # One line, so that the line numbers in the endpoint's errors remain those of the sender's text.
        self._prologue = f"BASE <{sparql.base_iri}> {declarations(sparql.prefixes)} "
        self.quiet = FairLock()
        self.answers_when_synced = False
        self.now = 0  # the endpoint has a clock of its own
        self._connection = Connection(config)
        self._candidates = CandidateReader(
            sparql.prefixes, sparql.base_iri, graphs_apart=config.endpoint_graphs_apart
        )
        half = max(1, config.endpoint_connections // 2)  # the others are for queries
        self._writes = Writes(half, wait_s, self._failed)
        # What failed updates may have changed all the same; None where that is not known.
        self._unsettled: Candidates | None = NOTHING
        self._touched: Callable[[Candidates], Sized] | None = None
        self._keeps_blank_nodes: bool | None = None

    @property
    def trouble(self) -> str:
        """Why the last request got no answer."""
        return self._connection.trouble

    def health(self) -> dict[str, Any]:
        """What is known of the endpoint, for operators."""
        asked = self._connection
        known = {"program": asked.program, "query_method": asked.method}
        return {"endpoint": {**known, "keeps_blank_nodes": self._keeps_blank_nodes}}

    def routed_by(self, touched: Callable[[Candidates], Sized]) -> None:
        """Ask the endpoint for more where `touched` says that what is known leads to many queries; on the core thread."""
        self._touched = touched

    @property
    def match(self) -> Match:
        """An endpoint is asked queries only."""
        raise AssertionError("only units of a store that tells its changes look for quads")

    def hurry(self, *, hurried: bool) -> bool:  # noqa: ARG002 - see `Store`
        """See `Store`: each request goes over the network."""
        return False

    def evaluate(
        self,
        query: Query,
        given: Sequence[Given] | None = None,
        as_values: bool = False,  # noqa: ARG002 - as the others
    ) -> Bindings:
        """See `Store`; nothing can be `given`.

        Raises:
            RequestError, EndpointError: there is no answer.
            OverBudget: it takes longer than the core waits.
        """
        assert given is None, "SPARQL has no way to say it that holds for blank nodes, too"
        began = time.monotonic()
        try:
            return self._ask(query, self._wait_s)
        except EndpointAway as error:
            if self._wait_s is None or time.monotonic() < began + self._wait_s:
                raise
            raise OverBudget("the SPARQL endpoint takes long") from error

    def copy(self, check: Check, undo: QuadDelta | None = None) -> PatientDataset:
        """The endpoint for another thread, which has time; `check` is called while it waits, and may raise.

        What was there before a change can't be had: `undo` is for units that don't know what they have told.
        """
        assert undo is None, "the units of an endpoint know what they have told"
        return PatientDataset(self._ask, check)

    def _ask(self, query: Query, within_s: float | None = None) -> Bindings:
        form = self._form(query)
        response = self._connection.query(*self._asked(query), accepted(form), within_s)
        return read(response, form, self._limits, within_s)

    def look_up(self, query: Query) -> Bindings | None:  # noqa: ARG002 - nothing is near
        """See `Store`."""
        return None

    def answer(self, query: Query, choose: Choose, sink: CheckedSink) -> None:
        """See `Store`.  Raises RequestError or EndpointError, or what the sink raises."""
        form = self._form(query)
        format_ = choose(form)
        if form is QueryForm.ASK:
            found = self._ask(query)
            sink.start(form, format_)
            write_truth(found, format_, sink)
            return
        response = self._connection.query(*self._asked(query), accepted(form, format_))
        try:
            sink.start(form, format_)
            write(response, form, format_, sink)
        finally:
            response.close()

    def apply(self, update: Update, before: Before = ignore_change) -> None:
        """See `Store`.  Raises RequestError or EndpointError; all or nothing as far as the endpoint is."""
        _need_all(update.rights)
        check_update(update.sparql, self._limits)
        graphs = [("using-graph-uri", parse_absolute_iri(graph).value) for graph in update.using_graphs]
        graphs += [
            ("using-named-graph-uri", parse_absolute_iri(graph).value) for graph in update.using_named_graphs
        ]
        text = allow_remote(update.sparql, self._sparql)
        if not is_update(text):
            raise MalformedRequest("an update is expected here", code="parsing failed")
        graphs = graphs or self._default_dataset(text)
        candidates = self._foreseen(text, update) if self._config.endpoint_routing else None
        self._write(candidates, before, partial(self._update, text, graphs))

    def write_graph(self, write: GraphWrite, before: Before = ignore_change) -> bool:
        """See `Store`.  Raises GraphNotFound, RequestError or EndpointError."""
        _need_all(write.rights)
        if write.graph is not None:
            parse_absolute_iri(write.graph)  # or it is refused
        is_known = self._config.endpoint_routing and not write.whole
        candidates = self._candidates.graph(write) if is_known else None
        return self._write(candidates, before, partial(self._update_graph, write))

    def _update_graph(self, write: GraphWrite) -> bool:
        there = write.whole or write.graph is None or self.has_graph(write.graph)
        text = graph_update(write, there=there)
        self._update(text, self._default_dataset(text))
        return not there

    def _update(self, text: str, graphs: list[tuple[str, str]]) -> bool:
        """No graph is known to be new."""
        self._connection.update(self._prologue + text, graphs)
        return False

    def _foreseen(self, text: str, update: Update) -> Candidates | None:
        foreseen = self._candidates.update(text)
        if foreseen is None:
            return None
        if foreseen.first is not None and self._are_many(foreseen.candidates):
            return self._narrowed(foreseen, update)
        return foreseen.candidates

    def _are_many(self, candidates: Candidates) -> bool:
        """Whether it is worth a question to find fewer."""
        if self._touched is None or not self._config.endpoint_solutions:
            return False
        return len(self._touched(candidates)) > self._config.endpoint_evaluations

    def _narrowed(self, foreseen: Foreseen, update: Update) -> Candidates:
        most = self._config.endpoint_solutions
        question = self._candidates.question(foreseen, update, most + 1)
        if question is None:
            return foreseen.candidates
        try:
            answer = self.evaluate(question)
        except BrokerError:  # the update itself will tell what is wrong
            return foreseen.candidates
        return foreseen.candidates if len(answer.rows) > most else self._candidates.narrowed(foreseen, answer)

    def _write(self, candidates: Candidates | None, before: Before, work: Callable[[], bool]) -> bool:
        known = _both(candidates, self._unsettled)
        before(known)
        self._unsettled = NOTHING
        return self._writes.carry_out(work, known)

    def _failed(self, known: Candidates | None) -> None:
        both = _both(known, self._unsettled)
        few = both is not None and len(both.patterns) <= self._config.endpoint_unsettled
        self._unsettled = both if few else None

    def has_graph(self, graph: str, check: Check = no_deadline) -> bool:  # noqa: ARG002 - HTTP has a limit of its own
        """See `Store`; an empty graph counts where the endpoint keeps empty graphs."""
        name = parse_absolute_iri(graph).value
        kept = f"GRAPH <{name}> {{}} FILTER NOT EXISTS {{ GRAPH <{_NO_GRAPH}> {{}} }}"
        filled = f"GRAPH <{name}> {{ ?s ?p ?o }}"
        try:
            return is_true(self._ask(Query(f"ASK {{ {{ {filled} }} UNION {{ {kept} }} }}")))
        except EndpointAway as error:
            if "answered 500" not in error.description:  # as Blazegraph does to a GRAPH without patterns
                raise
        return is_true(self._ask(Query(f"ASK {{ {filled} }}")))

    @property
    def sequence(self) -> int | None:
        """The endpoint does not tell."""
        return None

    def replay(self, change: Replay, before: Before = ignore_change) -> None:  # noqa: ARG002 - as the others
        """Nothing follows into an endpoint."""
        raise UnsupportedOperation(f"record {change.sequence} can't be replayed into an endpoint")

    def sync(self) -> None:
        """The endpoint keeps its own promises."""

    def is_sync_due(self) -> bool:
        """See `sync`."""
        return False

    def keep(self) -> None:
        """Nothing is kept here; but whether the endpoint answers is found out at the start, and while it does not."""
        with suppress(BrokerError):
            self._connection.find_method("ASK {}", accepted(QueryForm.ASK))
            self._ask(Query("ASK {}"))
            if self._keeps_blank_nodes is None:
                self._look_at_blank_nodes()

    def _look_at_blank_nodes(self) -> None:
        """A node that is new each time has another label each time, unless labels are made anew for each answer."""
        fresh = Query("SELECT ?node { BIND(BNODE() AS ?node) }")
        try:
            self._keeps_blank_nodes = self._ask(fresh) != self._ask(fresh)
        except RequestError:  # Virtuoso has no BNODE(), and keeps them
            self._keeps_blank_nodes = True
        if not self._keeps_blank_nodes:
            log.warning(
                "! the endpoint labels blank nodes anew in each answer, so that subscriptions see them change at each "
                "update (Fuseki: set arq:outputGraphBNodeLabels to true)"
            )

    def is_keep_due(self) -> bool:
        """See `keep`."""
        return time.monotonic() >= self._connection.look_at

    def close(self) -> None:
        """See `Store`."""
        self._writes.close()
        self._connection.close()

    def _form(self, query: Query) -> QueryForm:
        check_query(query.sparql, self._limits)
        form = query_form(query.sparql)
        if form is None:
            hint = "; this is an update" if is_update(query.sparql) else ""
            raise MalformedRequest(f"a query is expected here{hint}", code="parsing failed")
        return form

    def _asked(self, query: Query) -> tuple[str, list[tuple[str, str]]]:
        """The text and the dataset, as the endpoint is told them."""
        if query.readable is not None:
            raise _unknown_dataset()
        graphs = [("default-graph-uri", parse_absolute_iri(graph).value) for graph in query.default_graphs]
        graphs += [("named-graph-uri", parse_absolute_iri(graph).value) for graph in query.named_graphs]
        text = allow_remote(query.sparql, self._sparql)
        return self._prologue + text, graphs or self._default_dataset(text)

    def _default_dataset(self, text: str) -> list[tuple[str, str]]:
        graph = self._config.endpoint_default_graph
        return default_dataset(self._prologue + text, graph) if graph else []


def _both(one: Candidates | None, other: Candidates | None) -> Candidates | None:
    return None if one is None or other is None else one | other


def _need_all(rights: Rights) -> None:
    if rights != ALL:
        raise _unknown_dataset()


def _unknown_dataset() -> Forbidden:
    return Forbidden("rights on single graphs can't be kept at a remote endpoint")


def graph_update(write: GraphWrite, *, there: bool) -> str:
    """The SPARQL 1.1 Update that is the same as a Graph Store operation (Graph Store Protocol, 5.3 to 5.5).

    Raises:
        GraphNotFound: a graph that is not there is to be dropped.
    """
    if write.whole:
        drop, create, data = "DROP SILENT ALL", "", f"INSERT DATA {{ {_in_graphs(write.triples)} }}"
    elif write.graph is None:
        drop, create, data = "DROP SILENT DEFAULT", "", f"INSERT DATA {{ {write.triples} }}"
    else:
        name = f"GRAPH <{parse_absolute_iri(write.graph).value}>"
        drop, create = f"DROP SILENT {name}", f"CREATE SILENT {name} ;"
        data = f"INSERT DATA {{ {name} {{ {write.triples} }} }}"
    if write.edit is GraphEdit.DROP:
        if not there:
            raise GraphNotFound(f"there is no graph <{write.graph}>")
        return drop
    return f"{drop} ; {create} {data}" if write.edit is GraphEdit.REPLACE else f"{create} {data}"


def _in_graphs(quads: str) -> str:
    """N-Quads as SPARQL has them."""
    found: dict[str, list[str]] = {}
    for quad in pyoxigraph.parse(quads, format=RdfFormat.N_QUADS):
        graph = "" if isinstance(quad.graph_name, DefaultGraph) else f"GRAPH {quad.graph_name}"
        found.setdefault(graph, []).append(f"{quad.triple} .")
    return " ".join(
        f"{graph} {{ {' '.join(some)} }}" if graph else " ".join(some) for graph, some in found.items()
    )


def default_dataset(sparql: str, default_graph: str) -> list[tuple[str, str]]:
    """Build the protocol parameters that make `default_graph` the default graph of a query or an update.

    Once a dataset is given, Virtuoso finds no named graph outside it, so the graphs that the text names are listed too. There
    are no parameters if the text has its own dataset, or if it uses both `GRAPH <iri>` and `GRAPH ?variable`.
    """
    try:
        has_dataset, names = _dataset_and_graphs(sparql)
    except SparqlSyntaxError:  # perhaps the endpoint's own dialect
        has_dataset, names = any(token.is_word("FROM", "USING", "GRAPH") for token in tokens(sparql)), []
    graphs = iris_of(name for name in names if isinstance(name, Constant))
    if has_dataset or (graphs and any(isinstance(name, str) for name in names)):
        return []
    return [("default-graph-uri", default_graph), *(("named-graph-uri", graph) for graph in graphs)]


def _dataset_and_graphs(sparql: str) -> tuple[bool, list[str | Constant]]:
    if is_update(sparql):
        update = parse_update(sparql)
        modifying = [operation for operation in update.root if isinstance(operation, ModifyUpdate)]
        return any(operation.using or operation.using_named for operation in modifying), update.graph_names
    query = parse_query(sparql)
    return bool(query.root.default_graphs or query.root.named_graphs), query.graph_names
