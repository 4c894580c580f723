"""The decision where a consumer resumes, and whether it may have missed events.

The epoch of its position (`broker/wire/positions.py`) says what the history can prove:

| the position is from | nothing is missing if                                                                       |
|----------------------|---------------------------------------------------------------------------------------------|
| this history         | the history has the event, or starts right after it.                                        |
| another history      | other relays or a mirror's source have sent the same event, and no later one precedes it.   |
| another server       | the history has the event. The consumer asks for an overlap, since the orders differ.       |

A stream that only takes published events cannot know what an earlier history had, even if a publisher has repeated the
consumer's last event. A plain event ID, as Ztreamy's clients send it, counts as a position in this history.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import NamedTuple

from triplewire.broker.wire.positions import Position, parse_position
from triplewire.gates.stream.feed import Feed
from triplewire.gates.stream.requests import MAX_REPLAY_OVERLAP_S, ReplayParameters

# A relay that has just joined is still fetching recent events. Consumers wait five seconds for a relay's response.
_MAX_WAIT_FOR_RELAYED_EVENT_S = 3.0
_AWAY_PRECISION_S = 1.0  # Consumers round `away` up.
_UNKNOWN_EVENT_ID = "\n"  # No event can have this ID, so the whole history is replayed.


class Resumption(NamedTuple):
    """The past events to send to a consumer, and whether others may be missing before them."""

    replay: ReplayParameters
    has_gap: bool


def decide_resumption(feed: Feed, replay: ReplayParameters) -> Resumption:
    """Decide which past events a consumer gets for its request, and whether it may have missed any."""
    last_seen = replay.last_seen_event_id
    if last_seen is None:
        return Resumption(replay, has_gap=False)
    position = parse_position(last_seen)
    if position is not None and feed.config.kind == "subscription" and parse_position(position.event_id):
        # The consumer's last event had its own initial results. The ID of such an event is itself a position.
        last_seen = position.event_id
        position = parse_position(last_seen)
    if position is not None:
        if not position.epoch:
            return _resume_from_other_server(feed, replay, position)
        if position.epoch != feed.history.identity.epoch:
            return _resume_from_other_history(feed, replay, position)
        replay = ReplayParameters(last_seen, replay.max_past_events)  # The same order needs no overlap.
    return Resumption(replay, not feed.history.has_all_events_after(last_seen))


def _resume_from_other_server(feed: Feed, replay: ReplayParameters, position: Position) -> Resumption:
    history = feed.history
    positions = [position]
    if newest := parse_position(replay.newest_seen):
        positions.append(newest)
    if not feed.config.overlay:
        # Publishers may send each event to several independent servers, which gives it several fingerprints.
        positions = [each._replace(fingerprint="") for each in positions]
    has_gap = not any(history.has_all_events_after(each.encode()) for each in positions)
    if not position.event_id and replay.last_seen_max_age_s is not None:
        history_age_s = history.clock() - history.identity.created_at
        has_gap |= replay.last_seen_max_age_s > history_age_s + _AWAY_PRECISION_S
    return Resumption(replay._replace(last_seen_event_id=positions[0].encode()), has_gap)


def _resume_from_other_history(feed: Feed, replay: ReplayParameters, position: Position) -> Resumption:
    history, config = feed.history, feed.config
    last_seen = position.encode()
    entry = history.find_last_seen_entry(last_seen) if config.overlay or config.kind == "relay" else None
    # With a fixed `source_id`, an event that its publisher has repeated since the restart has its old fingerprint.
    if entry is None or (config.source_id and not config.keep and len(entry.event.aggregator_ids) == 1):
        return Resumption(replay._replace(last_seen_event_id=_UNKNOWN_EVENT_ID), has_gap=True)
    if not config.overlay:  # A mirror has the order of its source.
        return Resumption(ReplayParameters(last_seen, replay.max_past_events), has_gap=False)
    if overlap_s := replay.replay_before_last_seen_s:
        covered_s = history.seconds_retained_before_event(last_seen, overlap_s) or 0.0
        return Resumption(replay, history.last_evicted_event_number > 0 and covered_s < overlap_s)
    return Resumption(replay, history.has_other_origins_before(entry, MAX_REPLAY_OVERLAP_S))


async def wait_for_relayed_event(feed: Feed, replay: ReplayParameters) -> None:
    """Wait briefly for a consumer's last event, if the consumer got it elsewhere and other relays may yet send it."""
    history = feed.history
    position = parse_position(replay.newest_seen or replay.last_seen_event_id or "")
    if not feed.config.overlay or position is None or not position.event_id or position.epoch == history.identity.epoch:
        return
    has_new_events = asyncio.Event()
    remove_listener = feed.add_event_listener(lambda _: has_new_events.set())
    feed.adjust_consumer_count(1)  # A relay may join the stream only for a consumer.
    try:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_MAX_WAIT_FOR_RELAYED_EVENT_S):
                # Once events are evicted, waiting could lose some that the consumer can still get.
                while not history.last_evicted_event_number and not history.find_entry_by_event_id(position.event_id):
                    has_new_events.clear()
                    await has_new_events.wait()
    finally:
        feed.adjust_consumer_count(-1)
        remove_listener()


def add_time_away(replay: ReplayParameters, waited_s: float) -> ReplayParameters:
    """Count the time for which a request has waited toward `away`, so that the replay starts where it was meant to."""
    if replay.last_seen_max_age_s is None:
        return replay
    return replay._replace(last_seen_max_age_s=replay.last_seen_max_age_s + max(waited_s, 0.0))


def find_start_position(feed: Feed, replay: ReplayParameters, *, unbatched: bool = False) -> str:
    """Return the position before the first event of a consumer that is new, or whose `last-seen` is unknown."""
    history = feed.history
    newest_number = history.last_event_number if unbatched else feed.last_sent_event_number
    if replay.max_past_events is not None:
        batch = history.select_events_to_replay(replay.last_seen_event_id, replay.max_past_events, up_to=newest_number)
        return history.new_heartbeat_id(batch.first_event_number - 1 if len(batch) else newest_number)
    if replay.last_seen_event_id is None:
        return history.new_heartbeat_id(newest_number)
    if (entry := history.find_last_seen_entry(replay.last_seen_event_id)) is not None:
        if not replay.replay_before_last_seen_s:
            return history.new_heartbeat_id(entry.event_number)
        since = entry.accepted_at - replay.replay_before_last_seen_s
    elif replay.last_seen_max_age_s is not None:
        since = history.clock() - replay.last_seen_max_age_s - (replay.replay_before_last_seen_s or 0.0)
    else:
        return history.new_heartbeat_id(up_to=0)
    return history.new_heartbeat_id(history.find_last_event_number_before(since))
