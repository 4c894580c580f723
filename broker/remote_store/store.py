"""The `Store` implementation for a dataset behind a remote SPARQL endpoint.

The endpoint takes the place of Oxigraph, except that `SELECT *` keeps the endpoint's column order. Blank
nodes are only as stable as the endpoint's labels: if it relabels them in each response, subscriptions see
them change.

The endpoint does not report what an update changed. An upper bound is derived from the update's text
(`broker/update/possible_changes.py`), and only the subscriptions that it affects are evaluated again. If
those are many, the endpoint is first queried for the solutions of the update's WHERE clause. A failed update
may have been applied in part or late, so its possible changes are added to those of the next update.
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

# No endpoint has this graph. An endpoint that claims to have it claims that of every graph.
_NONEXISTENT_GRAPH = "urn:x-triplewire:no-graph"


class EndpointStore:
    """The `Store` that forwards queries and updates to a remote SPARQL 1.1 Protocol endpoint.

    Args:
        config: The endpoint's URLs, credentials and settings.
        sparql: The default base IRI and prefixes, and the hosts that queries may contact.
        limits: The limits on requests and results.
        wait_s: How long the core thread waits for the endpoint before the work moves to the background. None
            means forever.

    Raises:
        StoreError: A URL is invalid, or the credentials can't be read.
    """

    def __init__(
        self, config: StoreConfig, sparql: SparqlConfig, limits: LimitsConfig, wait_s: float | None = None
    ) -> None:
        self._config = config
        self._sparql_config = sparql
        self._limits = limits
        self._core_wait_s = wait_s
        # One line, so that the line numbers in the endpoint's errors remain those of the sender's text.
        self._prologue = f"BASE <{sparql.base_iri}> {declarations(sparql.prefixes)} "
        self.quiet = FairLock()
        self.answers_when_synced = False
        self.now = 0  # the endpoint uses its own clock
        self._connection = Connection(config)
        self._predictor = CandidateReader(
            sparql.prefixes, sparql.base_iri, graphs_apart=config.endpoint_graphs_apart
        )
        max_writes = max(1, config.endpoint_connections // 2)  # the other connections are for queries
        self._writer = Writes(max_writes, wait_s, self._failed)
        # What failed updates may have changed all the same, or None if that is unknown.
        self._changes_of_failed_writes: Candidates | None = NOTHING
        self._find_affected_queries: Callable[[Candidates], Sized] | None = None
        self._keeps_blank_nodes: bool | None = None

    @property
    def trouble(self) -> str:
        """The reason why the last request got no response, or an empty string."""
        return self._connection.trouble

    def health(self) -> dict[str, Any]:
        """Return the `endpoint` section of the health report."""
        connection = self._connection
        details = {"program": connection.program, "query_method": connection.method}
        return {"endpoint": {**details, "keeps_blank_nodes": self._keeps_blank_nodes}}

    def routed_by(self, find_affected_queries: Callable[[Candidates], Sized]) -> None:
        """Set the function that lists the queries that changes affect. If they are many, a prediction is narrowed by a query."""
        self._find_affected_queries = find_affected_queries

    @property
    def match(self) -> Match:
        """Unsupported attribute: an endpoint evaluates only queries, not quad patterns."""
        raise AssertionError("an endpoint evaluates only queries")

    def hurry(self, *, hurried: bool) -> bool:  # noqa: ARG002 - required by the interface
        """Return False, because a request over the network can never run on the event loop."""
        return False

    def evaluate(
        self,
        query: Query,
        given: Sequence[Given] | None = None,
        as_values: bool = False,  # noqa: ARG002 - required by the interface
    ) -> Bindings:
        """Evaluate a query at the endpoint, and return its rows. Substitutions are not supported.

        Raises:
            RequestError, EndpointError: The query failed.
            OverBudget: The endpoint takes longer than the core thread waits.
        """
        assert given is None, "SPARQL can't express substitutions of blank nodes"
        started_at = time.monotonic()
        try:
            return self._fetch_bindings(query, self._core_wait_s)
        except EndpointAway as error:
            if self._core_wait_s is None or time.monotonic() < started_at + self._core_wait_s:
                raise
            raise OverBudget("the SPARQL endpoint takes too long") from error

    def copy(self, check_canceled: Check, undo: QuadDelta | None = None) -> PatientDataset:
        """Return a view of the endpoint for background evaluation. `check_canceled` raises to stop its retries.

        An endpoint can't show an earlier state. Its SPUs keep their last results, so they never pass `undo`.
        """
        assert undo is None, "the SPUs of an endpoint keep their last results"
        return PatientDataset(self._fetch_bindings, check_canceled)

    def _fetch_bindings(self, query: Query, timeout_s: float | None = None) -> Bindings:
        form = self._form(query)
        response = self._connection.query(*self._asked(query), accepted(form), timeout_s)
        return read(response, form, self._limits, timeout_s)

    def look_up(self, query: Query) -> Bindings | None:  # noqa: ARG002 - required by the interface
        """Return None, because a remote store has no local index to look quads up in."""
        return None

    def answer(self, query: Query, choose_format: Choose, sink: CheckedSink) -> None:
        """Evaluate a query at the endpoint, and stream its results into `sink`. Exceptions of the sink propagate.

        Raises:
            RequestError, EndpointError: The query failed.
        """
        form = self._form(query)
        format_ = choose_format(form)
        if form is QueryForm.ASK:
            ask_result = self._fetch_bindings(query)
            sink.start(form, format_)
            write_truth(ask_result, format_, sink)
            return
        response = self._connection.query(*self._asked(query), accepted(form, format_))
        try:
            sink.start(form, format_)
            write(response, form, format_, sink)
        finally:
            response.close()

    def apply(self, update: Update, before_write: Before = ignore_change) -> None:
        """Send an update to the endpoint. The update is atomic only if the endpoint makes it so.

        Raises:
            RequestError, EndpointError: The update failed.
        """
        _require_all_rights(update.rights)
        check_update(update.sparql, self._limits)
        dataset_parameters = [
            ("using-graph-uri", parse_absolute_iri(graph).value) for graph in update.using_graphs
        ]
        dataset_parameters += [
            ("using-named-graph-uri", parse_absolute_iri(graph).value) for graph in update.using_named_graphs
        ]
        text = allow_remote(update.sparql, self._sparql_config)
        if not is_update(text):
            raise MalformedRequest("an update is expected here", code="parsing failed")
        dataset_parameters = dataset_parameters or self._default_dataset_parameters(text)
        possible_changes = self._predict_changes(text, update) if self._config.endpoint_routing else None
        self._write(possible_changes, before_write, partial(self._send_update, text, dataset_parameters))

    def write_graph(self, write: GraphWrite, before_write: Before = ignore_change) -> bool:
        """Send a Graph Store write to the endpoint as an update, and return whether it created its graph.

        Raises:
            GraphNotFound, RequestError, EndpointError: The write failed.
        """
        _require_all_rights(write.rights)
        if write.graph is not None:
            parse_absolute_iri(write.graph)  # raises if the name is invalid
        is_predictable = self._config.endpoint_routing and not write.whole
        possible_changes = self._predictor.graph(write) if is_predictable else None
        return self._write(possible_changes, before_write, partial(self._send_graph_write, write))

    def _send_graph_write(self, write: GraphWrite) -> bool:
        graph_exists = write.whole or write.graph is None or self.has_graph(write.graph)
        text = graph_update(write, there=graph_exists)
        self._send_update(text, self._default_dataset_parameters(text))
        return not graph_exists

    def _send_update(self, text: str, dataset_parameters: list[tuple[str, str]]) -> bool:
        """Send an update. Return False for "created a graph", which is unknown."""
        self._connection.update(self._prologue + text, dataset_parameters)
        return False

    def _predict_changes(self, text: str, update: Update) -> Candidates | None:
        prediction = self._predictor.update(text)
        if prediction is None:
            return None
        if prediction.first is not None and self._affects_many_queries(prediction.candidates):
            return self._narrow_prediction(prediction, update)
        return prediction.candidates

    def _affects_many_queries(self, possible_changes: Candidates) -> bool:
        """Return whether changes affect so many subscriptions that a query to narrow them down is worthwhile."""
        if self._find_affected_queries is None or not self._config.endpoint_solutions:
            return False
        return len(self._find_affected_queries(possible_changes)) > self._config.endpoint_evaluations

    def _narrow_prediction(self, prediction: Foreseen, update: Update) -> Candidates:
        max_solutions = self._config.endpoint_solutions
        query = self._predictor.question(prediction, update, max_solutions + 1)
        if query is None:
            return prediction.candidates
        try:
            results = self.evaluate(query)
        except BrokerError:  # the update itself will report the error
            return prediction.candidates
        return (
            prediction.candidates
            if len(results.rows) > max_solutions
            else self._predictor.narrowed(prediction, results)
        )

    def _write(
        self, possible_changes: Candidates | None, before_write: Before, send: Callable[[], bool]
    ) -> bool:
        all_changes = _merge_changes(possible_changes, self._changes_of_failed_writes)
        before_write(all_changes)
        self._changes_of_failed_writes = NOTHING
        return self._writer.carry_out(send, all_changes)

    def _failed(self, possible_changes: Candidates | None) -> None:
        merged = _merge_changes(possible_changes, self._changes_of_failed_writes)
        is_small = merged is not None and len(merged.patterns) <= self._config.endpoint_unsettled
        self._changes_of_failed_writes = merged if is_small else None

    def has_graph(self, graph: str, check_canceled: Check = no_deadline) -> bool:  # noqa: ARG002 - the HTTP client has its own timeout
        """Return whether the endpoint has a named graph. An empty graph counts if the endpoint keeps empty graphs."""
        name = parse_absolute_iri(graph).value
        empty_graph_pattern = f"GRAPH <{name}> {{}} FILTER NOT EXISTS {{ GRAPH <{_NONEXISTENT_GRAPH}> {{}} }}"
        nonempty_graph_pattern = f"GRAPH <{name}> {{ ?s ?p ?o }}"
        try:
            return is_true(
                self._fetch_bindings(
                    Query(f"ASK {{ {{ {nonempty_graph_pattern} }} UNION {{ {empty_graph_pattern} }} }}")
                )
            )
        except EndpointAway as error:
            if "answered 500" not in error.description:  # Blazegraph's response to a GRAPH without patterns
                raise
        return is_true(self._fetch_bindings(Query(f"ASK {{ {nonempty_graph_pattern} }}")))

    @property
    def sequence(self) -> int | None:
        """Always None, because an endpoint has no journal."""
        return None

    def replay(self, change: Replay, before_write: Before = ignore_change) -> None:  # noqa: ARG002 - required by the interface
        """Raise `UnsupportedOperation`, because a broker with a remote store can't follow a journal."""
        raise UnsupportedOperation(f"record {change.sequence} can't be replayed into an endpoint")

    def sync(self) -> None:
        """Do nothing, because the endpoint is responsible for its own durability."""

    def is_sync_due(self) -> bool:
        """Return False, because there is nothing to sync."""
        return False

    def keep(self) -> None:
        """Probe the endpoint, at the start and while it is unavailable, and detect its peculiarities."""
        with suppress(BrokerError):
            self._connection.find_method("ASK {}", accepted(QueryForm.ASK))
            self._fetch_bindings(Query("ASK {}"))
            if self._keeps_blank_nodes is None:
                self._detect_blank_node_stability()

    def _detect_blank_node_stability(self) -> None:
        """Find out whether the endpoint keeps blank node labels: if so, two new blank nodes get different labels."""
        new_node_query = Query("SELECT ?node { BIND(BNODE() AS ?node) }")
        try:
            self._keeps_blank_nodes = self._fetch_bindings(new_node_query) != self._fetch_bindings(
                new_node_query
            )
        except RequestError:  # Virtuoso lacks BNODE(), and keeps the labels
            self._keeps_blank_nodes = True
        if not self._keeps_blank_nodes:
            log.warning(
                "the endpoint relabels blank nodes in each response, so subscriptions see them change at each "
                "update (Fuseki: set arq:outputGraphBNodeLabels to true)"
            )

    def is_keep_due(self) -> bool:
        """Return whether the endpoint is due for a probe."""
        return time.monotonic() >= self._connection.look_at

    def close(self) -> None:
        """Stop the write threads, and close the HTTP connections."""
        self._writer.close()
        self._connection.close()

    def _form(self, query: Query) -> QueryForm:
        check_query(query.sparql, self._limits)
        form = query_form(query.sparql)
        if form is None:
            hint = "; this is an update" if is_update(query.sparql) else ""
            raise MalformedRequest(f"a query is expected here{hint}", code="parsing failed")
        return form

    def _asked(self, query: Query) -> tuple[str, list[tuple[str, str]]]:
        """Return the text and the dataset parameters to send to the endpoint for a query."""
        if query.readable is not None:
            raise _make_graph_rights_error()
        dataset_parameters = [
            ("default-graph-uri", parse_absolute_iri(graph).value) for graph in query.default_graphs
        ]
        dataset_parameters += [
            ("named-graph-uri", parse_absolute_iri(graph).value) for graph in query.named_graphs
        ]
        text = allow_remote(query.sparql, self._sparql_config)
        return self._prologue + text, dataset_parameters or self._default_dataset_parameters(text)

    def _default_dataset_parameters(self, text: str) -> list[tuple[str, str]]:
        graph = self._config.endpoint_default_graph
        return build_default_dataset_parameters(self._prologue + text, graph) if graph else []


def _merge_changes(first: Candidates | None, second: Candidates | None) -> Candidates | None:
    return None if first is None or second is None else first | second


def _require_all_rights(rights: Rights) -> None:
    if rights != ALL:
        raise _make_graph_rights_error()


def _make_graph_rights_error() -> Forbidden:
    return Forbidden("rights on single graphs can't be enforced at a remote endpoint")


def graph_update(write: GraphWrite, *, there: bool) -> str:
    """Translate a Graph Store write into a SPARQL update (SPARQL 1.1 Graph Store HTTP Protocol, 5.3 to 5.5).

    Raises:
        GraphNotFound: The graph to delete does not exist.
    """
    if write.whole:
        drop, create, data = (
            "DROP SILENT ALL",
            "",
            f"INSERT DATA {{ {_convert_nquads_to_data_block(write.triples)} }}",
        )
    elif write.graph is None:
        drop, create, data = "DROP SILENT DEFAULT", "", f"INSERT DATA {{ {write.triples} }}"
    else:
        graph_clause = f"GRAPH <{parse_absolute_iri(write.graph).value}>"
        drop, create = f"DROP SILENT {graph_clause}", f"CREATE SILENT {graph_clause} ;"
        data = f"INSERT DATA {{ {graph_clause} {{ {write.triples} }} }}"
    if write.edit is GraphEdit.DROP:
        if not there:
            raise GraphNotFound(f"there is no graph <{write.graph}>")
        return drop
    return f"{drop} ; {create} {data}" if write.edit is GraphEdit.REPLACE else f"{create} {data}"


def _convert_nquads_to_data_block(nquads: str) -> str:
    """Convert N-Quads into the body of an INSERT DATA block."""
    triples_by_graph: dict[str, list[str]] = {}
    for quad in pyoxigraph.parse(nquads, format=RdfFormat.N_QUADS):
        graph = "" if isinstance(quad.graph_name, DefaultGraph) else f"GRAPH {quad.graph_name}"
        triples_by_graph.setdefault(graph, []).append(f"{quad.triple} .")
    return " ".join(
        f"{graph} {{ {' '.join(triples)} }}" if graph else " ".join(triples)
        for graph, triples in triples_by_graph.items()
    )


def build_default_dataset_parameters(sparql: str, default_graph: str) -> list[tuple[str, str]]:
    """Build the protocol parameters that make `default_graph` the default graph of a query or an update.

    Once a dataset is given, Virtuoso finds no named graph outside it, so the graphs that the text names are listed too. There
    are no parameters if the text has its own dataset, or if it uses both `GRAPH <iri>` and `GRAPH ?variable`.
    """
    try:
        has_dataset, names = _inspect_dataset_usage(sparql)
    except SparqlSyntaxError:  # perhaps the endpoint's own dialect
        has_dataset, names = any(token.is_word("FROM", "USING", "GRAPH") for token in tokens(sparql)), []
    graphs = iris_of(name for name in names if isinstance(name, Constant))
    if has_dataset or (graphs and any(isinstance(name, str) for name in names)):
        return []
    return [("default-graph-uri", default_graph), *(("named-graph-uri", graph) for graph in graphs)]


def _inspect_dataset_usage(sparql: str) -> tuple[bool, list[str | Constant]]:
    """Return whether a request specifies its own dataset, and the names in its GRAPH clauses."""
    if is_update(sparql):
        update = parse_update(sparql)
        modifying = [operation for operation in update.root if isinstance(operation, ModifyUpdate)]
        return any(operation.using or operation.using_named for operation in modifying), update.graph_names
    query = parse_query(sparql)
    return bool(query.root.default_graphs or query.root.named_graphs), query.graph_names
