"""Creation of events for publishing."""

from __future__ import annotations

import datetime as dt
import uuid
from collections.abc import Iterable

from triplewire.broker.wire.items import Item


def new_item(
    source_id: str,
    syntax: str,
    body: bytes,
    *,
    application_id: str | None = None,
    event_type: str | None = None,
    headers: Iterable[tuple[str, str]] = (),
) -> Item:
    """Create an event with a random ID and the current time.

    Args:
        source_id: ID of the event's producer.
        syntax: Media type of the body, such as `text/turtle`.
        body: Content of the event.
        application_id: ID of the application that the event belongs to.
        event_type: Application-defined type of the event.
        headers: Extension headers, as pairs of name and value.

    Raises:
        ItemError: A value is not allowed in the wire format.
    """
    # Milliseconds and the local UTC offset, like Ztreamy's publishers.
    now = dt.datetime.now().astimezone().isoformat(timespec="milliseconds")
    return Item(
        str(uuid.uuid4()),
        source_id,
        syntax,
        body,
        application_id=application_id,
        event_type=event_type,
        timestamp=now,
        headers=tuple(headers),
    )
