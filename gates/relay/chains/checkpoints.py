"""Catching up after downtime: a persistent stream recovers the events that it missed, or reports their loss.

Each chain resumes at its stored position (`ChainCheckpoints`), so as soon as one batch arrives, the missed
events are an
ordinary gap. Neighbors cache each chain's newest batch for a long time (batch_cache.py), and its signature
proves that
the earlier events exist. If no neighbor has it, the publishing node is asked. If that fails too, only the neighbors'
unsigned claims say that something was missed. A marker then reports the loss, but the chain's position stays, so that
events that arrive after all are not skipped.

A chain that all nodes have forgotten cannot be requested. That is possible if the downtime was longer than
nodes remember
chains, or if all other nodes are new too. One marker for the whole stream then reports the period.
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
from triplewire.gates.relay.protocol.parcels import CHAIN_BYTES

from .gaps import GapMarker

_log = logging.getLogger("triplewire.gates.relay")

_MAGIC: Final = b"TWSp"
_NEW_STREAM_MAGIC: Final = b"TWSn"
_HEADER_FORMAT: Final = struct.Struct("<4sQdI")
_POSITION_FORMAT: Final = struct.Struct(f"<{CHAIN_BYTES}sQd")
_CHECKSUM_FORMAT: Final = struct.Struct("<I")
_MIN_WRITE_INTERVAL_S: Final = 1.0
_IDLE_WRITE_INTERVAL_S: Final = 30.0  # while no events arrive
_LOCAL_CHAIN_POSITION: Final = 0
SETTLE_S: Final = 3.0  # time for neighbors to announce their chains
_MAX_CHAIN_MARKERS: Final = 100  # Further chains share one marker for the whole stream.
_CHAIN_EXPIRY_MARGIN_S: Final = 30.0  # Nodes do not all forget a chain at the same time.


class Checkpoints:
    """A persistent stream's position in each chain, stored in a small file so that a restart can catch up.

    ::

        "TWSp"  number u64  connected f64  chains u32      little endian; "TWSn" while the stream is new
        chain 8 bytes  next u64  active f64                for each chain, the least recently active first
        crc32(all of the above, source_id) u32

    `next` is the chain's first event that has not been stored, or 0 for a chain published by this node.
    `number` is the stream's
    last event at the time of writing. `connected` is the Unix time at which the node last had neighbors.

    The file is replaced atomically after the events are stored, once a second while they arrive. If it lags
    behind the stream,
    some events arrive again and are dropped by their IDs. If it is ahead, because the history was deleted or
    cut short by a power
    loss, it is ignored, and everything that other nodes have cached is requested.

    Args:
        path: The checkpoint file.
        source_id: The stream's Source-Id.
        last: Number of the stream's last event.
        max_chains: Maximum number of positions to store.
        clock: Source of the Unix time.

    Attributes:
        is_new: The stream has not yet learned which chains existed before it. It has missed nothing of an
            unknown chain.
        is_trusted: False if the file was damaged or ahead of the stream.
        last_connected_at: When the node last had neighbors, or None if that is unknown.

    Raises:
        StoreError: The file cannot be read.
    """

    def __init__(
        self, path: Path, source_id: str, last: int, max_chains: int, clock: Callable[[], float] = time.time
    ) -> None:
        self._path = path
        self._source_id = source_id.encode("utf-8", "surrogatepass")
        self._max_chains = max_chains
        self.clock = clock
        self._places: dict[bytes, tuple[int, float]] = {}  # least recently active first
        self._last_event_number = last
        self._is_dirty = self._is_frozen = self._last_write_failed = False
        self._written_at = clock()
        self.there: float | None = None
        self.is_new, self.believed = False, True
        try:
            data = path.read_bytes()
        except FileNotFoundError:
            self.is_new = True
        except OSError as error:
            raise StoreError(f"cannot read the stream's checkpoints: {error.strerror} ({path})") from error
        else:
            self.believed = self._load(data, last)
            if not self.believed:
                _log.warning("%s is damaged or ahead of its stream; requesting all events again", path)

    def __len__(self) -> int:
        return len(self._places)

    def after(self, chain: bytes) -> int | None:
        """Return the sequence number after which a chain resumes, or None if the neighbors' claims decide.

        An unknown chain is needed from its beginning, because it started during the downtime, unless the
        stream itself is new.
        """
        position = self._places.get(chain)
        if position is None:
            return None if self.is_new else 0
        return None if position[0] == _LOCAL_CHAIN_POSITION else position[0] - 1

    def unknown(self, known_chains: Container[bytes], idle_s: float) -> list[bytes]:
        """Return the remote chains that were active in the last `idle_s` seconds but are not in `known_chains`."""
        since = self.clock() - idle_s
        return [
            chain
            for chain, (next_number, active_at) in self._places.items()
            if next_number != _LOCAL_CHAIN_POSITION and active_at > since and chain not in known_chains
        ]

    def gave(self, chain: bytes, next_number: int) -> None:
        """Record that all of a chain's events before `next_number` are stored."""
        if self._is_frozen:
            return
        self._places.pop(chain, None)
        self._places[chain] = next_number, self.clock()
        if len(self._places) > self._max_chains:
            del self._places[next(iter(self._places))]
        self._is_dirty = True

    def own(self, chain: bytes) -> None:
        """Record that this node publishes the chain, so that none of its events are ever requested."""
        self.gave(chain, _LOCAL_CHAIN_POSITION)

    def took(self, number: int) -> None:
        """Record the number of the stream's newest stored event."""
        self._last_event_number = number

    def freeze(self) -> None:
        """Stop updating the positions, because the stream may no longer store what it receives."""
        self._is_frozen = True

    def begun(self) -> None:
        """Record that catching up is complete. From now on, an unknown chain is one that has just started."""
        self.believed = True
        if self.is_new:
            self.is_new = False
            self._is_dirty = True

    def pass_time(self, *, is_there: bool) -> None:
        """Write the file if positions have changed or its connection time is stale, at most once a second."""
        if self._is_frozen:
            return
        now = self.clock()
        if is_there:
            self.there = now
        elapsed_s = abs(now - self._written_at)  # The clock may have been set back.
        if elapsed_s >= _MIN_WRITE_INTERVAL_S and (
            self._is_dirty or (is_there and elapsed_s >= _IDLE_WRITE_INTERVAL_S)
        ):
            self.write()

    def write(self) -> None:
        """Write the checkpoint file. A failure is logged, and the next write tries again."""
        self._written_at = self.clock()
        connected_at = self.there if self.there is not None else 0.0
        magic = _NEW_STREAM_MAGIC if self.is_new else _MAGIC
        parts = [_HEADER_FORMAT.pack(magic, self._last_event_number, connected_at, len(self._places))]
        parts += [_POSITION_FORMAT.pack(chain, *position) for chain, position in self._places.items()]
        data = b"".join(parts)
        try:
            write_atomically(self._path, data + _CHECKSUM_FORMAT.pack(self._sum(data)), sync=False)
        except OSError as error:
            if not self._last_write_failed:
                _log.warning("cannot write the stream's checkpoints: %s (%s)", error.strerror, self._path)
            self._last_write_failed = True
        else:
            self._is_dirty = self._last_write_failed = False

    def _load(self, data: bytes, last: int) -> bool:
        """Load the file's content, and return whether it is intact and not ahead of the stream."""
        body, checksum = data[: -_CHECKSUM_FORMAT.size], data[-_CHECKSUM_FORMAT.size :]
        if len(body) < _HEADER_FORMAT.size or checksum != _CHECKSUM_FORMAT.pack(self._sum(body)):
            return False
        magic, number, connected_at, chain_count = _HEADER_FORMAT.unpack_from(body)
        if (
            magic not in {_MAGIC, _NEW_STREAM_MAGIC}
            or len(body) != _HEADER_FORMAT.size + chain_count * _POSITION_FORMAT.size
        ):
            return False
        self.there = connected_at or None
        if number > last:
            return False
        self.is_new = magic == _NEW_STREAM_MAGIC
        for chain, next_number, active_at in _POSITION_FORMAT.iter_unpack(body[_HEADER_FORMAT.size :]):
            self._places[chain] = next_number, active_at
        return True

    def _sum(self, data: bytes) -> int:
        return zlib.crc32(self._source_id, zlib.crc32(data))


class MissedRange(NamedTuple):
    """Events of a chain that neighbors claim to exist, and that this node has not received."""

    chain: bytes
    first: int
    last: int


@dataclass(slots=True)
class _ClaimedHeads:
    """The highest and the lowest number that neighbors have claimed as a chain's newest event."""

    newest: int
    least: int


class Returning:
    """Finds the events that a persistent stream missed, from the neighbors' first claims after each reconnection.

    `get_newest_received` returns the number of a chain's newest event at this node. Other nodes remember a
    chain for `idle_s`
    seconds after its last event.
    """

    def __init__(
        self, checkpoints: Checkpoints, idle_s: float, get_newest_received: Callable[[bytes], int]
    ) -> None:
        self._places = checkpoints
        self._min_chain_memory_s = idle_s - _CHAIN_EXPIRY_MARGIN_S
        self._here = get_newest_received
        self._claimed_heads: dict[bytes, _ClaimedHeads] = {}
        self._since = checkpoints.there
        self._reconnected_at: float | None = None
        self._over = False

    def heads(self, chain: bytes, newest: int) -> None:
        """Record a neighbor's claim about the newest event of a chain."""
        if self._over:
            return
        claimed = self._claimed_heads.get(chain)
        if claimed is None:
            claimed = self._claimed_heads[chain] = _ClaimedHeads(newest, newest)
        claimed.newest, claimed.least = max(claimed.newest, newest), min(claimed.least, newest)

    def step(
        self, now: float, max_gap_wait_s: float, known_chains: Container[bytes], *, is_there: bool
    ) -> tuple[list[MissedRange], list[GapMarker]]:
        """Return the ranges to request from their publishing nodes, and markers for what is finally lost.

        This is called periodically. `max_gap_wait_s` is how long missing events are requested, and
        `known_chains` are the chains
        that this node has a certificate for.
        """
        self._places.pass_time(is_there=is_there)
        if self._over and not is_there:
            self._claimed_heads, self._since = {}, self._places.there
            self._reconnected_at, self._over = None, False
        if self._over or (self._reconnected_at is None and not is_there):
            return [], []
        if self._reconnected_at is None:
            self._reconnected_at = now
        elapsed_s = now - self._reconnected_at
        if elapsed_s < SETTLE_S:
            return [], []
        missed_ranges = [missed_range for missed_range in self._lost() if missed_range.chain in known_chains]
        if elapsed_s < SETTLE_S + max_gap_wait_s:
            shuffle(missed_ranges)  # Only a few publishing nodes are asked at a time.
            return missed_ranges, []
        markers = self._build_markers(missed_ranges, known_chains)
        self._finish()
        return [], markers

    def _lost(self) -> Iterator[MissedRange]:
        """Yield the claimed events that have neither arrived nor been recognized as a gap."""
        for chain, claimed in self._claimed_heads.items():
            next_number = self._following(chain)
            if next_number is not None and next_number <= claimed.newest:
                yield MissedRange(chain, next_number, claimed.newest)

    def _build_markers(
        self, missed_ranges: list[MissedRange], known_chains: Container[bytes]
    ) -> list[GapMarker]:
        markers = [
            GapMarker(*missed_range, certain=False) for missed_range in missed_ranges[:_MAX_CHAIN_MARKERS]
        ]
        if len(missed_ranges) > _MAX_CHAIN_MARKERS or self._may_have_been_forgotten(known_chains):
            since = max(1, int(self._since or 1))
            until = max(since, int(self._places.clock()))
            markers.append(GapMarker(b"", since, until, certain=False))
        return markers

    def _may_have_been_forgotten(self, known_chains: Container[bytes]) -> bool:
        """Return whether the stream may have missed chains that no node remembers any more."""
        if self._places.is_new:
            return False
        if not self._places.believed:
            return True
        if self._since is None:  # The node has never had neighbors.
            return False
        away_s = self._places.clock() - self._since
        return away_s >= self._min_chain_memory_s or bool(
            self._places.unknown(known_chains, self._min_chain_memory_s)
        )

    def _finish(self) -> None:
        """End the catch-up. A new stream takes its initial position in each chain from the neighbors' claims."""
        if self._places.is_new:
            for chain, claimed in self._claimed_heads.items():
                if self._places.after(chain) is None:
                    self._places.gave(chain, claimed.least + 1)
        self._places.begun()
        self._claimed_heads.clear()
        self._over = True

    def _following(self, chain: bytes) -> int | None:
        after = self._places.after(chain)
        return None if after is None else max(after, self._here(chain)) + 1
