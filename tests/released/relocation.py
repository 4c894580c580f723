"""Edits that replace ports, paths and dates in an unpacked folder, so that tests run anywhere and on any day.

They know the released formats, and use none of today's code: a changed format must fail a test.
"""

from __future__ import annotations

import hashlib
import json
import re
import sqlite3
import time
from contextlib import closing
from pathlib import Path

from support.running import free_port

_LOCAL_ORIGIN = r"https?://(127\.0\.0\.1|localhost):\d+"


def replace_in_file(path: str | Path, pattern: str, replacement: str) -> None:
    """Replace all matches of a regular expression, and assert that there is one."""
    text, count = re.subn(pattern, replacement, Path(path).read_text(encoding="utf-8"))
    assert count, f"{path} has no match of {pattern}"
    Path(path).write_text(text, encoding="utf-8")


def redirect_file(path: str | Path, origin: str) -> None:
    """Point the local URLs in a text file at `origin`."""
    replace_in_file(path, _LOCAL_ORIGIN, origin)


def redirect_outbox(path: str, origin: str) -> None:
    """Address the updates in a client's outbox to `origin`."""
    with closing(sqlite3.connect(path)) as database, database:
        database.execute("UPDATE updates SET url = ?", [f"{origin}/update"])


def redirect_interrupted_load(origin: str) -> None:
    """Make `origin` the destination of the load from `parts`. The progress file is named after its destination."""
    (path,) = Path("parts").glob(".loading-*.json")
    redirect_file(path, origin)
    destination = json.loads(path.read_bytes())["destination"]
    path.rename(f"parts/.loading-{hashlib.sha256(destination.encode()).hexdigest()[:16]}.json")
    for record in Path().glob(".local/state/triplewire/imports/*/record.json"):
        redirect_file(record, origin)


def choose_secure_ports() -> str:
    """Write free ports into `broker.toml`, and return the broker's HTTPS origin."""
    port = free_port()
    replace_in_file("broker.toml", r"(?m)^((\w+_)?port) = \d+", r"\1 = 0")
    replace_in_file("broker.toml", "https_port = 0", f"https_port = {port}")
    return f"https://localhost:{port}"


def choose_sepa_ports() -> str:
    """Write free ports into SEPA's settings and profile, and return the broker's HTTP origin."""
    old_ports = json.loads(Path("engine.jpar").read_bytes())["parameters"]["gates"]["ports"]
    free_ports: set[int] = set()
    while len(free_ports) < 2:
        free_ports |= {free_port()} - set(old_ports.values())
    http_port, websocket_port = free_ports
    for path in ("engine.jpar", "rooms.jsap"):
        replace_in_file(path, rf"\b{old_ports['http']}\b", str(http_port))
        replace_in_file(path, rf"\b{old_ports['ws']}\b", str(websocket_port))
    return f"http://127.0.0.1:{http_port}"


def renew_history_edits(path: str) -> None:
    """Date the past edits in a history's file to now, because an edit can be undone only for a week."""
    with closing(sqlite3.connect(path)) as database, database:
        database.execute("UPDATE edits SET time_ms = MAX(time_ms, ?)", [time.time_ns() // 1_000_000])


def move_inputs(parent: Path) -> None:
    """Make the inputs' notes of origin, which have absolute paths, say that the data directory is in `parent`."""
    for path in Path().glob("*/inputs/*.origin"):
        note = path.read_bytes()
        # A backup's manifest has the size of each file.
        path.write_bytes(note.replace(bytes(Path.cwd()), bytes(parent)).ljust(len(note)))


def move_import_log(parent: Path) -> None:
    """Make the records of imports, which have absolute paths, say that their files are in `parent`."""
    for record in Path().glob(".local/state/triplewire/imports/*/record.json"):
        replace_in_file(record, re.escape(str(Path.cwd())), str(parent))


def move_archive(parent: Path) -> None:
    """Make Spark's lists of files, which have absolute paths, say that the folder `archive` is in `parent`."""
    for path in Path().glob("archive/live/*/changes/_spark_metadata/[0-9]*"):
        replace_in_file(path, r'file://[^"]*/archive/live/', f"{parent.as_uri()}/archive/live/")
        path.with_name(f".{path.name}.crc").unlink(missing_ok=True)
