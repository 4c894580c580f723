"""The events that an output sends: CloudEvents 1.0 whose data is a notification in the WebSocket protocol's format."""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

from triplewire.broker.model import Notification, Row
from triplewire.broker.wire.results import encode_term

EVENT_BODY_MEDIA_TYPE: Final = "application/json"
_JSON_SEQUENCE_FIELD_PATTERN = re.compile(rb'"sequence":-?[0-9]+')
_NAME_AFTER_DOLLAR_PATTERN = re.compile(r"\$(?:\{ *|(?!\d))(\w+)")  # also in a malformed placeholder


class AlarmState(NamedTuple):
    """When an alarm was cleared, in seconds since 1970 or None, and whether its key has it as `tw:openAlarm`."""

    cleared_at: float | None
    is_linked: bool


@dataclass(frozen=True, slots=True)
class QueryResultsChange:
    """The rows added to and removed from a query's results.

    If `is_initial_results` is set, `added` holds the complete results.

    Each row is the text of its object in SPARQL Results JSON, so that it can be compared, stored and sent
    without parsing.

    If the query lists alarms, `alarm_states` has each new state by the alarm's IRI, and None for a deleted alarm.
    """

    vars: tuple[str, ...]
    added: Counter[str]
    removed: Counter[str]
    is_initial_results: bool = False
    alarm_states: Mapping[str, AlarmState | None] | None = None

    @classmethod
    def from_notification(cls, notification: Notification) -> QueryResultsChange:
        """Convert a subscription's notification to its added and removed rows, each serialized as JSON.

        The first notification of a subscription holds the initial results.
        """
        delta = notification.delta
        added = _serialize_rows(delta.vars, delta.added)
        removed = _serialize_rows(delta.vars, delta.removed)
        return cls(delta.vars, added, removed, is_initial_results=not notification.sequence)

    def __bool__(self) -> bool:
        return bool(self.added or self.removed)


def _serialize_rows(variables: tuple[str, ...], rows: Mapping[Row, int]) -> Counter[str]:
    names = [f"{json.dumps(name, ensure_ascii=False)}:" for name in variables]
    texts: Counter[str] = Counter()
    for row, count in rows.items():
        terms = zip(names, row, strict=True)
        members = ",".join([name + encode_term(term) for name, term in terms if term is not None])
        texts["{" + members + "}"] = count
    return texts


def omit_rows_with_counterparts(
    old_rows: Counter[str], new_rows: Counter[str], variables: Sequence[str]
) -> tuple[Counter[str], Counter[str]]:
    """Return the old and the new rows that agree with no row of the other side in the values of `variables`."""
    values_by_row = {row: json.dumps([*map(json.loads(row).get, variables)]) for row in (*old_rows, *new_rows)}
    shared_values = {values_by_row[row] for row in old_rows} & {values_by_row[row] for row in new_rows}
    old_rows, new_rows = (
        Counter({row: count for row, count in rows.items() if values_by_row[row] not in shared_values})
        for rows in (old_rows, new_rows)
    )
    return old_rows, new_rows


@dataclass(frozen=True, slots=True)
class OutputMessageRows:
    """The added and removed query result rows that are sent in one webhook, MQTT or Kafka message.

    `partition_key` is the value that these rows share for the query variable named in the setting `key`.
    """

    partition_key: str | None
    removed: list[str] = field(default_factory=list)
    added: list[str] = field(default_factory=list)

    @property
    def cloud_event_type(self) -> str:
        """The CloudEvents `type` attribute, which says whether rows were added, removed or both."""
        if self.removed:
            return "triplewire.changed" if self.added else "triplewire.removed"
        return "triplewire.added"

    def encode_body(self, variables: tuple[str, ...], spuid: str, sequence: int) -> bytes:
        """Serialize the rows as a JSON notification."""
        head = json.dumps(variables, ensure_ascii=False)
        added, removed = (
            f'{{"head":{{"vars":{head}}},"results":{{"bindings":[{",".join(rows)}]}}}}'
            for rows in (self.added, self.removed)
        )
        return (
            f'{{"notification":{{"spuid":"{spuid}","sequence":{sequence},'
            f'"addedResults":{added},"removedResults":{removed}}}}}'
        ).encode()


def split_change_by_key_and_size(change: QueryResultsChange, key: str, max_bytes: int) -> Iterator[OutputMessageRows]:
    """Split changed result rows into messages, by the value of the variable `key` and to about `max_bytes` each.

    Removed rows come before added rows. An empty change yields one empty part.
    """
    groups: dict[str | None, OutputMessageRows] = {}
    for row in change.removed.elements():
        value = _read_row_partition_key(row, key) if key else None
        groups.setdefault(value, OutputMessageRows(value)).removed.append(row)
    for row in change.added.elements():
        value = _read_row_partition_key(row, key) if key else None
        groups.setdefault(value, OutputMessageRows(value)).added.append(row)
    for group in groups.values() or (OutputMessageRows(None),):
        yield from split_rows_by_size(group, max_bytes)


def split_rows_by_size(original: OutputMessageRows, max_bytes: int) -> Iterator[OutputMessageRows]:
    """Split one message's rows into messages with at most `max_bytes` of rows. A larger row is sent on its own."""
    part = OutputMessageRows(original.partition_key)
    size = 0
    for position, row in enumerate((*original.removed, *original.added)):
        length = len(row.encode())
        if size and size + length > max_bytes:
            yield part
            part = OutputMessageRows(original.partition_key)
            size = 0
        (part.removed if position < len(original.removed) else part.added).append(row)
        size += length
    yield part


def _read_row_partition_key(row: str, variable: str) -> str | None:
    term = json.loads(row).get(variable)
    return None if term is None else term_text(term)


def term_text(term: Mapping[str, Any]) -> str:
    """Return the value of a term of SPARQL Results JSON. A triple term is written as JSON."""
    value = term["value"]
    return value if isinstance(value, str) else json.dumps(value)


def list_placeholder_names(template: str) -> list[str]:
    """Return the names that follow a dollar sign in a webhook's template, whether they are variables or not."""
    return _NAME_AFTER_DOLLAR_PATTERN.findall(template)


class OutputEvent(NamedTuple):
    """A change in a query's results, queued as a message for a webhook, MQTT or Kafka. Its `id` survives retries."""

    sequence: int
    id: str
    type: str
    time: str
    partition_key: str | None
    body: bytes

    def build_cloud_event_attributes(self, source: str) -> dict[str, str]:
        """Build the CloudEvents attributes of the event, without its data."""
        attributes = {
            "specversion": "1.0",
            "id": self.id,
            "source": source,
            "type": self.type,
            "time": self.time,
        }
        return attributes if self.partition_key is None else {**attributes, "partitionkey": self.partition_key}

    def parse_added_and_removed_rows(
        self,
    ) -> tuple[tuple[str, ...], list[dict[str, Any]], list[dict[str, Any]]]:
        """Parse the event's JSON body, and return the query variables, the removed rows and the added rows."""
        notification = json.loads(self.body)["notification"]
        removed = notification["removedResults"]
        added = notification["addedResults"]
        return tuple(added["head"]["vars"]), removed["results"]["bindings"], added["results"]["bindings"]

    def parse_change(self) -> QueryResultsChange:
        """Parse the event's JSON body, and return its rows in the form in which they were queued."""
        variables, *sides = self.parse_added_and_removed_rows()
        removed, added = (
            Counter(json.dumps(row, ensure_ascii=False, separators=(",", ":")) for row in rows) for rows in sides
        )
        return QueryResultsChange(variables, added, removed)

    def with_sequence_number(self, sequence: int) -> OutputEvent:
        """Return a copy of the event with another sequence number, both in the field and in the body."""
        return self._replace(
            sequence=sequence,
            body=_JSON_SEQUENCE_FIELD_PATTERN.sub(b'"sequence":%d' % sequence, self.body, 1),
        )


def total_body_bytes(events: Iterable[OutputEvent]) -> int:
    """Return the total size of the events' bodies in bytes."""
    return sum(len(event.body) for event in events)
