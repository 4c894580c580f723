"""Event streams over HTTP: events are accepted from publishers, retained in a buffer, and sent to all consumers.

1. `port/` receives events and validates them, because one malformed event would break every consumer.
2. `Stream.accept_events` drops duplicates, numbers the events, and adds them to the replay buffer (`replay/`). The
   publisher then gets its response.
3. `fanout/` encodes each batch once for each format, and writes the same bytes to every consumer.

Filters, joins, mirrors and subscriptions are streams that take their events from another stream or from the core
(`sources/`, `filters/`). An index finds the consumers' filters by an event's headers and terms (`filters/index.py`).
The index only rules filters out, so each remaining filter is evaluated.

Streams deliver their events without the core. The stream port has its own asyncio protocol, because over ASGI a
consumer costs four times the processor time and fifteen times the memory. A consumer that does not read is skipped, and
later catches up from the replay buffer. It resumes at a *position* (`broker/wire/positions.py`), from which the server
decides whether it has missed events (`port/resuming.py`).

Filter streams, joins and `store_graph` read the replay buffer too (`sources/reader.py`), but it retains their unread
events beyond its limits. The stream then takes no further events, and its publishers wait. Consumers with the same
filter share a *view* of the stream (`filters/views.py`).
"""
