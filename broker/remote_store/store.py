"""The `Store` implementation for a dataset behind a remote SPARQL endpoint.

The endpoint takes the place of Oxigraph, except that `SELECT *` keeps the endpoint's column order. Blank
nodes are only as stable as the endpoint's labels: if it relabels them in each response, subscriptions see
them change.

The endpoint does not report what an update changed. An upper bound is derived from the update's text
(`broker/update/possible_changes.py`), and only the subscriptions that it affects are evaluated again. If
those are many, the endpoint is first queried for the solutions of the update's WHERE clause. A failed update
may have been applied in part or late, so its possible changes are added to those of the next update.
`refresh.py` finds the changes that no update announces.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Sequence, Sized
from contextlib import AbstractContextManager, nullcontext, suppress
from functools import partial
from typing import Any

import pyoxigraph
from pyoxigraph import DefaultGraph, RdfFormat

from triplewire.broker.config import LimitsConfig, SparqlConfig, StoreConfig
from triplewire.broker.errors import (
    BrokerError,
    EndpointError,
    EndpointUnavailable,
    EvaluationTooSlow,
    Forbidden,
    GraphNotFound,
    MalformedRequest,
    RequestError,
    SparqlSyntaxError,
    UnsupportedOperation,
)
from triplewire.broker.model import (
    Bindings,
    GraphStoreOperation,
    GraphStoreWrite,
    JournalReplayRequest,
    PossibleDatasetChanges,
    QuadDelta,
    QuadMatcher,
    Query,
    QueryForm,
    SnapshotPurpose,
    Update,
    VariableValues,
)
from triplewire.broker.readers.query import CancelCheck, ResultFormatChooser
from triplewire.broker.rights import Rights
from triplewire.broker.runtime.threads import FairLock
from triplewire.broker.sparql.guard import check_query_limits, check_update_limits
from triplewire.broker.sparql.lexer import tokens
from triplewire.broker.sparql.network_access import restrict_remote_access
from triplewire.broker.sparql.parser import parse_query, parse_update
from triplewire.broker.sparql.prologue import format_prefix_declarations
from triplewire.broker.sparql.texts import constants_to_iris, is_update, query_form
from triplewire.broker.sparql.tree import Constant, ModifyUpdate
from triplewire.broker.store.protocol import (
    BeforeWriteCallback,
    CancelableResultSink,
    ignore_before_write,
    never_cancel,
)
from triplewire.broker.update.possible_changes import NO_CHANGES, ChangePrediction, ChangePredictor
from triplewire.broker.update.validation import parse_absolute_iri, parse_graph_parameter
from triplewire.broker.values.graph_names import expand_graph_name

from .background import EndpointWriter, RetryingEndpointView
from .connection import EndpointConnection
from .responses import (
    build_accept_header,
    is_ask_true,
    read_bindings,
    stream_results_to_sink,
    write_ask_result,
)

log = logging.getLogger("triplewire.broker.endpoint")

# No endpoint has this graph. An endpoint that claims to have it claims that of every graph.
_NONEXISTENT_GRAPH = "urn:x-triplewire:no-graph"


class EndpointStore:
    """The `Store` that forwards queries and updates to a remote SPARQL 1.1 Protocol endpoint.

    Args:
        config: The endpoint's URLs, credentials and settings.
        sparql_config: The default base IRI and prefixes, and the hosts that queries may contact.
        limits: The limits on requests and results.
        max_wait_s: How long the core thread waits for the endpoint before the work moves to the background. None
            means forever.

    Attributes:
        has_subscribers: Whether the endpoint is probed at intervals, so that no outage goes unnoticed.
        possible_failed_write_changes: The changes that failed updates may have made, or None if they are unknown.

    Raises:
        StoreError: A URL is invalid, or the credentials can't be read.
    """

    def __init__(
        self, config: StoreConfig, sparql_config: SparqlConfig, limits: LimitsConfig, max_wait_s: float | None = None
    ) -> None:
        self._config = config
        self._default_graph = expand_graph_name(config.endpoint_default_graph, sparql_config.prefixes)
        self._limits = limits
        self._max_wait_s = max_wait_s
        self.store_lock = FairLock()
        self.quad_count = 0
        self.requires_sync_before_response = self.has_local_journal = False
        self.now_ns = 0  # the endpoint uses its own clock
        self._connection = EndpointConnection(config)
        max_writes = max(1, config.endpoint_connections // 2)  # the other connections are for queries
        self._writer = EndpointWriter(max_writes, max_wait_s, self._remember_failed_write)
        self.has_subscribers = False
        self._probed_at = time.monotonic()
        self.possible_failed_write_changes: PossibleDatasetChanges | None = NO_CHANGES
        self._find_affected_queries: Callable[[PossibleDatasetChanges], Sized] | None = None
        self._has_stable_blank_node_labels: bool | None = None
        self.set_sparql_config(sparql_config)

    def set_sparql_config(self, config: SparqlConfig) -> None:
        """Send further queries and updates with the base IRI and the prefixes of these settings."""
        self.sparql_config = config
        # One line, so that the line numbers in the endpoint's errors remain those of the sender's text.
        self._prologue = f"BASE <{config.base_iri}> {format_prefix_declarations(config.prefixes)} "
        self._change_predictor = ChangePredictor(
            config.prefixes, config.base_iri, is_default_graph_separate=self._config.endpoint_separate_graphs
        )

    @property
    def last_error(self) -> str:
        """The reason why the last request got no response, or an empty string."""
        return self._connection.last_error

    @property
    def is_down(self) -> bool:
        """Whether the endpoint has refused a connection or failed a probe, and no request has succeeded since."""
        return self._connection.is_down

    @property
    def recovery_count(self) -> int:
        """The number of outages that have ended."""
        return self._connection.recovery_count

    def health(self) -> dict[str, Any]:
        """Return the `endpoint` section of the health report."""
        connection = self._connection
        details = {"program": connection.server_name, "query_method": connection.query_method}
        return {"endpoint": {**details, "keeps_blank_nodes": self._has_stable_blank_node_labels}}

    def set_affected_query_finder(self, find_affected_queries: Callable[[PossibleDatasetChanges], Sized]) -> None:
        """Set the function that lists the subscribed queries that an update's possible changes affect.

        If those queries are many, the store first queries the endpoint to narrow down what the update changes.
        """
        self._find_affected_queries = find_affected_queries

    @property
    def match_quads(self) -> QuadMatcher:
        """Unsupported attribute: an endpoint evaluates only queries, not quad patterns."""
        raise AssertionError("an endpoint evaluates only queries")

    def set_runs_on_event_loop(self, *, enabled: bool) -> bool:
        """Return False, because a request over the network can never run on the event loop."""
        return False

    def evaluate(self, query: Query, given: Sequence[VariableValues] | None = None) -> Bindings:
        """Evaluate a query at the endpoint, and return its rows. Substitutions are not supported.

        Raises:
            RequestError, EndpointError: The query failed.
            EvaluationTooSlow: The endpoint takes longer than the core thread waits.
        """
        assert given is None, "SPARQL can't express substitutions of blank nodes"
        started_at = time.monotonic()
        try:
            return self._fetch_bindings(query, self._max_wait_s)
        except EndpointUnavailable as error:
            if self._max_wait_s is None or time.monotonic() < started_at + self._max_wait_s:
                raise
            raise EvaluationTooSlow("the SPARQL endpoint did not respond in time") from error

    def try_check_query(self, query: Query) -> bool:
        """Return False, because only an evaluation shows whether the endpoint accepts a query."""
        return False

    def decline_slow_queries(self, *, include_unknown: bool) -> AbstractContextManager[None]:
        """Return a context that changes nothing, because a timeout at the endpoint has no further cost."""
        return nullcontext()

    def take_snapshot(
        self,
        check_canceled: CancelCheck,
        undo: QuadDelta | None = None,
        purpose: SnapshotPurpose = SnapshotPurpose.FIRST_RESULTS,
    ) -> RetryingEndpointView:
        """Return a view of the endpoint for background evaluation. `check_canceled` raises to stop its retries.

        An endpoint can't show an earlier state. Its SPUs keep their last results, so they never pass `undo`.
        """
        assert undo is None, "the SPUs of an endpoint keep their last results"
        return RetryingEndpointView(self._fetch_bindings, check_canceled, lambda: self.recovery_count)

    def _fetch_bindings(self, query: Query, timeout_s: float | None = None) -> Bindings:
        form = self._validate_query(query)
        response = self._connection.send_query(
            *self._build_query_text_and_parameters(query), build_accept_header(form), timeout_s
        )
        return read_bindings(response, form, self._limits, timeout_s)

    def write_query_results(self, query: Query, choose_format: ResultFormatChooser, sink: CancelableResultSink) -> None:
        """Evaluate a query at the endpoint, and stream its results into `sink`. Exceptions of the sink propagate.

        Raises:
            RequestError, EndpointError: The query failed.
        """
        form = self._validate_query(query)
        format_ = choose_format(form)
        if form is QueryForm.ASK:
            ask_result = self._fetch_bindings(query)
            sink.start(form, format_)
            write_ask_result(ask_result, format_, sink)
            return
        response = self._connection.send_query(
            *self._build_query_text_and_parameters(query), build_accept_header(form, format_)
        )
        try:
            sink.start(form, format_)
            stream_results_to_sink(response, form, format_, sink)
        finally:
            response.close()

    def apply_update(self, update: Update, before_write: BeforeWriteCallback = ignore_before_write) -> None:
        """Send an update to the endpoint. The update is atomic only if the endpoint makes it so.

        Raises:
            RequestError, EndpointError: The update failed.
        """
        _require_unrestricted_rights(update.planning_rights)
        if update.refusals:
            raise UnsupportedOperation("a remote endpoint cannot check the refusals of an update as it applies it")
        check_update_limits(update.sparql, self._limits)
        dataset_parameters = _list_graph_parameters("using-graph-uri", update.using_graphs)
        dataset_parameters += _list_graph_parameters("using-named-graph-uri", update.using_named_graphs)
        text = restrict_remote_access(update.sparql, self.sparql_config)
        if not is_update(text):
            raise MalformedRequest("an update is expected here", code="parsing failed")
        dataset_parameters = dataset_parameters or self._default_dataset_parameters(text)
        send = partial(self._send_update, text, dataset_parameters)
        prediction = self._change_predictor.predict_update(text) if self._config.endpoint_routing else None
        if prediction is None:
            self._run_write(None, before_write, send)
        else:
            self._run_write(prediction.possible_changes, before_write, send, self._narrow_changes(prediction, update))

    def prepare_graph_write(self, write: GraphStoreWrite) -> GraphStoreWrite:
        """Return the write unchanged, because the endpoint does all the work."""
        return write

    def write_graph(self, write: GraphStoreWrite, before_write: BeforeWriteCallback = ignore_before_write) -> bool:
        """Send a Graph Store write to the endpoint as an update, and return whether it created its graph.

        Raises:
            GraphNotFound, RequestError, EndpointError: The write failed.
        """
        _require_unrestricted_rights(write.rights)
        if write.graph is not None:
            parse_absolute_iri(write.graph)  # raises if the name is invalid
        replaces_dataset = write.is_whole_dataset and write.operation is not GraphStoreOperation.MERGE
        is_predictable = self._config.endpoint_routing and not replaces_dataset
        possible_changes = self._change_predictor.predict_graph_write(write) if is_predictable else None
        return self._run_write(possible_changes, before_write, partial(self._send_graph_write, write))

    def _send_graph_write(self, write: GraphStoreWrite) -> bool:
        graph_exists = write.is_whole_dataset or write.graph is None or self.has_graph(write.graph)
        text = translate_graph_write_to_sparql(write, graph_exists=graph_exists)
        self._send_update(text, self._default_dataset_parameters(text))
        return not graph_exists

    def _send_update(self, text: str, dataset_parameters: list[tuple[str, str]]) -> bool:
        """Send an update to the endpoint. Always return False, because it is unknown whether a graph was created."""
        self._connection.send_update(self._prologue + text, dataset_parameters)
        return False

    def _narrow_changes(self, prediction: ChangePrediction, update: Update) -> PossibleDatasetChanges:
        """Return the changes that an update can make if no other write precedes it."""
        if (
            prediction.first_modify_operation is not None
            and not self._writer.has_background_writes
            and self._affects_many_subscriptions(prediction.possible_changes)
        ):
            return self._narrow_changes_by_querying(prediction, update)
        return prediction.possible_changes

    def _affects_many_subscriptions(self, possible_changes: PossibleDatasetChanges) -> bool:
        """Return whether an update may affect so many subscriptions that querying for its exact changes pays off."""
        if self._find_affected_queries is None or not self._config.endpoint_solutions:
            return False
        return len(self._find_affected_queries(possible_changes)) > self._config.endpoint_evaluations

    def _narrow_changes_by_querying(self, prediction: ChangePrediction, update: Update) -> PossibleDatasetChanges:
        max_solutions = self._config.endpoint_solutions
        query = self._change_predictor.build_where_solutions_query(prediction, update, max_solutions + 1)
        if query is None:
            return prediction.possible_changes
        try:
            results = self.evaluate(query)
        except BrokerError:  # the update itself will report the error
            return prediction.possible_changes
        return (
            prediction.possible_changes
            if len(results.rows) > max_solutions
            else self._change_predictor.narrow_with_where_solutions(prediction, results)
        )

    def _run_write(
        self,
        possible_changes: PossibleDatasetChanges | None,
        before_write: BeforeWriteCallback,
        send: Callable[[], bool],
        narrowed_changes: PossibleDatasetChanges | None = None,
    ) -> bool:
        """Send a write. `narrowed_changes` do not hold if it is slow or fails, because others can then overtake it."""
        failed_changes = self.possible_failed_write_changes
        all_changes = _merge_changes(possible_changes, failed_changes)
        before_write(all_changes if narrowed_changes is None else _merge_changes(narrowed_changes, failed_changes))
        self.possible_failed_write_changes = NO_CHANGES
        return self._writer.run_write(send, all_changes)

    def _remember_failed_write(self, possible_changes: PossibleDatasetChanges | None) -> None:
        merged = _merge_changes(possible_changes, self.possible_failed_write_changes)
        is_small = merged is not None and len(merged.quad_patterns) <= self._config.endpoint_recheck_patterns
        self.possible_failed_write_changes = merged if is_small else None

    def has_graph(self, graph: str, check_canceled: CancelCheck = never_cancel) -> bool:
        """Return whether the endpoint has a named graph. An empty graph counts if the endpoint keeps empty graphs."""
        name = parse_absolute_iri(graph).value
        empty_graph_pattern = f"GRAPH <{name}> {{}} FILTER NOT EXISTS {{ GRAPH <{_NONEXISTENT_GRAPH}> {{}} }}"
        nonempty_graph_pattern = f"GRAPH <{name}> {{ ?s ?p ?o }}"
        try:
            return is_ask_true(
                self._fetch_bindings(
                    Query(f"ASK {{ {{ {nonempty_graph_pattern} }} UNION {{ {empty_graph_pattern} }} }}")
                )
            )
        except EndpointUnavailable as error:
            if "answered 500" not in error.description:  # Blazegraph's response to a GRAPH without patterns
                raise
        return is_ask_true(self._fetch_bindings(Query(f"ASK {{ {nonempty_graph_pattern} }}")))

    @property
    def last_sequence_number(self) -> int | None:
        """Always None, because an endpoint has no journal."""
        return None

    def apply_replicated_delta(
        self,
        change: JournalReplayRequest,
        before_write: BeforeWriteCallback = ignore_before_write,
    ) -> None:
        """Raise `UnsupportedOperation`, because a broker with a remote store can't follow a journal."""
        raise UnsupportedOperation(f"record {change.sequence_number} can't be replayed into an endpoint")

    def write_history_edit(self, text: str) -> int:
        """Raise `UnsupportedOperation`, because a broker with a remote store has no histories."""
        raise UnsupportedOperation(f"an endpoint has no journal for {text:.100}")

    def sync(self) -> None:
        """Do nothing, because the endpoint is responsible for its own durability."""

    def is_sync_due(self) -> bool:
        """Return False, because there is nothing to sync."""
        return False

    def run_maintenance(self) -> None:
        """Check that the endpoint responds, which kind of POST it accepts, and whether it keeps blank node labels.

        This runs at the start, while the endpoint is unavailable, and while it has subscribers.
        """
        self._probed_at = time.monotonic()
        try:
            self._connection.detect_query_http_method("ASK {}", build_accept_header(QueryForm.ASK))
            self._fetch_bindings(Query("ASK {}"))
        except EndpointError as error:
            # An endpoint that asks for a pause must not get all queries again afterwards.
            if not isinstance(error, EndpointUnavailable) or error.retry_after_s is None:
                self._connection.record_outage(error)
            return
        except BrokerError:  # the endpoint refuses this query, or the credentials can't be read
            return
        if self._has_stable_blank_node_labels is None:
            with suppress(BrokerError):
                self._detect_stable_blank_node_labels()

    def _detect_stable_blank_node_labels(self) -> None:
        """Find out whether the endpoint keeps blank node labels: if so, two new blank nodes get different labels."""
        new_node_query = Query("SELECT ?node { BIND(BNODE() AS ?node) }")
        try:
            self._has_stable_blank_node_labels = self._fetch_bindings(new_node_query) != self._fetch_bindings(
                new_node_query
            )
        except RequestError:  # Virtuoso lacks BNODE(), and keeps the labels
            self._has_stable_blank_node_labels = True
        if not self._has_stable_blank_node_labels:
            log.warning(
                "the endpoint relabels blank nodes in each response, so subscriptions see them change at each "
                "update (Fuseki: set arq:outputGraphBNodeLabels to true)"
            )

    def is_maintenance_due(self) -> bool:
        """Return whether it is time to check again that the endpoint responds."""
        now = time.monotonic()
        if self.has_subscribers and 0 < self._config.endpoint_probe_s <= now - self._probed_at:
            return True
        return now >= self._connection.next_availability_probe_at

    def close(self) -> None:
        """Stop the write threads, and close the HTTP connections."""
        self._writer.close()
        self._connection.close()

    def _validate_query(self, query: Query) -> QueryForm:
        check_query_limits(query.sparql, self._limits)
        form = query_form(query.sparql)
        if form is None:
            hint = "; this is an update" if is_update(query.sparql) else ""
            raise MalformedRequest(f"a query is expected here{hint}", code="parsing failed")
        return form

    def _build_query_text_and_parameters(self, query: Query) -> tuple[str, list[tuple[str, str]]]:
        """Return the text and the dataset parameters to send to the endpoint for a query."""
        if query.readable_graphs is not None:
            raise _make_graph_rights_error()
        dataset_parameters = _list_graph_parameters("default-graph-uri", query.default_graphs)
        dataset_parameters += _list_graph_parameters("named-graph-uri", query.named_graphs)
        text = restrict_remote_access(query.sparql, self.sparql_config)
        return self._prologue + text, dataset_parameters or self._default_dataset_parameters(text)

    def _default_dataset_parameters(self, text: str) -> list[tuple[str, str]]:
        graph = self._default_graph
        return build_default_dataset_parameters(self._prologue + text, graph) if graph else []


def _merge_changes(
    first: PossibleDatasetChanges | None, second: PossibleDatasetChanges | None
) -> PossibleDatasetChanges | None:
    return None if first is None or second is None else first | second


def _require_unrestricted_rights(rights: Rights) -> None:
    if rights.readable_graphs is not None or rights.writable_graphs is not None:
        raise _make_graph_rights_error()


def _make_graph_rights_error() -> Forbidden:
    return Forbidden('rights on single graphs can\'t be enforced at a remote endpoint, so this client needs "*"')


def translate_graph_write_to_sparql(write: GraphStoreWrite, *, graph_exists: bool) -> str:
    """Translate a Graph Store write into a SPARQL update (SPARQL 1.1 Graph Store HTTP Protocol, 5.3 to 5.5).

    Raises:
        GraphNotFound: The graph to delete does not exist.
    """
    if write.is_whole_dataset:
        drop = "DROP SILENT ALL"
        create = ""
        data = f"INSERT DATA {{ {_convert_nquads_to_data_block(write.triples)} }}"
    elif write.graph is None:
        drop = "DROP SILENT DEFAULT"
        create = ""
        data = f"INSERT DATA {{ {write.triples} }}"
    else:
        graph_clause = f"GRAPH <{parse_absolute_iri(write.graph).value}>"
        drop = f"DROP SILENT {graph_clause}"
        create = f"CREATE SILENT {graph_clause} ;"
        data = f"INSERT DATA {{ {graph_clause} {{ {write.triples} }} }}"
    if write.operation is GraphStoreOperation.DROP:
        if not graph_exists:
            raise GraphNotFound(f"there is no graph <{write.graph}>")
        return drop
    return f"{drop} ; {create} {data}" if write.operation is GraphStoreOperation.REPLACE else f"{create} {data}"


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

    Once a dataset is given, Virtuoso finds no named graph outside it, so the graphs that the text names are listed too.
    There are no parameters if the text has its own dataset, or if it uses both `GRAPH <iri>` and `GRAPH ?variable`.
    """
    try:
        has_dataset, names = _find_dataset_and_graph_clauses(sparql)
    except SparqlSyntaxError:  # perhaps the endpoint's own dialect
        has_dataset = any(token.is_keyword("FROM", "USING", "GRAPH") for token in tokens(sparql))
        names = []
    graphs = constants_to_iris(name for name in names if isinstance(name, Constant))
    if has_dataset or (graphs and any(isinstance(name, str) for name in names)):
        return []
    return [("default-graph-uri", default_graph), *(("named-graph-uri", graph) for graph in graphs)]


def _find_dataset_and_graph_clauses(sparql: str) -> tuple[bool, list[str | Constant]]:
    """Return whether a request specifies its own dataset, and the names in its GRAPH clauses."""
    if is_update(sparql):
        update = parse_update(sparql)
        modifying = [operation for operation in update.syntax_tree if isinstance(operation, ModifyUpdate)]
        return any(
            operation.using_graphs or operation.using_named_graphs for operation in modifying
        ), update.graph_names
    query = parse_query(sparql)
    return bool(query.syntax_tree.default_graphs or query.syntax_tree.named_graphs), query.graph_names


def _list_graph_parameters(name: str, graphs: Sequence[str]) -> list[tuple[str, str]]:
    return [(name, parse_graph_parameter(name, graph).value) for graph in graphs]
