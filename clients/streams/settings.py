"""Settings of the stream clients."""

from __future__ import annotations

from dataclasses import dataclass

from triplewire.clients.settings import ClientSettings


@dataclass(frozen=True, slots=True, kw_only=True)
class StreamSettings(ClientSettings):
    """`ClientSettings` with additional timeouts and limits for stream consumers and publishers.

    Attributes:
        silence_s: Idle time after which a consumer reconnects. A stream sends a heartbeat (`Test-Connection`) at least
            every ten minutes. If the server announces a shorter interval, the timeout is three times that interval,
            at least five seconds, and at most `silence_s`.
        remembered_ids: Number of event IDs that a consumer remembers in order to drop duplicates. A relay that has just
            joined a stream replays the last 30 s; a city's buses produce 653 events per second.
        overlap_s: Seconds before its last event at which a consumer resumes on another relay. It is extended if one of
            several publishers was idle. Servers accept up to 60.
        region: The consumer's region, so that a tracker chooses a nearby relay.
        tracker_s: Timeout for the response of a tracker, or of a relay that it chose.
        trusted_redirects: Additional servers (`https://host:port`) that may receive the token after a redirect.
        post_items: Maximum number of events in one POST. A retry repeats them all, so the server must remember
            that many IDs. A continuous publisher sends at most 1,000.
        post_bytes: Maximum size of the events in one POST. A single larger event is still sent.
        post_s: Maximum duration of a continuous publisher's POST.
        buffering_s: Time for which a continuous publisher collects events for one chunk.
        waiting_items: Maximum number of queued events in a continuous publisher. Beyond it, `publish` waits.
    """

    silence_s: float = 900.0
    remembered_ids: int = 32_768
    overlap_s: float = 10.0
    region: str = ""
    tracker_s: float = 5.0
    trusted_redirects: tuple[str, ...] = ()
    post_items: int = 10_000
    post_bytes: int = 8 * 1024 * 1024
    post_s: float = 10.0
    buffering_s: float = 0.05
    waiting_items: int = 10_000
