"""The interface to the state that brokers on Kafka share besides their dataset.

The state maps keys to texts, in one namespace for each user: the security components, and each input and output.
`broker/replication/journal_state.py` stores it in the journal.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Protocol, TypeAlias

# The value None means that the key is absent.
StateChanges: TypeAlias = Mapping[str, str | None]


class StateSession(Protocol):
    """The writer's exclusive access to one namespace, for one term. `initial_entries` are the entries at its start."""

    initial_entries: Mapping[str, str]

    def put(self, changes: StateChanges) -> None:
        """Queue changes, which are committed atomically and no later than any later update.

        Any thread may call this.
        """

    async def flush(self) -> None:
        """Wait until the queued changes of all sessions are committed. Raise `Overloaded` if the term has ended."""


class SharedState(Protocol):
    """The shared state as one broker sees it. For the event loop only."""

    def open_session(self, namespace: str) -> StateSession:
        """Return a session for the current term. Raise `NotTheJournalWriter` at other brokers than the writer."""

    def list_namespaces(self) -> list[str]:
        """Return the namespaces that have entries."""

    def watch(self, namespace: str, on_change: Callable[[StateChanges], None]) -> None:
        """Call `on_change` with the current entries of a namespace, and then with each committed change."""

    async def compare_and_set(self, namespace: str, expected: StateChanges, changes: StateChanges) -> bool:
        """Commit `changes` if the entries have the `expected` values, and return whether they had. Works at any broker.

        Raises:
            Overloaded: No writer has confirmed the outcome in time.
        """

    async def catch_up(self) -> None:
        """Wait briefly for the changes that other brokers have committed so far. Do nothing if Kafka is unreachable."""
