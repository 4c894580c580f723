"""Making feeds apply their present documents again, after a restore has undone their updates.

A feed applies each document once, and its state does not go back with the dataset. A feed whose updates all precede the
restored state is left as it is: the dataset still has its document, and an update that appends must not run twice.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import closing
from pathlib import Path

from triplewire.broker.errors import StoreError
from triplewire.broker.journal.reader import JournalReader
from triplewire.broker.journal.receipts import decode_receipt_from_record
from triplewire.broker.journal.record import read_receipt_and_client
from triplewire.gates.connectors.state.input_state import InputConnectorStateFile

from .side_files import FileKind, SideFile


def reset_undone_feeds(files: Iterable[SideFile], directory: Path, sequence: int) -> tuple[list[str], list[str]]:
    """Reset each feed among `files` that has a record after `sequence` in the journal of `directory`.

    Returns:
        The names of those feeds, and a note for each input whose file is in use or unreadable.

    Raises:
        StoreError, JournalDamaged: The journal cannot be read, or a feed's file cannot be written.
    """
    paths_by_key: dict[str, Path] = {}
    failures = []
    for file in files:
        if file.kind is FileKind.INPUT:
            try:
                with closing(InputConnectorStateFile(file.path)) as state:
                    paths_by_key.update(dict.fromkeys(state.list_feed_keys(), file.path))
            except StoreError as error:
                failures.append(f"the feed {file.path.stem} will not apply its document again: {error}")
    paths = sorted(_select_undone_feeds(paths_by_key, directory, sequence)) if paths_by_key else []
    for path in paths:
        with closing(InputConnectorStateFile(path)) as state:
            state.forget_last_document()
    return [path.stem for path in paths], failures


def _select_undone_feeds(paths_by_key: dict[str, Path], directory: Path, sequence: int) -> set[Path]:
    paths = set()
    with JournalReader(directory, sequence) as reader:
        for frame in reader.iter_record_frames():
            receipt = decode_receipt_from_record(read_receipt_and_client(frame), frame.sequence_number, frame.time_ms)
            if receipt is not None and receipt.key in paths_by_key:
                paths.add(paths_by_key[receipt.key])
    return paths
