"""The events that an output sends: CloudEvents 1.0, whose data is a notification as a WebSocket carries it."""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

from triplewire.broker.model import Notification, Row
from triplewire.broker.wire.results import encode_term

MEDIA_TYPE: Final = "application/json"
_SEQUENCE = re.compile(rb'"sequence":-?[0-9]+')


@dataclass(frozen=True, slots=True)
class Change:
    """Rows that came and went; or, where it `is_whole`, all that there are now.

    A row is the text of its object in SPARQL Results JSON all the way from here on: so it can be compared, kept and sent
    without being read again.
    """

    vars: tuple[str, ...]
    added: Counter[str]
    removed: Counter[str]
    is_whole: bool = False

    @classmethod
    def of(cls, told: Notification) -> Change:
        """What a notification says; the first one of a subscription has the whole answer."""
        delta = told.delta
        added, removed = _texts(delta.vars, delta.added), _texts(delta.vars, delta.removed)
        return cls(delta.vars, added, removed, is_whole=not told.sequence)

    def __bool__(self) -> bool:
        return bool(self.added or self.removed)


def _texts(variables: tuple[str, ...], rows: Mapping[Row, int]) -> Counter[str]:
    names = [f"{json.dumps(name, ensure_ascii=False)}:" for name in variables]
    texts: Counter[str] = Counter()
    for row, count in rows.items():
        terms = zip(names, row, strict=True)
        bound = ",".join([name + encode_term(term) for name, term in terms if term is not None])
        texts["{" + bound + "}"] = count
    return texts


@dataclass(frozen=True, slots=True)
class Part:
    """As much of a change as one message has; `key` is the value that its rows share."""

    key: str | None
    removed: list[str] = field(default_factory=list)
    added: list[str] = field(default_factory=list)

    @property
    def type(self) -> str:
        """The attribute of that name, by which receivers choose."""
        if self.removed:
            return "triplewire.changed" if self.added else "triplewire.removed"
        return "triplewire.added"

    def body(self, variables: tuple[str, ...], spuid: str, sequence: int) -> bytes:
        """The notification."""
        head = json.dumps(variables, ensure_ascii=False)
        added, removed = (
            f'{{"head":{{"vars":{head}}},"results":{{"bindings":[{",".join(rows)}]}}}}'
            for rows in (self.added, self.removed)
        )
        return (
            f'{{"notification":{{"spuid":"{spuid}","sequence":{sequence},'
            f'"addedResults":{added},"removedResults":{removed}}}}}'
        ).encode()


def parts(change: Change, key: str, most_bytes: int) -> Iterator[Part]:
    """The change in messages: one for each value of the variable `key`, and none much larger than `most_bytes`.

    What a large one takes away comes first.  There is one message at least.
    """
    groups: dict[str | None, Part] = {}
    for row in change.removed.elements():
        value = _value(row, key) if key else None
        groups.setdefault(value, Part(value)).removed.append(row)
    for row in change.added.elements():
        value = _value(row, key) if key else None
        groups.setdefault(value, Part(value)).added.append(row)
    for group in groups.values() or (Part(None),):
        yield from cut(group, most_bytes)


def cut(whole: Part, max_bytes: int) -> Iterator[Part]:
    """Cut a part into parts whose rows take at most `max_bytes`. A larger row gets a part of its own."""
    part, size = Part(whole.key), 0
    for position, row in enumerate((*whole.removed, *whole.added)):
        length = len(row.encode())
        if size and size + length > max_bytes:
            yield part
            part, size = Part(whole.key), 0
        (part.removed if position < len(whole.removed) else part.added).append(row)
        size += length
    yield part


def _value(row: str, variable: str) -> str | None:
    term = json.loads(row).get(variable)
    return None if term is None else text_of(term)


def text_of(term: Mapping[str, Any]) -> str:
    """Return the value of a term of SPARQL Results JSON. A triple term is written as JSON."""
    value = term["value"]
    return value if isinstance(value, str) else json.dumps(value)


class Event(NamedTuple):
    """A message that waits for its receiver; its `id` stays the same however often it is sent."""

    sequence: int
    id: str
    type: str
    time: str
    key: str | None
    body: bytes

    def attributes(self, source: str) -> dict[str, str]:
        """Build the CloudEvents attributes of the event, without its data."""
        attributes = {
            "specversion": "1.0",
            "id": self.id,
            "source": source,
            "type": self.type,
            "time": self.time,
        }
        return attributes if self.key is None else {**attributes, "partitionkey": self.key}

    def rows(self) -> tuple[tuple[str, ...], list[dict[str, Any]], list[dict[str, Any]]]:
        """Parse the body into the variables, the removed rows and the added rows."""
        notification = json.loads(self.body)["notification"]
        removed, added = notification["removedResults"], notification["addedResults"]
        return tuple(added["head"]["vars"]), removed["results"]["bindings"], added["results"]["bindings"]

    def renumbered(self, sequence: int) -> Event:
        """Return the event with another sequence number, which also stands in its body."""
        return self._replace(sequence=sequence, body=_SEQUENCE.sub(b'"sequence":%d' % sequence, self.body, 1))


def size_of(events: Iterable[Event]) -> int:
    """The bytes of their data."""
    return sum(len(event.body) for event in events)
