"""Converts results to rdflib's terms and graphs. `LiveGraph` is an `rdflib.Graph` that a subscription updates.

`graph` converts the result of `SparqlClient.construct`, `rows` the result of `select` or the argument of a
callback, and `term` a single term. Lexical forms stay as the broker sent them, whereas rdflib would normalize
`21.50` to `21.5`.
"""

from __future__ import annotations

import contextlib
import threading
import weakref
from collections.abc import Callable, Iterable, Iterator
from threading import RLock
from typing import Any, NoReturn, Self, TypeAlias

import rdflib
from pyoxigraph import BlankNode, Literal, NamedNode, Triple
from rdflib.plugins.stores.memory import SimpleMemory

from triplewire.broker.errors import ClientError
from triplewire.broker.model import Notification, Query, Row, Term
from triplewire.broker.sparql.texts import first_keyword
from triplewire.broker.values.namespaces import XSD_STRING
from triplewire.clients.callbacks import CallbackOptions
from triplewire.clients.client_credentials import resolve_authorization
from triplewire.clients.protocol.addresses import subscribe_url
from triplewire.clients.protocol.authorization import Authorization
from triplewire.clients.protocol.closing import Closing
from triplewire.clients.settings import ClientSettings
from triplewire.clients.solutions import Solution
from triplewire.clients.sparql import as_query
from triplewire.clients.subscriber import Subscriber

__all__ = ["LiveGraph", "graph", "rows", "term"]

RdflibTerm: TypeAlias = rdflib.URIRef | rdflib.BNode | rdflib.Literal
RdflibTriple: TypeAlias = tuple[RdflibTerm, RdflibTerm, RdflibTerm]
GraphChangeCallback: TypeAlias = Callable[[list[RdflibTriple], list[RdflibTriple]], object]

_TRIPLE_VARIABLE_NAMES = ("subject", "predicate", "object")


def term(given: Term) -> RdflibTerm:
    """Convert an RDF term to its rdflib equivalent.

    Raises:
        ValueError: rdflib has no equivalent, for example for a triple term of RDF 1.2.
    """
    match given:
        case NamedNode():
            return rdflib.URIRef(given.value)
        case BlankNode():
            return rdflib.BNode(given.value)
        case Literal():
            return _to_rdflib_literal(given)
    raise ValueError(f"cannot convert {given} to an rdflib term")


def _to_rdflib_literal(literal: Literal) -> rdflib.Literal:
    if literal.language is not None:
        return rdflib.Literal(literal.value, lang=literal.language)
    # rdflib distinguishes a literal with the datatype xsd:string from the same literal without a datatype.
    datatype = None if literal.datatype.value == XSD_STRING else rdflib.URIRef(literal.datatype.value)
    return rdflib.Literal(literal.value, datatype=datatype, normalize=False)


def rows(solutions: Iterable[Solution]) -> list[dict[str, RdflibTerm]]:
    """Convert the terms of result rows to rdflib's terms. Raises like `term`."""
    return [{name: term(value) for name, value in solution.items()} for solution in solutions]


def graph(triples: Iterable[Triple]) -> rdflib.Graph:
    """Return a new `rdflib.Graph` with the given triples. Raises like `term`."""
    result = rdflib.Graph()
    for triple in triples:
        result.add((term(triple.subject), term(triple.predicate), term(triple.object)))
    return result


class LiveGraph(Closing, rdflib.Graph):
    """A read-only `rdflib.Graph` that holds the current results of a CONSTRUCT or DESCRIBE query.

    ::

        with LiveGraph("http://localhost:8000", "CONSTRUCT WHERE { ?room <urn:temperature> ?t }") as live:
            live.wait()
            print(live.serialize())

    The constructor waits for the initial results. After a lost connection, the graph catches up
    automatically. Each notification is applied atomically; hold `lock` around a query that must see a single
    state.

    Args:
        url: The broker's HTTP or WebSocket URL.
        sparql: The query.
        identity: The identity to get tokens for.
        authorization: A source of tokens, instead of `identity`.
        settings: Timeouts, limits and TLS options.
        on_change: Called with the added and the removed triples, on the subscription's thread.

    Raises:
        BrokerRefused: The broker refused the subscription.
        ConnectionLost: The broker is unreachable, or sent no initial results in time.
        ValueError: The query is a SELECT or ASK, or the results contain a term that rdflib lacks.
    """

    def __init__(
        self,
        url: str,
        sparql: str | Query,
        *,
        identity: str | None = None,
        authorization: Authorization | None = None,
        settings: ClientSettings | None = None,
        on_change: GraphChangeCallback | None = None,
    ) -> None:
        query = as_query(sparql)
        query_form = first_keyword(query.sparql)
        if query_form in {"SELECT", "ASK"}:
            raise ValueError(f"a live graph needs CONSTRUCT or DESCRIBE, not {query_form}")
        store = _SubscribedTripleStore(on_change)
        super().__init__(store=store)
        self._subscribed_triple_store = store
        subscriber = Subscriber(
            subscribe_url(url),
            settings=settings,
            authorization=resolve_authorization(url, identity, authorization, settings),
        )
        self._subscription_finalizer = weakref.finalize(self, _end_subscription, subscriber, store)
        try:
            subscriber.subscribe(query, **store.subscription_callbacks())
        except ClientError:
            self._subscription_finalizer()
            raise
        if store.subscription_error is not None:
            self._subscription_finalizer()
            raise store.subscription_error

    @property
    def lock(self) -> RLock:
        """A lock that keeps the graph from changing while it is held."""
        return self._subscribed_triple_store.lock

    @property
    def closed(self) -> bool:
        """Whether the subscription that keeps this graph up to date has ended."""
        return self._subscribed_triple_store.is_closed

    @property
    def error(self) -> Exception | None:
        """The error that ended the subscription, or None."""
        return self._subscribed_triple_store.subscription_error

    def wait(self, changes: int = 1, timeout_s: float | None = 30.0) -> Self:
        """Wait until the graph has changed, and return it.

        Args:
            changes: The number of notifications to wait for. Those that arrived since the previous `wait` count.
            timeout_s: The time limit, or None for no limit.

        Raises:
            TimeoutError: Too few notifications arrived in time.
            ClientError: The subscription has ended.
        """
        if changes < 1:
            raise ValueError(f"changes must be at least 1, not {changes}")
        self._subscribed_triple_store.wait_for_changes(changes, timeout_s)
        return self

    def close(self, commit_pending_transaction: bool = False) -> None:
        """End the subscription. The graph keeps its triples."""
        self._subscription_finalizer()


def _end_subscription(subscriber: Subscriber, store: _SubscribedTripleStore) -> None:
    store.mark_subscription_ended()
    with contextlib.suppress(ClientError):
        subscriber.close()


class _SubscribedTripleStore(SimpleMemory):
    """The rdflib store of a `LiveGraph`. The subscriber's thread changes it, and any thread may read it.

    Triples are indexed by subject, predicate and object. Only the handling of prefixes is inherited from
    `SimpleMemory`. A reader gets a snapshot, and each notification is applied atomically.
    """

    def __init__(self, on_change: GraphChangeCallback | None = None) -> None:
        super().__init__()
        self.lock = threading.RLock()
        self.subscription_error: Exception | None = None
        self.is_closed = False
        self._state_change_condition = threading.Condition(self.lock)
        self._on_change = on_change
        self._triples: set[RdflibTriple] = set()
        self._term_indexes_by_position: tuple[dict[Any, set[RdflibTriple]], ...] = ({}, {}, {})
        self._received_change_count = 0
        self._consumed_change_count = 0  # the changes that calls of `wait` have consumed

    def subscription_callbacks(self) -> CallbackOptions:
        """Return the subscription callbacks that update this store."""
        return {
            "on_first_results": self._on_initial_results,
            "on_notification": self._on_notification,
            "on_error": self.mark_subscription_ended,
            "on_unsubscribe": lambda _: self.mark_subscription_ended(),
        }

    def triples(self, triple_pattern: Any, context: Any = None) -> Iterator[Any]:
        """Return a snapshot of the triples that match a pattern."""
        with self.lock:
            candidates = self._triples
            for position, pattern_term in enumerate(triple_pattern):
                if pattern_term is not None:
                    candidates = min(
                        candidates, self._term_indexes_by_position[position].get(pattern_term, set()), key=len
                    )
            matching = [
                triple
                for triple in candidates
                if all(
                    pattern_term is None or pattern_term == triple_term
                    for pattern_term, triple_term in zip(triple_pattern, triple, strict=True)
                )
            ]
        return ((triple, iter(())) for triple in matching)

    def __len__(self, context: Any = None) -> int:
        return len(self._triples)

    def add(self, *_: Any, **__: Any) -> NoReturn:
        """Raise `TypeError`, because this store is a read-only copy of query results from the broker."""
        raise TypeError("a live graph is read-only: send an update to the broker instead")

    remove = add

    def wait_for_changes(self, changes: int, timeout_s: float | None) -> None:
        """Block until `changes` notifications have arrived that no earlier call has counted.

        Raises:
            TimeoutError: Too few changes arrived in time.
            ClientError: The subscription has ended.
        """
        with self._state_change_condition:
            target_count = self._consumed_change_count + changes
            self._state_change_condition.wait_for(
                lambda: self._received_change_count >= target_count or self.is_closed, timeout_s
            )
            if self._received_change_count >= target_count:
                self._consumed_change_count = target_count
            elif self.is_closed:
                raise ClientError(
                    f"the subscription has ended: {self.subscription_error or 'it was closed'}"
                ) from self.subscription_error
            else:
                raise TimeoutError(
                    f"{self._received_change_count - self._consumed_change_count} of {changes} "
                    f"changes arrived within {timeout_s:g} s"
                )

    def mark_subscription_ended(self, error: Exception | None = None) -> None:
        """Mark the subscription as ended, and wake all waiting threads."""
        with self._state_change_condition:
            self.subscription_error = self.subscription_error or error
            self.is_closed = True
            self._state_change_condition.notify_all()

    def _on_initial_results(self, solutions: list[Solution]) -> None:
        self._apply_delta(
            (tuple(solution[variable] for variable in _TRIPLE_VARIABLE_NAMES) for solution in solutions), ()
        )

    def _on_notification(self, notification: Notification) -> None:
        delta = notification.delta
        self._apply_delta(delta.added, delta.removed)
        with self._state_change_condition:
            self._received_change_count += 1
            self._state_change_condition.notify_all()

    def _apply_delta(self, added: Iterable[Row], removed: Iterable[Row]) -> None:
        if self.is_closed:
            return
        try:
            added_triples = _rows_to_triples(added)
            removed_triples = _rows_to_triples(removed)
        except ValueError as error:  # the graph would be incorrect from now on
            self.mark_subscription_ended(error)
            return
        with self.lock:
            for triple in removed_triples:
                self._triples.discard(triple)
                for index, part in zip(self._term_indexes_by_position, triple, strict=True):
                    index[part].discard(triple)
                    if not index[part]:
                        del index[part]
            for triple in added_triples:
                self._triples.add(triple)
                for index, part in zip(self._term_indexes_by_position, triple, strict=True):
                    index.setdefault(part, set()).add(triple)
        if self._on_change is not None:
            self._on_change(added_triples, removed_triples)


def _rows_to_triples(rows: Iterable[Row]) -> list[RdflibTriple]:
    triples = []
    for subject, predicate, value in rows:
        assert subject is not None  # all three variables of a triple are bound
        assert predicate is not None
        assert value is not None
        triples.append((term(subject), term(predicate), term(value)))
    return triples
