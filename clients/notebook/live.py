"""`Live`: the results of a query as a DataFrame that stays up to date."""

from __future__ import annotations

import contextlib
import threading
import weakref
from html import escape

import pandas as pd

from triplewire.broker.errors import ClientError
from triplewire.broker.model import Query
from triplewire.clients.client_credentials import resolve_authorization
from triplewire.clients.protocol.addresses import subscribe_url
from triplewire.clients.protocol.authorization import Authorization
from triplewire.clients.protocol.closing import Closing
from triplewire.clients.settings import ClientSettings
from triplewire.clients.subscriber import Subscriber

from .frames import frame
from .live_state import NotebookSubscriptionState, changes_to_frame

_MAX_DISPLAYED_ROWS = 20  # when a notebook displays a `Live`


class Live(Closing):
    """A subscription to a SPARQL query that keeps the results up to date as a DataFrame.

    It ends when it is closed or garbage collected.

    ::

        with Live("http://localhost:8000", "SELECT ?room ?t { ?room <urn:t> ?t }") as live:
            live.wait()
            print(live.frame)

    The constructor waits for the initial results. After a lost connection, the frame catches up automatically.

    Args:
        url: The broker's HTTP or WebSocket URL.
        sparql: The query.
        identity: For a secure broker, an identity that `triplewire register` has registered.
        authorization: A source of tokens, instead of `identity`.
        settings: Timeouts, limits and TLS options.
        rows_limit: The subscription ends with an error if its results grow beyond this many rows.
        history: The maximum number of rows in `changes`.

    Raises:
        BrokerRefused: The broker refused the subscription.
        ConnectionLost: The broker is unreachable, or sent no initial results in time.
        ClientError: The initial results have more than `rows_limit` rows.
    """

    def __init__(
        self,
        url: str,
        sparql: str | Query,
        *,
        identity: str | None = None,
        authorization: Authorization | None = None,
        settings: ClientSettings | None = None,
        rows_limit: int = 1_000_000,
        history: int = 10_000,
    ) -> None:
        if rows_limit < 1 or history < 0:
            raise ValueError("rows_limit must be at least 1, and history at least 0")
        state = NotebookSubscriptionState(rows_limit, history)
        subscriber = Subscriber(
            subscribe_url(url),
            settings=settings,
            authorization=resolve_authorization(url, identity, authorization, settings),
            on_disconnect=state.on_disconnect,
            on_reconnect=state.on_reconnect,
        )
        state.close_subscriber = subscriber.close
        self._subscription_state = state
        self._subscription_finalizer = weakref.finalize(self, _end_subscription, subscriber, state)
        try:
            self._subscription = subscriber.subscribe(sparql, **state.subscription_callbacks())
        except ClientError:
            self._subscription_finalizer()
            raise
        if state.error is not None:  # the initial results exceed `rows_limit`
            self._subscription_finalizer()
            raise state.error
        self._lock = threading.Lock()
        self._cached_version_and_dataframe: tuple[int, pd.DataFrame] | None = None

    @property
    def frame(self) -> pd.DataFrame:
        """A copy of the query's current results as a DataFrame, with the newest rows last.

        After the subscription ends, these are the last results.
        """
        # Read the version first, so that a concurrent change invalidates the cache.
        version = self._subscription_state.state_version
        with self._lock:
            if self._cached_version_and_dataframe is None or self._cached_version_and_dataframe[0] != version:
                self._cached_version_and_dataframe = version, frame(self._subscription)
            return self._cached_version_and_dataframe[1].copy()

    @property
    def changes(self) -> pd.DataFrame:
        """A DataFrame that logs the rows added to and removed from the results, including the initial ones.

        It is indexed by `number`, `at` and `change`.

        `at` is the time of arrival. `live.changes.xs("+", level="change")` selects the added rows. Old
        changes are eventually dropped, and `dropped` counts them.
        """
        changes, _ = self._subscription_state.read_change_log()
        return changes_to_frame(self.vars, changes)

    @property
    def dropped(self) -> int:
        """The number of old result changes that were dropped from `changes` to keep it within `history` rows."""
        return self._subscription_state.read_change_log()[1]

    @property
    def vars(self) -> tuple[str, ...]:
        """The names of the SPARQL variables in the query's results, which are the columns of `frame`."""
        return self._subscription.vars

    @property
    def version(self) -> int:
        """A counter that increases with every change of the results or of the connection's state."""
        return self._subscription_state.state_version

    @property
    def connected(self) -> bool:
        """Whether the broker is connected. While it is not, the frame shows the results from before the loss."""
        return self._subscription_state.is_connected and not self._subscription_state.is_closed

    @property
    def closed(self) -> bool:
        """Whether the subscription has ended."""
        return self._subscription_state.is_closed

    @property
    def error(self) -> Exception | None:
        """The error that ended the subscription, or None."""
        return self._subscription_state.error

    def wait(self, changes: int = 1, timeout_s: float | None = 30.0) -> pd.DataFrame:
        """Wait until the results have changed, and return them.

        Args:
            changes: The number of notifications to wait for. Those that arrived since the previous `wait`
                count, so none is missed.
            timeout_s: The time limit, or None for no limit.

        Raises:
            TimeoutError: Too few notifications arrived in time.
            ClientError: The subscription has ended.
        """
        if changes < 1:
            raise ValueError(f"changes must be at least 1, not {changes}")
        self._subscription_state.wait_for_changes(changes, timeout_s)
        return self.frame

    def changed(self, since: int, timeout_s: float) -> int:
        """Wait until `version` differs from `since`, the subscription ends, or the timeout passes. Return `version`."""
        return self._subscription_state.wait_for_new_state_version(since, timeout_s)

    def close(self) -> None:
        """End the subscription, and close its connection. `frame` and `changes` stay available."""
        self._subscription_finalizer()

    def __repr__(self) -> str:
        return f"<Live {', '.join(f'?{name}' for name in self.vars)}: {self._describe_subscription_state()}>"

    def _repr_html_(self) -> str:
        results = self.frame
        table = results.to_html(max_rows=_MAX_DISPLAYED_ROWS, border=0)
        return f"{table}<p>{len(results)} rows, {escape(self._describe_subscription_state())}</p>"

    def _describe_subscription_state(self) -> str:
        if self.error is not None:
            return f"ended: {self.error}"
        if self.closed:
            return "closed"
        return "live" if self.connected else "the connection is lost; reconnecting"


def _end_subscription(subscriber: Subscriber, state: NotebookSubscriptionState) -> None:
    state.close()
    with contextlib.suppress(ClientError):
        subscriber.close()
