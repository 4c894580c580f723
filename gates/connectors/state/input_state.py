"""The persistent state of an input."""

from __future__ import annotations

import asyncio
import uuid
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from pathlib import Path
from typing import NamedTuple, TypeVar, TypeVarTuple

from triplewire.broker.model.shared_state import StateSession
from triplewire.broker.runtime.sqlite import insert_rows
from triplewire.gates.connectors.fingerprints import FEED_ID_PREFIX
from triplewire.gates.connectors.message import InputMessage

from .losses import LOSS_SCHEMA, InputLosses
from .positions import POSITION_SCHEMA, StoredPositions
from .seen_values import SEEN_VALUES_SCHEMA, SeenValues
from .set_aside import SET_ASIDE_SCHEMA, SetAsideMessages
from .state_file import ConnectorStateFile

_SQLITE_SCHEMA = """
    CREATE TABLE IF NOT EXISTS input (name TEXT);
    CREATE TABLE IF NOT EXISTS taken (place INTEGER PRIMARY KEY AUTOINCREMENT, mark TEXT UNIQUE, key TEXT);
    CREATE TABLE IF NOT EXISTS subscriptions (topic TEXT PRIMARY KEY, is_confirmed INTEGER);
"""
_MIN_RETAINED_IDEMPOTENCY_KEYS = 10_000

_Result = TypeVar("_Result")
_Arguments = TypeVarTuple("_Arguments")


class IdempotencyKey(NamedTuple):
    """The key that keeps a message's update from being applied twice. It is empty for MQTT messages with QoS 0.

    If the key is from an earlier delivery, the update may have been applied already.
    """

    text: str
    is_from_earlier_delivery: bool = False


class InputConnectorStateFile(ConnectorStateFile):
    """An SQLite file with the idempotency keys of recent messages, the refused messages, and the place in a topic.

    The store applies an update with a known key only once, even after a crash. A message's key is persisted before its
    update is submitted, so a redelivered message gets the same key.
    """

    def __init__(
        self,
        path: Path | None,
        in_flight: int = 0,
        session: StateSession | None = None,
        client_id: str = "",
        *,
        syncs_changes: bool = False,
    ) -> None:
        """Open or create the file. Up to `in_flight` messages can be unacknowledged, and thus be redelivered.

        A new file gets `client_id`, or else a random one. An existing file keeps its own. `syncs_changes` is for
        updates that survive a power loss. A message whose update survived, but not its key, would be applied again. A
        message that was set aside and acknowledged would be lost.

        Raises:
            StoreError: If the file cannot be used, or another process has it open.
        """
        self.is_persistent = path is not None or session is not None
        schema = _SQLITE_SCHEMA + SET_ASIDE_SCHEMA + LOSS_SCHEMA + POSITION_SCHEMA + SEEN_VALUES_SCHEMA
        super().__init__(path, schema, session)
        self._max_retained_idempotency_keys = max(_MIN_RETAINED_IDEMPOTENCY_KEYS, in_flight + 1000)
        self._durability = "FULL" if syncs_changes else "NORMAL"
        self._idempotency_key_prefix = uuid.uuid4().hex
        with self._transaction("FULL"):
            if self._database.execute("SELECT COUNT(*) FROM input").fetchone() == (0,):
                client_id = client_id or f"triplewire-{uuid.uuid4().hex[:16]}"
                self._database.execute("INSERT INTO input VALUES (?)", (client_id,))
            (name,) = self._database.execute("SELECT name FROM input").fetchone()
        self.mqtt_or_kafka_client_name: str = name  # the input's MQTT client ID or Kafka consumer group
        self.set_aside = SetAsideMessages(
            self._database, self._transaction, self._max_retained_idempotency_keys, self._durability
        )
        self.losses = InputLosses(self._database, self._transaction)
        self.positions = StoredPositions(self._database, self._transaction)
        self.seen_values = SeenValues(self._database, self._transaction)
        self._executor = ThreadPoolExecutor(1, "input")

    async def call(self, function: Callable[[*_Arguments], _Result], *arguments: *_Arguments) -> _Result:
        """Run a function on the file's thread, which orders all uses of the file and keeps them off the event loop."""
        return await asyncio.get_running_loop().run_in_executor(self._executor, function, *arguments)

    def close(self) -> None:
        """Close the database, and let the file's thread end."""
        super().close()
        self._executor.shutdown(wait=False)

    def list_topics(self) -> set[str]:
        """Return the MQTT topic filters, the Kafka topic or the feed that the input has last read.

        Raises:
            StoreError: If the file cannot be read.
        """
        with self._translate_sqlite_errors():
            filters = {topic for (topic,) in self._database.execute("SELECT topic FROM subscriptions")}
            last_delivery = self._database.execute("SELECT mark FROM taken ORDER BY place DESC LIMIT 1")
            return filters or {mark.partition(" ")[0] for (mark,) in last_delivery}  # the ID starts with the topic

    def assign_idempotency_keys(self, messages: Sequence[InputMessage]) -> list[IdempotencyKey]:
        """Return an idempotency key for each message. A redelivered message gets the key that it had before.

        Raises:
            StoreError: If the file cannot be written.
        """
        with self._transaction(self._durability):
            keys = self._assign_keys(messages)
            self._database.execute(
                "DELETE FROM taken WHERE place <= (SELECT MAX(place) FROM taken) - ?",
                (self._max_retained_idempotency_keys,),
            )
        return keys

    def repeat_last_delivery(self, delivery_id: str) -> bool:
        """Return whether a feed's document is the same as the last one that is not set aside.

        If so, it becomes the latest delivery, and keeps its idempotency key. The first word of a delivery ID names the
        feed, and is not compared.

        Raises:
            StoreError: If the file cannot be written.
        """
        with self._transaction("NORMAL"):
            row = self._database.execute(
                "SELECT mark, key FROM taken WHERE NOT EXISTS ("
                "  SELECT 1 FROM set_aside_deliveries AS delivery JOIN set_aside USING (number)"
                "  WHERE delivery.key = taken.key AND retry_key = ''"
                ") ORDER BY place DESC LIMIT 1"
            ).fetchone()
            if row is None or row[0].partition(" ")[2] != delivery_id.partition(" ")[2]:
                return False
            self._database.execute("INSERT OR REPLACE INTO taken (mark, key) VALUES (?, ?)", (delivery_id, row[1]))
        return True

    def list_feed_keys(self) -> list[str]:
        """Return the idempotency keys of a feed's recent documents. Raise `StoreError` if the file cannot be read."""
        with self._translate_sqlite_errors():
            rows = self._database.execute("SELECT key FROM taken WHERE mark LIKE ?", (f"{FEED_ID_PREFIX}%",))
            return [key for (key,) in rows]

    def forget_last_document(self) -> None:
        """Make a feed treat its next document as new. Raise `StoreError` if the file cannot be written."""
        with self._transaction("FULL"):
            (mark,) = self._database.execute("SELECT mark FROM taken ORDER BY place DESC LIMIT 1").fetchone()
            # This delivery still names the feed, but has the digest of no document.
            self._database.execute(
                "INSERT OR REPLACE INTO taken (mark, key) VALUES (?, '')", (f"{mark.partition(' ')[0]} undone",)
            )

    def has_had_mqtt_session(self) -> bool:
        """Return whether an MQTT server has ever confirmed a subscription of the input.

        Raises:
            StoreError: If the file cannot be read.
        """
        with self._translate_sqlite_errors():
            return self._database.execute("SELECT 1 FROM subscriptions WHERE is_confirmed").fetchone() is not None

    def record_pending_mqtt_subscription(self, topic: str) -> tuple[list[str], bool]:
        """Record that the connector's MQTT session is about to subscribe to `topic`.

        Returns:
            The other filters that the session may have, and whether it is known to have `topic` alone.

        Raises:
            StoreError: If the file cannot be written.
        """
        with self._transaction("FULL"):
            self._database.execute("INSERT OR IGNORE INTO subscriptions VALUES (?, 0)", (topic,))
            confirmed = dict(self._database.execute("SELECT topic, is_confirmed FROM subscriptions"))
        stale_topics = [other for other in confirmed if other != topic]
        return stale_topics, bool(confirmed[topic]) and not stale_topics

    def confirm_mqtt_subscription(self, topic: str) -> None:
        """Record that the connector's MQTT session is now subscribed to `topic` and to nothing else.

        Raises:
            StoreError: If the file cannot be written.
        """
        with self._transaction("FULL"):
            self._database.execute("DELETE FROM subscriptions")
            self._database.execute("INSERT INTO subscriptions VALUES (?, 1)", (topic,))

    def _assign_keys(self, messages: Sequence[InputMessage]) -> list[IdempotencyKey]:
        (place,) = self._database.execute("SELECT TOTAL(seq) FROM sqlite_sequence WHERE name = 'taken'").fetchone()
        places = count(int(place) + 1)
        keys = []
        rows: dict[str, tuple[int, str, str]] = {}  # the new ones, by the prefix that they release or by their ID
        for message in messages:
            mark = message.delivery_id
            prefix = message.released_id_prefix or mark
            row = None if message.is_first_delivery or not mark else rows.get(prefix) or self._find_delivery(mark)
            if not mark:
                keys.append(IdempotencyKey(""))
            elif row is not None and row[1] == mark:
                keys.append(IdempotencyKey(row[2], is_from_earlier_delivery=True))
            else:
                place = next(places)
                key = message.idempotency_key or f"{self._idempotency_key_prefix}:{place}"
                rows[prefix] = place, mark, key
                keys.append(IdempotencyKey(key))
        released = [(prefix, f"{prefix}~") for prefix, (_, mark, _) in rows.items() if prefix != mark]
        self._database.executemany("DELETE FROM taken WHERE mark > ? AND mark < ?", released)
        insert_rows(self._database, "INSERT OR REPLACE INTO taken", list(rows.values()))
        return keys

    def _find_delivery(self, mark: str) -> tuple[int, str, str] | None:
        return next(self._database.execute("SELECT place, mark, key FROM taken WHERE mark = ?", (mark,)), None)
