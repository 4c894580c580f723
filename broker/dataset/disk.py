"""The files of the disk engine: opened, brought up to where the journal is, and how far they surely are (`store.json`).

Oxigraph's files are behind the journal by what was not flushed, never by a part of a change.  Records say exactly what
came and went, so replaying some that are there already does no harm.  One thing does: a machine that loses power may
lose the end of the journal and keep what the store had of it.  So the position also says which boot of the machine it
is of, and whether the process ended well.
"""

from __future__ import annotations

import json
import shutil
from collections.abc import Iterable
from dataclasses import asdict, dataclass
from pathlib import Path

import pyoxigraph

from triplewire.broker.errors import StoreError
from triplewire.broker.journal.record import Record
from triplewire.broker.runtime.files import write_atomically

from .delta_writer import write_delta

_NAME = "store.json"
_BOOT = Path("/proc/sys/kernel/random/boot_id")


def open_store(path: Path) -> pyoxigraph.Store:
    """The store in a folder, which is made where there is none.

    Raises:
        StoreError: it can't be opened.
    """
    try:
        path.mkdir(parents=True, exist_ok=True)
        return pyoxigraph.Store(str(path))
    except OSError as error:
        raise failure(f"the store in {path} can't be opened", error) from error


def check_room(path: Path) -> None:
    """Whether there is room for opening it: RocksDB writes its logs once more then.

    Raises:
        StoreError: there is none.
    """
    needed = sum(log.stat().st_size for log in path.glob("*.log"))
    if shutil.disk_usage(path).free < needed:
        raise StoreError(f"No space left on device: opening the store in {path} takes {needed} bytes")


def open_for_reading(path: Path) -> pyoxigraph.Store | None:
    """The same as it lies there, which takes no room; None where it can't be read."""
    try:
        return pyoxigraph.Store.read_only(str(path))
    except OSError:
        return None


def catch_up(store: pyoxigraph.Store, records: Iterable[Record]) -> None:
    """Carry out these records, some of which it may have already: what is there meanwhile may be an old state.

    Raises:
        StoreError: it can't be written.
    """
    for record in records:
        write_delta(store, record.delta())


def failure(what: str, error: OSError) -> StoreError:
    """What failed, and RocksDB's words for it in one short line."""
    return StoreError(f"{what}: {' '.join(str(error).split())[:300]}")


@dataclass(frozen=True, slots=True)
class Position:
    """The store holds every record up to `sequence`."""

    sequence: int
    boot: str
    ended_well: bool

    @property
    def is_trusted(self) -> bool:
        """Whether the store can't hold anything that the journal has lost."""
        return self.ended_well or (self.boot != "" and self.boot == this_boot())


def this_boot() -> str:
    """A name for the time since the machine started; empty where it can't be known."""
    try:
        return _BOOT.read_text(encoding="ascii").strip()
    except OSError:
        return ""


def read_position(directory: Path) -> Position | None:
    """What was written last, None where nothing was, or nothing that can be read."""
    try:
        return Position(**json.loads((directory / _NAME).read_bytes()))
    except (OSError, ValueError, TypeError):
        return None


def write_position(directory: Path, sequence: int, *, ended_well: bool = False) -> None:
    """Say how far the store is; whole or not there, and safe from a loss of power on return.

    Raises:
        OSError: it can't be written.
    """
    position = Position(sequence, this_boot(), ended_well)
    write_atomically(directory / _NAME, json.dumps(asdict(position)).encode())


def remove_position(directory: Path) -> None:
    """Nothing is known of the store."""
    (directory / _NAME).unlink(missing_ok=True)
