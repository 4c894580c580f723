"""Recognition of a copied data directory whose original is in use on this machine.

A copy has the original's client IDs, so its inputs would take messages that the original then never gets. Each input
therefore writes a *note*, `NAME.origin`, beside its state file. The note has that file's path, the server and the
client ID. In a copy, the path leads to the original. A restored backup has such a note too, but its original is no
longer in use. A repair also reads the note, to keep the client ID of a damaged state file.
"""

from __future__ import annotations

import contextlib
import fcntl
import json
from pathlib import Path
from urllib.parse import urlsplit

from triplewire.broker.runtime.files import write_atomically

NOTE_SUFFIX = ".origin"


def write_origin_note(state_path: Path, url: str, client_id: str) -> None:
    """Note that the input with this state file connects to the server of `url`. A failure is ignored."""
    note = {"path": str(state_path), "server": _extract_server(url), "client_id": client_id}
    with contextlib.suppress(OSError):
        write_atomically(state_path.with_suffix(NOTE_SUFFIX), json.dumps(note).encode(), sync=False)


def read_noted_client_id(state_path: Path) -> str:
    """Return the client ID in the note beside an input's state file, or an empty string if there is no valid note."""
    try:
        return str(json.loads(state_path.with_suffix(NOTE_SUFFIX).read_bytes())["client_id"])
    except (OSError, ValueError, KeyError, TypeError):
        return ""


def find_running_original(state_path: Path, url: str) -> Path | None:
    """Return the file from which an input's state was copied, if another broker uses it for the same session."""
    try:
        note = json.loads(state_path.with_suffix(NOTE_SUFFIX).read_bytes())
        original = Path(note["path"])
        if note["server"] != _extract_server(url) or original.samefile(state_path):
            return None
        is_same_session = json.loads(original.with_suffix(NOTE_SUFFIX).read_bytes()) == note
        return original if is_same_session and _is_locked(original) else None
    except (OSError, ValueError, KeyError, TypeError):
        return None


def _extract_server(url: str) -> str:
    return urlsplit(url).netloc.rpartition("@")[2]


def _is_locked(database: Path) -> bool:
    """Return whether another process has locked an SQLite file. Opening it with SQLite could change it."""
    with database.open("rb") as file:
        try:
            fcntl.lockf(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except (BlockingIOError, PermissionError):
            return True
    return False
