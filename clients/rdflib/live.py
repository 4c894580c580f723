"""An rdflib.Graph that a subscription keeps current."""

from __future__ import annotations

import contextlib
import weakref
from typing import TYPE_CHECKING

from rdflib import Graph

from triplewire.broker.errors import ClientError
from triplewire.broker.sparql.lexer import tokens
from triplewire.clients.client_credentials import tokens_for
from triplewire.clients.protocol.addresses import subscribe_url
from triplewire.clients.sparql import as_query
from triplewire.clients.subscriber import Subscriber

from .followed import FollowedStore

if TYPE_CHECKING:
    from threading import RLock
    from typing import Self

    from triplewire.broker.model import Query
    from triplewire.clients.protocol.authorization import Authorization
    from triplewire.clients.settings import ClientSettings

    from .followed import OnChange

_FORMS = ("SELECT", "ASK", "CONSTRUCT", "DESCRIBE")


class LiveGraph(Graph):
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
        form = next((found.text.upper() for found in tokens(query.sparql) if found.is_word(*_FORMS)), "")
        if form in {"SELECT", "ASK"}:
            raise ValueError(f"a live graph needs CONSTRUCT or DESCRIBE, not {form}")
        followed = FollowedStore(on_change)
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

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def _end(subscriber: Subscriber, followed: FollowedStore) -> None:
    followed.end()
    with contextlib.suppress(ClientError):
        subscriber.close()
