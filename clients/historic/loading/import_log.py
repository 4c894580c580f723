"""The log of the imports that this user has made on this machine, from which an import can be undone.

The broker does not know which file a reading came from. So each import leaves a folder in the user's state directory:

- `record.json` has the fields of `ImportRecord`. It is written last.
- `parts/` has a copy of the import's part files.
- `dataset.txt` has the IDs of the datasets that the import has reached, one on each line. It is new in 1.1.0.
- `present.nq.gz` has the quads of those parts that the dataset had before. If that is unknown, the file is missing.
- `previous.jsonl.gz` has a line for each result that the import has replaced: a JSON list of the run's time in
  nanoseconds, and the result as N-Quads.
- `edits.txt` has the IDs of the backfills, if the parts are the points of a history.
- `spans.jsonl` has the `Span` of each of those backfills. Version 0.9.0 did not write it.
- `undone.txt` has those of the IDs that have been undone, and `undo-url.txt` the broker at which an undo has started.
- `requests.txt` has a line `sent` before each request for a backfill, and a line `answered` after its response.
- `manifests.txt` has the hash of the manifest of each run, because a further run may have divided its parts otherwise.
- `replay/` has the points that an unfinished undo must send again (`history_replay.py`).

To undo an import safely, the log must have all later ones. It therefore deletes the oldest records first.
"""

from __future__ import annotations

import gzip
import hashlib
import json
import os
import shutil
import time
import zlib
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Final

from triplewire.broker.runtime.files import write_atomically
from triplewire.clients.historic.part_files import MANIFEST_FILE, NQuadsPartFiles, is_local_path, to_local_path
from triplewire.clients.historic.parts.output import hash_mapping_without_paths
from triplewire.clients.historic.plan import MappingPlan
from triplewire.clients.historic.sources.local_files import list_local_files

from .backfill import Span
from .resume import ensure_state_folder, forget_progress, short_hash
from .stored_readings import ImportedQuads, read_readings

MAX_RECORDS: Final = 1000
MAX_BYTES: Final = 1 << 30
_RECORD_FILE: Final = "record.json"
_PRESENT_FILE: Final = "present.nq.gz"
_PREVIOUS_FILE: Final = "previous.jsonl.gz"
_DATASET_FILE: Final = "dataset.txt"
_EDITS_FILE: Final = "edits.txt"
_SPANS_FILE: Final = "spans.jsonl"
_UNDONE_FILE: Final = "undone.txt"
_UNDO_URL_FILE: Final = "undo-url.txt"
_REQUESTS_FILE: Final = "requests.txt"
_MANIFESTS_FILE: Final = "manifests.txt"
_READ_BYTES: Final = 1 << 20


@dataclass(frozen=True, slots=True)
class SourceFile:
    """A local file that an import has read, with the SHA-256 hash of its content."""

    path: str
    size: int
    digest: str

    @classmethod
    def read(cls, path: Path, size: int) -> SourceFile:
        """Hash the first `size` bytes of a file. Raises `OSError`."""
        digest = hashlib.sha256()
        with path.open("rb") as file:
            while chunk := file.read(min(_READ_BYTES, size - file.tell())):
                digest.update(chunk)
        return cls(str(path), size, digest.hexdigest())

    @property
    def name(self) -> str:
        """The name without the folder."""
        return Path(self.path).name


@dataclass(frozen=True, slots=True)
class ImportOrigin:
    """The mapping and the files from which parts were made. `files` is empty unless all sources are local files."""

    mapping_name: str = ""
    mapping_hash: str = ""
    files: tuple[SourceFile, ...] = ()

    @classmethod
    def read(cls, mapping_file: Path, plan: MappingPlan) -> ImportOrigin:
        """Hash the sources of a mapping, and the mapping without their names. Raises `OSError`."""
        paths = [
            list_local_files(source.path) if is_local_path(source.path) and not source.uses_spark_reader else []
            for source in plan.sources
        ]
        files = [SourceFile.read(path, path.stat().st_size) for each in paths for path in each] if all(paths) else []
        return cls(mapping_file.name, hash_mapping_without_paths(plan), tuple(files))

    def find_shared_file(self, earlier: ImportOrigin) -> SourceFile | None:
        """Return a file that an earlier import has read too: under any name, or before rows were appended to it."""
        return next(filter(None, self._find_successors(earlier)), None)

    def has_all_files_of(self, earlier: ImportOrigin) -> bool:
        """Return whether this import shares each of the files that an earlier import has read."""
        return all(self._find_successors(earlier))

    def _find_successors(self, earlier: ImportOrigin) -> Iterator[SourceFile | None]:
        """Yield for each file of an earlier import the file that has its content now, or None."""
        file_by_digest = {file.digest: file for file in self.files}
        file_by_path = {file.path: file for file in self.files}
        for start in earlier.files:
            file = file_by_path.get(start.path)
            has_grown = file and start.size < file.size and SourceFile.read(Path(file.path), start.size) == start
            yield file_by_digest.get(start.digest, file if has_grown else None)


@dataclass(slots=True)
class ImportRecord:
    """One import, with all its resumed and repeated runs. The field names, apart from `folder`, are JSON keys.

    Attributes:
        destination: The broker's URL, or the data directory of a stopped broker.
        content_key: A hash that is equal for imports of the same readings, whatever their destination.
        created_ns: The start of the first run.
        last_run_ns: The start or the end of the last run.
        displaced_ids: The imports into a history that must be sent again before this one counts as undone.
    """

    folder: Path
    destination: str
    history: str | None
    graph: str | None
    origin: ImportOrigin
    content_key: str
    created_ns: int
    last_run_ns: int
    displaced_ids: Sequence[str] = ()

    @property
    def id(self) -> str:
        """The name by which the user undoes the import."""
        return self.folder.name

    def open_parts(self) -> NQuadsPartFiles:
        """Open the copy of the import's parts. Raises `PartFilesError`."""
        return NQuadsPartFiles(str(self.folder / "parts"))

    def is_of_same_files(self, origin: ImportOrigin, source_paths: Sequence[str]) -> bool:
        """Return whether this import has read one of the paths or contents that a new import reads.

        If the files of either are unknown, compare the paths that the manifests have. Raises `PartFilesError`.
        """
        if not (origin.files and self.origin.files):
            return bool(source_paths) and self.open_parts().source_paths == source_paths
        paths = {os.path.realpath(file.path) for file in origin.files}
        digests = {file.digest for file in origin.files}
        return any(file.digest in digests or os.path.realpath(file.path) in paths for file in self.origin.files)

    def open_quads(self) -> ImportedQuads:
        """Open the quads of an import into the dataset. Raises `PartFilesError`."""
        return ImportedQuads(self.open_parts().read_blocks, self.graph)

    def read_readings(self) -> Iterator[list[bytes]]:
        """Yield the lines of each reading of an import into the dataset."""
        return read_readings(self.open_quads())

    def read_owned_readings(self) -> Iterator[list[bytes]]:
        """Yield those lines of each reading that the dataset lacked before the import."""
        present = set(map(hash, self.read_present_lines()))
        return ([line for line in lines if hash(line) not in present] for lines in self.read_readings())

    def read_dataset_ids(self) -> list[str]:
        """Return the IDs of the datasets that the import has reached. An ID that is unknown is an empty string."""
        return self._read_lines(_DATASET_FILE) or [""]

    def save_dataset_ids(self, *ids: str) -> None:
        """Replace the IDs of the datasets that the import has reached."""
        write_atomically(self.folder / _DATASET_FILE, "\n".join(dict.fromkeys(ids)).encode() + b"\n", private=True)

    def has_reached(self, dataset_id: str, *addresses: str) -> bool | None:
        """Return whether the import went into a dataset, or None if an ID is missing and the addresses differ."""
        own_ids = self.read_dataset_ids()
        if dataset_id and (dataset_id in own_ids or all(own_ids)):
            return dataset_id in own_ids
        return self.destination in addresses or None

    @property
    def knows_present_lines(self) -> bool:
        """Whether it is known which of the import's quads were already in the dataset."""
        return (self.folder / _PRESENT_FILE).exists()

    def read_present_lines(self) -> Iterator[bytes]:
        """Yield the import's quads that were already in the dataset, as N-Quads lines."""
        with gzip.open(self.folder / _PRESENT_FILE) as lines:
            yield from lines

    def read_present_blocks(self) -> Iterator[bytes]:
        """Yield the lines of `read_present_lines` in large blocks."""
        with gzip.open(self.folder / _PRESENT_FILE) as file:
            while block := file.read(_READ_BYTES):
                yield block + file.readline()

    def save_present_lines(self, lines: Iterable[bytes]) -> None:
        """Replace the list of quads that were already in the dataset. If `lines` raises, nothing changes."""
        replace_compressed_file(self.folder / _PRESENT_FILE, lines)

    def read_previous_results(self) -> Iterator[tuple[int, str]]:
        """Yield the time and the N-Quads of each result that the import has replaced."""
        with suppress(FileNotFoundError), gzip.open(self.folder / _PREVIOUS_FILE) as lines:
            yield from map(json.loads, lines)

    def save_previous_results(self, results: Iterable[tuple[int, str]]) -> None:
        """Replace the list of results that the import has replaced."""
        replace_compressed_file(self.folder / _PREVIOUS_FILE, (f"{json.dumps(each)}\n".encode() for each in results))

    def read_edits(self) -> set[str]:
        """Return the IDs of the import's backfills, apart from those that are recorded as undone."""
        return set(self._read_lines(_EDITS_FILE)).difference(self._read_lines(_UNDONE_FILE))

    def read_last_edit(self) -> str | None:
        """Return the ID of the import's newest backfill, or None if it has none."""
        return next(reversed(self._read_lines(_EDITS_FILE)), None)

    def read_spans(self) -> dict[str, Span]:
        """Return the known spans of the import's backfills, by ID."""
        spans: dict[str, Span] = {}
        for line in self._read_lines(_SPANS_FILE):
            with suppress(ValueError):  # A full disk can cut a line off.
                span = Span(*json.loads(line))
                spans |= dict.fromkeys(span.edits, span)
        return spans

    def add_request(self) -> None:
        """Record that a request for a backfill is about to be sent."""
        self._append_lines(_REQUESTS_FILE, ["sent"])

    def add_edits(self, edits: Mapping[str, Span]) -> None:
        """Record the IDs of the backfills with which the broker has answered a request, and their spans."""
        self._append_lines(_SPANS_FILE, map(json.dumps, edits.values()))
        self._append_lines(_EDITS_FILE, edits)
        self._append_lines(_REQUESTS_FILE, ["answered"])

    def has_unanswered_request(self) -> bool:
        """Return whether the broker may have stored a backfill whose ID is unknown."""
        events = self._read_lines(_REQUESTS_FILE)
        return events.count("sent") != events.count("answered")

    def add_undone_edit(self, edit: str) -> None:
        """Record that the broker has undone one of the import's backfills."""
        self._append_lines(_UNDONE_FILE, [edit])

    def read_undo_url(self) -> str:
        """Return the URL of the broker at which an undo of the import has started, or an empty string."""
        return "".join(self._read_lines(_UNDO_URL_FILE))

    def start_undo(self, url: str) -> None:
        """Record that an undo of the import starts at a broker, and forget the progress of all its runs."""
        for manifest in {self.open_parts().manifest_hash, *self._read_lines(_MANIFESTS_FILE)}:
            forget_progress(self.folder.parent.parent, manifest)
        write_atomically(self.folder / _UNDO_URL_FILE, url.encode(), private=True)

    def _read_lines(self, name: str) -> list[str]:
        path = self.folder / name
        return path.read_text("utf-8").splitlines() if path.exists() else []

    def _append_lines(self, name: str, lines: Iterable[str]) -> None:
        with (self.folder / name).open("a", encoding="utf-8") as file:
            file.writelines(f"{line}\n" for line in lines)

    def start_run(self, manifest: str, now_ns: int) -> None:
        """Record that a run starts with the parts whose manifest has the given hash. That resets an unfinished undo."""
        (self.folder / _UNDO_URL_FILE).unlink(missing_ok=True)
        self._append_lines(_MANIFESTS_FILE, [manifest])
        self.last_run_ns = now_ns
        self.save()

    def record_run(self) -> None:
        """Record that the import is running now."""
        self.last_run_ns = max(self.last_run_ns, time.time_ns())
        self.save()

    def save(self) -> None:
        """Write the fields to `record.json` atomically."""
        document = asdict(self)
        del document["folder"]
        write_atomically(self.folder / _RECORD_FILE, json.dumps(document).encode(), private=True)

    def remove(self) -> None:
        """Delete the import's folder from the log."""
        (self.folder / _RECORD_FILE).unlink(missing_ok=True)
        shutil.rmtree(self.folder, ignore_errors=True)


class ImportLog:
    """The folder with the records of all imports. Its methods raise `OSError`."""

    def __init__(self, environment: Mapping[str, str]) -> None:
        self._folder = ensure_state_folder(environment) / "imports"

    def list_records(self) -> list[ImportRecord]:
        """Return the readable records, oldest first."""
        records = []
        for path in self._folder.glob(f"*/{_RECORD_FILE}"):
            with suppress(FileNotFoundError, ValueError, KeyError, TypeError):
                records.append(_read_record(path))
        return sorted(records, key=lambda record: record.created_ns)

    def open_record(
        self, parts: NQuadsPartFiles, origin: ImportOrigin, destination: str, history: str | None, graph: str | None
    ) -> ImportRecord | None:
        """Return the record of an import that is about to run, and create it unless this is a further run.

        Return None if the parts are remote or too large to be kept. The records with the same target are then deleted.
        """
        records = self.list_records()
        size = _measure_parts(parts) if is_local_path(parts.directory) else MAX_BYTES + 1
        if size > MAX_BYTES:
            for earlier in records:
                if (earlier.destination, earlier.history, earlier.graph) == (destination, history, graph):
                    earlier.remove()
            return None
        # The name of a file counts, because a mapping can read it.
        content = [(file.name, file.digest) for file in origin.files] or parts.manifest_hash
        key = short_hash(repr((content, origin.mapping_hash, history, graph)))
        folder = self._locate_record(destination, key)
        record_by_folder = {record.folder: record for record in records}
        kept = record_by_folder[folder].open_parts() if folder in record_by_folder else parts
        if kept.manifest_hash != parts.manifest_hash and _compute_checksum(kept) != _compute_checksum(parts):
            # Another version has mapped the same files differently, and its record cannot undo these lines.
            key = short_hash(f"{key} {_compute_checksum(parts)}")
            folder = self._locate_record(destination, key)
        # The order of the imports must survive a clock that is set back.
        now_ns = max([time.time_ns(), *(record.last_run_ns + 1 for record in records)])
        record = record_by_folder.get(folder)
        if record is None:
            self._folder.mkdir(mode=0o700, exist_ok=True)
            _make_room(records, size)
            _copy_parts(parts, folder / "parts")
            record = ImportRecord(folder, destination, history, graph, origin, key, now_ns, now_ns)
        record.start_run(parts.manifest_hash, now_ns)
        return record

    def _locate_record(self, destination: str, key: str) -> Path:
        return self._folder / short_hash(f"{destination} {key}")[:8]


def _compute_checksum(parts: NQuadsPartFiles) -> int:
    """Return a checksum that depends neither on the order of the lines nor on their division into parts."""
    return sum(map(zlib.crc32, parts.read_lines()))


def replace_compressed_file(path: Path, lines: Iterable[bytes]) -> None:
    """Write lines to a gzip file. If `lines` raises, the file stays as it was."""
    temporary = path.with_name(f"{path.name}.{os.getpid()}")
    with gzip.open(temporary, "wb", compresslevel=1) as file:
        file.writelines(lines)
    temporary.replace(path)


def _read_record(path: Path) -> ImportRecord:
    document = json.loads(path.read_bytes())
    files = tuple(SourceFile(**file) for file in document["origin"]["files"])
    origin = ImportOrigin(**document["origin"] | {"files": files})
    return ImportRecord(**document | {"folder": path.parent, "origin": origin})


def _measure_parts(parts: NQuadsPartFiles) -> int:
    return sum((to_local_path(parts.directory) / part.name).stat().st_size for part in parts.manifest_entries)


def _make_room(records: Sequence[ImportRecord], size: int) -> None:
    """Remove the oldest records until one more of `size` bytes fits."""
    for count, record in enumerate(reversed(records), start=2):
        size += sum(path.stat().st_size for path in record.folder.rglob("*"))
        if count > MAX_RECORDS or size > MAX_BYTES:
            record.remove()


def _copy_parts(parts: NQuadsPartFiles, target: Path) -> None:
    shutil.rmtree(target.parent, ignore_errors=True)  # An interrupted copy has no record.
    for name in (MANIFEST_FILE, *(part.name for part in parts.manifest_entries)):
        (target / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(to_local_path(parts.directory) / name, target / name)
