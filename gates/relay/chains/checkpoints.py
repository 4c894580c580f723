"""Catching up after downtime: a persistent stream recovers the events that it missed, or reports their loss.

Each chain resumes at its stored position (`PublisherChainCheckpoints`), so as soon as one batch arrives, the missed
events are an ordinary gap. Neighbors cache each chain's newest batch for a long time (batch_cache.py), and its
signature proves that the earlier events exist. If no neighbor has it, the publishing node is asked. If that fails
too, only the neighbors' unsigned claims say that something was missed. A marker then reports the loss, but the
chain's position stays, so that events that arrive after all are not skipped.

A chain that all nodes have forgotten cannot be requested. That is possible if the downtime was longer than
nodes remember chains, or if all other nodes are new too. One marker for the whole stream then reports the period.
"""

from __future__ import annotations

import logging
import struct
import time
import zlib
from collections.abc import Callable, Container, Iterator
from dataclasses import dataclass
from pathlib import Path
from random import shuffle
from typing import Final, NamedTuple

from triplewire.broker.errors import StoreError
from triplewire.broker.runtime.files import write_atomically
from triplewire.gates.relay.protocol.signed_batches import CHAIN_ID_BYTES

from .gaps import LostEventsMarker

_log = logging.getLogger("triplewire.gates.relay")

_FILE_MAGIC: Final = b"TWSp"
_NEW_STREAM_FILE_MAGIC: Final = b"TWSn"
_FILE_HEADER_STRUCT: Final = struct.Struct("<4sQdI")
_CHAIN_POSITION_STRUCT: Final = struct.Struct(f"<{CHAIN_ID_BYTES}sQd")
_CHECKSUM_STRUCT: Final = struct.Struct("<I")
_MIN_WRITE_INTERVAL_S: Final = 1.0
_IDLE_WRITE_INTERVAL_S: Final = 30.0  # while no events arrive
_LOCALLY_PUBLISHED_SENTINEL: Final = 0
NEIGHBOR_ANNOUNCEMENT_WAIT_S: Final = 3.0  # time for neighbors to announce their chains
_MAX_GAP_MARKERS_PER_CATCH_UP: Final = 100  # Further chains share one marker for the whole stream.
_CHAIN_EXPIRY_MARGIN_S: Final = 30.0  # Nodes do not all forget a chain at the same time.


class PublisherChainCheckpoints:
    """A file that records how far a persistent stream has stored each publishing relay's events.

    After a restart, the stream uses these positions to request the events that it missed.

    ::

        "TWSp"  number u64  connected f64  chains u32      little endian; "TWSn" while the stream is new
        chain 8 bytes  next u64  active f64                for each chain, the least recently active first
        crc32(all of the above, source_id) u32

    `next` is the chain's first event that has not been stored, or 0 for a chain published by this node.
    `number` is the stream's last event at the time of writing. `connected` is the Unix time at which the node last
    had neighbors.

    The file is replaced atomically after the events are stored, once a second while they arrive. If it lags
    behind the stream, some events arrive again and are dropped by their IDs. If it is ahead, because the history was
    deleted or cut short by a power loss, it is ignored, and everything that other nodes have cached is requested.

    Args:
        path: The checkpoint file.
        source_id: The stream's Source-Id.
        last_event_number: Number of the stream's last event.
        max_chains: Maximum number of positions to store.
        wall_clock: Source of the Unix time.

    Attributes:
        is_stream_new: The stream has not yet learned which chains existed before it. It has missed nothing of an
            unknown chain.
        is_file_valid: False if the file was damaged or ahead of the stream.
        last_had_neighbors_at: When the node last had neighbors, or None if that is unknown.

    Raises:
        StoreError: The file cannot be read.
    """

    def __init__(
        self,
        path: Path,
        source_id: str,
        last_event_number: int,
        max_chains: int,
        wall_clock: Callable[[], float] = time.time,
    ) -> None:
        self._path = path
        self._stream_source_id = source_id.encode("utf-8", "surrogatepass")
        self._max_chains = max_chains
        self.wall_clock = wall_clock
        self._positions_by_chain_id: dict[bytes, tuple[int, float]] = {}  # least recently active first
        self._last_event_number = last_event_number
        self._is_dirty = self._has_stopped_updating = self._last_write_failed = False
        self._written_at = wall_clock()
        self.last_had_neighbors_at: float | None = None
        self.is_stream_new = False
        self.is_file_valid = True
        try:
            data = path.read_bytes()
        except FileNotFoundError:
            self.is_stream_new = True
        except OSError as error:
            raise StoreError(f"cannot read the stream's checkpoints: {error.strerror} ({path})") from error
        else:
            self.is_file_valid = self._load(data, last_event_number)
            if not self.is_file_valid:
                _log.warning("%s is damaged or ahead of its stream; requesting all events again", path)

    def __len__(self) -> int:
        return len(self._positions_by_chain_id)

    def get_last_stored_event_number(self, chain: bytes) -> int | None:
        """Return the number of the last event stored from a publishing relay, or None if there is no checkpoint.

        With None, the ranges that neighbors announce decide where the chain starts.

        An unknown chain is needed from its beginning, because it started during the downtime, unless the
        stream itself is new.
        """
        position = self._positions_by_chain_id.get(chain)
        if position is None:
            return None if self.is_stream_new else 0
        return None if position[0] == _LOCALLY_PUBLISHED_SENTINEL else position[0] - 1

    def find_active_unknown_chain_ids(self, known_chains: Container[bytes], idle_s: float) -> list[bytes]:
        """Return the chain IDs of remote publishers active in the last `idle_s` seconds, except `known_chains`."""
        since = self.wall_clock() - idle_s
        return [
            chain
            for chain, (next_number, active_at) in self._positions_by_chain_id.items()
            if next_number != _LOCALLY_PUBLISHED_SENTINEL and active_at > since and chain not in known_chains
        ]

    def set_next_event_number(self, chain: bytes, next_number: int) -> None:
        """Record that the stream has stored all of a publisher's events before `next_number`."""
        if self._has_stopped_updating:
            return
        self._positions_by_chain_id.pop(chain, None)
        self._positions_by_chain_id[chain] = next_number, self.wall_clock()
        if len(self._positions_by_chain_id) > self._max_chains:
            del self._positions_by_chain_id[next(iter(self._positions_by_chain_id))]
        self._is_dirty = True

    def mark_locally_published(self, chain: bytes) -> None:
        """Record that this node itself publishes the events of `chain`, so that they are never requested."""
        self.set_next_event_number(chain, _LOCALLY_PUBLISHED_SENTINEL)

    def set_last_stream_event_number(self, number: int) -> None:
        """Record the number of the stream's newest stored event."""
        self._last_event_number = number

    def stop_updating(self) -> None:
        """Freeze the checkpoints, because the stream may no longer store the events that it receives."""
        self._has_stopped_updating = True

    def mark_caught_up(self) -> None:
        """Record that the search for missed events is over, so that an unknown publisher now counts as just started."""
        self.is_file_valid = True
        if self.is_stream_new:
            self.is_stream_new = False
            self._is_dirty = True

    def write_if_due(self, *, has_neighbors: bool) -> None:
        """Write the file, at most once a second, if a checkpoint has changed or the last-connected time is stale."""
        if self._has_stopped_updating:
            return
        now = self.wall_clock()
        if has_neighbors:
            self.last_had_neighbors_at = now
        elapsed_s = abs(now - self._written_at)  # The clock may have been set back.
        if elapsed_s >= _MIN_WRITE_INTERVAL_S and (
            self._is_dirty or (has_neighbors and elapsed_s >= _IDLE_WRITE_INTERVAL_S)
        ):
            self.write()

    def write(self) -> None:
        """Write the checkpoint file. A failure is logged, and the next write tries again."""
        self._written_at = self.wall_clock()
        connected_at = self.last_had_neighbors_at if self.last_had_neighbors_at is not None else 0.0
        magic = _NEW_STREAM_FILE_MAGIC if self.is_stream_new else _FILE_MAGIC
        parts = [
            _FILE_HEADER_STRUCT.pack(magic, self._last_event_number, connected_at, len(self._positions_by_chain_id))
        ]
        parts += [
            _CHAIN_POSITION_STRUCT.pack(chain, *position) for chain, position in self._positions_by_chain_id.items()
        ]
        data = b"".join(parts)
        try:
            write_atomically(self._path, data + _CHECKSUM_STRUCT.pack(self._compute_checksum(data)), sync=False)
        except OSError as error:
            if not self._last_write_failed:
                _log.warning("cannot write the stream's checkpoints: %s (%s)", error.strerror, self._path)
            self._last_write_failed = True
        else:
            self._is_dirty = self._last_write_failed = False

    def _load(self, data: bytes, last: int) -> bool:
        """Load the checkpoints from `data`. Return False if it is damaged or newer than the stream's last event."""
        body = data[: -_CHECKSUM_STRUCT.size]
        checksum = data[-_CHECKSUM_STRUCT.size :]
        if len(body) < _FILE_HEADER_STRUCT.size or checksum != _CHECKSUM_STRUCT.pack(self._compute_checksum(body)):
            return False
        magic, number, connected_at, chain_count = _FILE_HEADER_STRUCT.unpack_from(body)
        if (
            magic not in {_FILE_MAGIC, _NEW_STREAM_FILE_MAGIC}
            or len(body) != _FILE_HEADER_STRUCT.size + chain_count * _CHAIN_POSITION_STRUCT.size
        ):
            return False
        self.last_had_neighbors_at = connected_at or None
        if number > last:
            return False
        self.is_stream_new = magic == _NEW_STREAM_FILE_MAGIC
        for chain, next_number, active_at in _CHAIN_POSITION_STRUCT.iter_unpack(body[_FILE_HEADER_STRUCT.size :]):
            self._positions_by_chain_id[chain] = next_number, active_at
        return True

    def _compute_checksum(self, data: bytes) -> int:
        return zlib.crc32(self._stream_source_id, zlib.crc32(data))


class MissedEventRange(NamedTuple):
    """A range of one publisher's events that neighbors have announced, but that this node has not received."""

    chain_id: bytes
    first_event_number: int
    last_event_number: int


@dataclass(slots=True)
class _AnnouncedNewestEventNumbers:
    """The highest and the lowest number that different neighbors have announced for a publisher's newest event."""

    highest_event_number: int
    lowest_event_number: int


class MissedEventRecovery:
    """A search for the events that a persistent stream missed while its relay had no neighbors.

    After each reconnection, it compares the stored positions with the newest events that the neighbors announce.

    `get_newest_received_number` returns the number of a chain's newest event at this node. Other nodes remember a
    chain for `idle_s` seconds after its last event.
    """

    def __init__(
        self,
        checkpoints: PublisherChainCheckpoints,
        idle_s: float,
        get_newest_received_number: Callable[[bytes], int],
    ) -> None:
        self._checkpoints = checkpoints
        self._min_chain_retention_s = idle_s - _CHAIN_EXPIRY_MARGIN_S
        self._get_newest_received_number = get_newest_received_number
        self._announced_numbers_by_chain_id: dict[bytes, _AnnouncedNewestEventNumbers] = {}
        self._disconnected_since = checkpoints.last_had_neighbors_at
        self._reconnected_at: float | None = None
        self._is_finished = False

    def record_announced_newest_event(self, chain: bytes, newest: int) -> None:
        """Record the number that a neighbor announced as the newest event of a publisher's chain."""
        if self._is_finished:
            return
        claimed = self._announced_numbers_by_chain_id.get(chain)
        if claimed is None:
            claimed = self._announced_numbers_by_chain_id[chain] = _AnnouncedNewestEventNumbers(newest, newest)
        claimed.highest_event_number = max(claimed.highest_event_number, newest)
        claimed.lowest_event_number = min(claimed.lowest_event_number, newest)

    def poll_requests_and_gap_markers(
        self, now: float, max_gap_wait_s: float, known_chains: Container[bytes], *, has_neighbors: bool
    ) -> tuple[list[MissedEventRange], list[LostEventsMarker]]:
        """Return the missed event ranges to request from their publishers, and gap markers for those given up.

        This is called periodically. `max_gap_wait_s` is how long missing events are requested, and
        `known_chains` are the chains that this node has a certificate for.
        """
        self._checkpoints.write_if_due(has_neighbors=has_neighbors)
        if self._is_finished and not has_neighbors:
            self._announced_numbers_by_chain_id = {}
            self._disconnected_since = self._checkpoints.last_had_neighbors_at
            self._reconnected_at = None
            self._is_finished = False
        if self._is_finished or (self._reconnected_at is None and not has_neighbors):
            return [], []
        if self._reconnected_at is None:
            self._reconnected_at = now
        elapsed_s = now - self._reconnected_at
        if elapsed_s < NEIGHBOR_ANNOUNCEMENT_WAIT_S:
            return [], []
        missed_ranges = [
            missed_range for missed_range in self._find_missed_ranges() if missed_range.chain_id in known_chains
        ]
        if elapsed_s < NEIGHBOR_ANNOUNCEMENT_WAIT_S + max_gap_wait_s:
            shuffle(missed_ranges)  # Only a few publishing nodes are asked at a time.
            return missed_ranges, []
        markers = self._build_gap_markers(missed_ranges, known_chains)
        self._finish()
        return [], markers

    def _find_missed_ranges(self) -> Iterator[MissedEventRange]:
        """Yield, for each publisher, the range of events that neighbors announced beyond this node's newest event."""
        for chain, claimed in self._announced_numbers_by_chain_id.items():
            next_number = self._get_next_needed_event_number(chain)
            if next_number is not None and next_number <= claimed.highest_event_number:
                yield MissedEventRange(chain, next_number, claimed.highest_event_number)

    def _build_gap_markers(
        self, missed_ranges: list[MissedEventRange], known_chains: Container[bytes]
    ) -> list[LostEventsMarker]:
        markers = [
            LostEventsMarker(*missed_range, is_loss_certain=False)
            for missed_range in missed_ranges[:_MAX_GAP_MARKERS_PER_CATCH_UP]
        ]
        if len(missed_ranges) > _MAX_GAP_MARKERS_PER_CATCH_UP or self._may_have_missed_expired_chains(known_chains):
            since = max(1, int(self._disconnected_since or 1))
            until = max(since, int(self._checkpoints.wall_clock()))
            markers.append(LostEventsMarker(b"", since, until, is_loss_certain=False))
        return markers

    def _may_have_missed_expired_chains(self, known_chains: Container[bytes]) -> bool:
        """Return whether the stream may have missed the events of publishers that all other nodes have forgotten."""
        if self._checkpoints.is_stream_new:
            return False
        if not self._checkpoints.is_file_valid:
            return True
        if self._disconnected_since is None:  # The node has never had neighbors.
            return False
        away_s = self._checkpoints.wall_clock() - self._disconnected_since
        return away_s >= self._min_chain_retention_s or bool(
            self._checkpoints.find_active_unknown_chain_ids(known_chains, self._min_chain_retention_s)
        )

    def _finish(self) -> None:
        """End the search for missed events. A new stream starts after the events that its neighbors announced."""
        if self._checkpoints.is_stream_new:
            for chain, claimed in self._announced_numbers_by_chain_id.items():
                if self._checkpoints.get_last_stored_event_number(chain) is None:
                    self._checkpoints.set_next_event_number(chain, claimed.lowest_event_number + 1)
        self._checkpoints.mark_caught_up()
        self._announced_numbers_by_chain_id.clear()
        self._is_finished = True

    def _get_next_needed_event_number(self, chain: bytes) -> int | None:
        after = self._checkpoints.get_last_stored_event_number(chain)
        return None if after is None else max(after, self._get_newest_received_number(chain)) + 1
