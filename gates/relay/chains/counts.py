"""The counters of a node, for `/health` and `/metrics`."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(slots=True)
class RelayNodeCounters:
    """A node's counters, summed over all streams and links. The field names are keys of `/health`.

    `data` counts signed batches, and `control` all other messages. Byte counts exclude WebSocket, TLS and TCP
    overhead.
    """

    links_opened: int = 0
    links_lost: int = 0  # closed by a network failure or an idle timeout
    links_refused: int = 0  # missing or invalid tickets
    dials_failed: int = 0
    data_in_bytes: int = 0
    data_out_bytes: int = 0
    control_in_bytes: int = 0
    control_out_bytes: int = 0
    data_in: int = 0
    data_out: int = 0
    control_in: int = 0
    control_out: int = 0
    parcels: int = 0  # batches received for the first time
    items: int = 0  # events in those batches
    duplicates: int = 0  # batches received again
    duplicate_items: int = 0
    resent: int = 0  # batches resent on request
    resent_refused: int = 0  # resend requests refused, mostly by the rate limit
    dropped: int = 0  # batches dropped from a full send queue
    forged: int = 0  # batches with a wrong signature
    uncertified: int = 0  # batches of chains without a valid certificate
    certificates_refused: int = 0
    misfit: int = 0  # malformed messages, and requests for streams that are not shared
    wants: int = 0
    absent: int = 0  # replies that a neighbor lacks the requested events too
    origins: int = 0  # resend requests sent to a chain's publishing node
    gaps: int = 0  # gap markers delivered to consumers
    markers: int = 0  # gaps that were given up; `lost` counts their events
    lost: int = 0
    early: int = 0  # gaps given up early because too much was buffered behind them
    late: int = 0  # events that arrived after later events had been delivered
    forgotten: int = 0  # times that a neighbor announced events that no node then supplied
    withheld: int = 0  # batches deferred because the sink was too slow
    published: int = 0  # batches published by this node
    published_items: int = 0
    instructions: int = 0
    instructions_ignored: int = 0  # stale, or not from the stream's current tracker
