"""Results as rdflib terms and graphs, and `LiveGraph`: an `rdflib.Graph` that a subscription keeps current.

`graph` takes what `SparqlClient.construct` returns, `rows` what `select` returns or a callback gets, `term` a single term.
Lexical forms stay as the broker sent them: rdflib would write `21.50` as `21.5`.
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
from triplewire.broker.sparql.texts import first_word
from triplewire.clients.callbacks import CallbackOptions
from triplewire.clients.client_credentials import tokens_for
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
OnChange: TypeAlias = Callable[[list[RdflibTriple], list[RdflibTriple]], object]

_STRING = "http://www.w3.org/2001/XMLSchema#string"
_PLACES = ("subject", "predicate", "object")


def term(given: Term) -> RdflibTerm:
    """One term.

    Raises:
        ValueError: rdflib has none like it, as for a triple term of RDF 1.2.
    """
    match given:
        case NamedNode():
            return rdflib.URIRef(given.value)
        case BlankNode():
            return rdflib.BNode(given.value)
        case Literal():
            return _literal(given)
    raise ValueError(f"rdflib has no term like {given}")


def _literal(given: Literal) -> rdflib.Literal:
    if given.language is not None:
        return rdflib.Literal(given.value, lang=given.language)
    # To rdflib a literal with the datatype xsd:string is another one than the same without a datatype
    datatype = None if given.datatype.value == _STRING else rdflib.URIRef(given.datatype.value)
    return rdflib.Literal(given.value, datatype=datatype, normalize=False)


def rows(solutions: Iterable[Solution]) -> list[dict[str, RdflibTerm]]:
    """Rows with rdflib's terms; raises as `term` does."""
    return [{name: term(value) for name, value in solution.items()} for solution in solutions]


def graph(triples: Iterable[Triple]) -> rdflib.Graph:
    """A new graph of these triples; raises as `term` does."""
    made = rdflib.Graph()
    for triple in triples:
        made.add((term(triple.subject), term(triple.predicate), term(triple.object)))
    return made


class LiveGraph(Closing, rdflib.Graph):
    """The triples of a CONSTRUCT or DESCRIBE query, as they are now.

    ::

        with LiveGraph("http://localhost:8000", "CONSTRUCT WHERE { ?room <urn:temperature> ?t }") as live:
            live.wait()
            print(live.serialize())

    `url` is a broker's HTTP or WebSocket URL.  The constructor returns with the initial results.  `on_change` gets the
    triples that came and those that went, on the subscription's thread.  After a lost connection the graph catches up by
    itself.  It can be read like any graph, and not changed.  The triples of one notification come and go together; hold
    `lock` around a query that must see one state.

    Raises:
        BrokerRefused: the broker's own error.
        ConnectionLost: it can't be reached, or sent no initial results in time.
        ValueError: it is another kind of query, or rdflib has no such term.
    """

    def __init__(  # noqa: PLR0913 - all but URL and query are keywords
        self,
        url: str,
        sparql: str | Query,
        *,
        identity: str | None = None,
        authorization: Authorization | None = None,
        settings: ClientSettings | None = None,
        on_change: OnChange | None = None,
    ) -> None:
        query = as_query(sparql)
        form = first_word(query.sparql)
        if form in {"SELECT", "ASK"}:
            raise ValueError(f"a live graph needs CONSTRUCT or DESCRIBE, not {form}")
        followed = _LiveStore(on_change)
        super().__init__(store=followed)
        self._followed = followed
        subscriber = Subscriber(
            subscribe_url(url),
            settings=settings,
            authorization=tokens_for(url, identity, authorization, settings),
        )
        self._end = weakref.finalize(self, _end, subscriber, followed)
        try:
            subscriber.subscribe(query, **followed.callbacks())
        except ClientError:
            self._end()
            raise
        if followed.error is not None:
            self._end()
            raise followed.error

    @property
    def lock(self) -> RLock:
        """While you hold it, the graph does not change."""
        return self._followed.lock

    @property
    def closed(self) -> bool:
        """Whether nothing more comes."""
        return self._followed.is_closed

    @property
    def error(self) -> Exception | None:
        """What has ended the subscription, if it was not `close`."""
        return self._followed.error

    def wait(self, changes: int = 1, timeout_s: float | None = 30.0) -> Self:
        """The graph, as soon as so many changes came that no `wait` has counted before.

        Raises:
            TimeoutError: they did not come within `timeout_s` seconds.
            ClientError: the subscription has ended.
        """
        if changes < 1:
            raise ValueError(f"there is nothing to wait for: changes={changes}")
        self._followed.wait(changes, timeout_s)
        return self

    def close(self, commit_pending_transaction: bool = False) -> None:  # noqa: ARG002 - rdflib's signature
        """End the subscription; the triples stay as they are."""
        self._end()


def _end(subscriber: Subscriber, followed: _LiveStore) -> None:
    followed.end()
    with contextlib.suppress(ClientError):
        subscriber.close()


class _LiveStore(SimpleMemory):
    """The store behind a live graph: the subscriber's thread changes it, any thread reads it.

    It has triples by their subject, predicate and object; of SimpleMemory it has the prefixes alone.  Whoever reads gets a
    list of one moment, and the triples of one notification change together.
    """

    def __init__(self, on_change: OnChange | None = None) -> None:
        super().__init__()
        self.lock = threading.RLock()
        self.error: Exception | None = None
        self.is_closed = False
        self._news = threading.Condition(self.lock)
        self._on_change = on_change
        self._all: set[RdflibTriple] = set()
        self._by: tuple[dict[Any, set[RdflibTriple]], ...] = ({}, {}, {})
        self._changes = 0
        self._counted = 0  # changes that a `wait` has returned for

    def callbacks(self) -> CallbackOptions:
        """For the subscription."""
        return {
            "on_first_results": self._first,
            "on_notification": self._changed,
            "on_error": self.end,
            "on_unsubscribe": lambda _: self.end(),
        }

    def triples(self, triple_pattern: Any, context: Any = None) -> Iterator[Any]:  # noqa: ARG002 - rdflib's signature
        """Those that match now."""
        with self.lock:
            found = self._all
            for place, wanted in enumerate(triple_pattern):
                if wanted is not None:
                    found = min(found, self._by[place].get(wanted, set()), key=len)
            matching = [
                triple
                for triple in found
                if all(
                    wanted is None or wanted == is_there
                    for wanted, is_there in zip(triple_pattern, triple, strict=True)
                )
            ]
        return ((triple, iter(())) for triple in matching)

    def __len__(self, context: Any = None) -> int:
        return len(self._all)

    def add(self, *_: Any, **__: Any) -> NoReturn:
        """A live graph says what the broker has.

        Raises:
            TypeError: always.
        """
        raise TypeError("a live graph can't be changed here: update the broker")

    remove = add

    def wait(self, changes: int, timeout_s: float | None) -> None:
        """Until so many changes came that no `wait` has counted yet.

        Raises:
            TimeoutError: they did not come in time.
            ClientError: the subscription has ended.
        """
        with self._news:
            wanted = self._counted + changes
            self._news.wait_for(lambda: self._changes >= wanted or self.is_closed, timeout_s)
            if self._changes >= wanted:
                self._counted = wanted
            elif self.is_closed:
                raise ClientError(
                    f"the subscription has ended: {self.error or 'it was closed'}"
                ) from self.error
            else:
                raise TimeoutError(
                    f"{self._changes - self._counted} of {changes} changes came in {timeout_s:g} s"
                )

    def end(self, error: Exception | None = None) -> None:
        """Nothing more comes."""
        with self._news:
            self.error = self.error or error
            self.is_closed = True
            self._news.notify_all()

    def _first(self, solutions: list[Solution]) -> None:
        self._apply((tuple(solution[place] for place in _PLACES) for solution in solutions), ())

    def _changed(self, notification: Notification) -> None:
        delta = notification.delta
        self._apply(delta.added, delta.removed)
        with self._news:
            self._changes += 1
            self._news.notify_all()

    def _apply(self, added: Iterable[Row], removed: Iterable[Row]) -> None:
        if self.is_closed:
            return
        try:
            came, went = _triples(added), _triples(removed)
        except ValueError as error:  # from here on the graph would be wrong
            self.end(error)
            return
        with self.lock:
            for triple in went:
                self._all.discard(triple)
                for by, part in zip(self._by, triple, strict=True):
                    by[part].discard(triple)
                    if not by[part]:
                        del by[part]
            for triple in came:
                self._all.add(triple)
                for by, part in zip(self._by, triple, strict=True):
                    by.setdefault(part, set()).add(triple)
        if self._on_change is not None:
            self._on_change(came, went)


def _triples(rows: Iterable[Row]) -> list[RdflibTriple]:
    found = []
    for subject, predicate, value in rows:
        assert subject is not None  # a triple has all three
        assert predicate is not None
        assert value is not None
        found.append((term(subject), term(predicate), term(value)))
    return found
