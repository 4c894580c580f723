"""The folder of a quarantine, with or without Spark. An import replaces an earlier quarantine, and no other file.

Any Spark job can write files with the names that a quarantine has, so the first row of each file must match too.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Any, Final
from uuid import uuid4

from triplewire.clients.historic.errors import HistoryError
from triplewire.clients.historic.part_files import display_path

# The raw text is only for people to read, so a longer text is truncated.
MAX_REJECTED_ROW_TEXT_CHARS: Final = 10_000
_MAX_EXAMPLE_ROW_CHARS: Final = 60
_FILE_HEAD_BYTES: Final = 64 << 10
_FILE_NAME_REGEX: Final = re.compile(r"part-[0-9]+-.+\.json")
_ROW_START_REGEX: Final = re.compile(rb'\{"file":".*",(?:"line":[0-9]+,)?"source":".*","reasons":\[')
_HADOOP_BOOKKEEPING_NAMES: Final = ("_SUCCESS", "_temporary")


def select_quarantine_files(folder: str, names: Iterable[str], read_head: Callable[[str], bytes]) -> list[str]:
    """Return the files of an earlier quarantine among the `names` in a folder. Hidden files are ignored.

    Raises:
        HistoryError: The folder has any other file.
    """
    files = [name for name in names if not name.startswith(".") and name not in _HADOOP_BOOKKEEPING_NAMES]
    for name in files:
        if not _FILE_NAME_REGEX.fullmatch(name) or not _ROW_START_REGEX.match(read_head(name)):
            raise HistoryError(
                f"{folder} can't take the rejected rows, because {name} is not from an earlier import: "
                "give --quarantine a new or empty folder"
            )
    return files


def check_local_quarantine(folder: Path) -> list[str]:
    """Check that a local folder is missing, empty or an earlier quarantine, and return the names of that one's files.

    Raises:
        HistoryError: The folder has any other file.
        OSError: The path is not a readable folder.
    """

    def read_head(name: str) -> bytes:
        with (folder / name).open("rb") as file:
            return file.read(_FILE_HEAD_BYTES)

    names = sorted(path.name for path in folder.iterdir()) if folder.exists() else []
    return select_quarantine_files(str(folder), names, read_head)


def write_local_quarantine(folder: Path, rows: Iterable[Mapping[str, Any]]) -> None:
    """Replace the quarantine in a local folder with `rows`, as Spark writes them. Raises like `check_local_quarantine`.

    Each row has the keys `file`, `line`, `source`, `reasons`, `why` and `raw`.
    """
    for name in check_local_quarantine(folder):
        (folder / name).unlink()
        (folder / f".{name}.crc").unlink(missing_ok=True)
    lines = []
    for row in sorted(rows, key=lambda row: (row["file"], row["line"] or 0)):
        fields = {key: row[key] for key in ("file", "line", "source", "reasons", "why") if row[key] is not None}
        fields["raw"] = row["raw"][:MAX_REJECTED_ROW_TEXT_CHARS]
        lines.append(json.dumps(fields, ensure_ascii=False, separators=(",", ":")) + "\n")
    if lines:
        folder.mkdir(parents=True, exist_ok=True)
        (folder / f"part-00000-{uuid4()}-c000.json").write_bytes("".join(lines).encode(errors="replace"))


def describe_example_per_reason(rows: Iterable[Mapping[str, Any]]) -> dict[str, str]:
    """Return the first of a quarantine's rows for each rejection reason, as `file:line: problem`."""
    examples: dict[str, str] = {}
    for row in rows:
        problem = "; ".join(row["why"]) or repr(row["raw"][:_MAX_EXAMPLE_ROW_CHARS])
        for reason in row["reasons"]:
            examples.setdefault(reason, f"{display_path(row['file'])}:{row.get('line', '?')}: {problem}")
    return examples
