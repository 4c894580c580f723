"""The output folder of a mapping run and the run's settings, which are the same with and without Spark.

The folder contains:

- `records-.../kind=quads/part-*.txt.gz`: the parts, with quads or points. Each line occurs once, and the lines are in
  byte order across all parts.
- `manifest.json`: written last, so the output is incomplete until it exists.
"""

from __future__ import annotations

import hashlib
import json
import re
from collections.abc import Callable
from dataclasses import asdict, dataclass, field, replace
from typing import Final, Protocol
from uuid import uuid4

from triplewire.clients.historic.errors import HistoryError
from triplewire.clients.historic.part_files import MANIFEST_FILE, NQUADS_FORMAT, PartFileManifestEntry
from triplewire.clients.historic.plan import MappingPlan, MappingSource
from triplewire.clients.historic.plan_text import serialize_plan

from .report import MappingReport, RejectedRowLimit

SUPPORTED_COMPRESSIONS: Final = ("gzip", "none")
DEFAULT_PART_FILE_BYTES: Final = 64 << 20
PARTS_OUTPUT_KIND: Final = "quads"
_RUN_FOLDER_REGEX: Final = re.compile("records-[0-9a-f]{12}")
# Spark writes `_temporary`, `_SUCCESS` and checksums that start with a dot.
_RUN_FOLDER_ENTRY_PREFIXES: Final = ("kind=", "_", ".")


class OutputFolder(Protocol):
    """A folder on this machine or on a Hadoop file system."""

    path: str

    def exists(self, name: str) -> bool:
        """Return whether the folder has a file or directory with this name."""

    def list_names(self, folder: str = ".") -> list[str]:
        """Return the names in this folder or a subfolder. A missing folder has none, and a file has its own."""

    def read(self, name: str) -> str:
        """Return the text of a file."""

    def write(self, name: str, data: bytes) -> None:
        """Create or replace a file atomically."""

    def remove(self, name: str) -> None:
        """Remove a file, or a directory with its content."""


@dataclass(frozen=True, slots=True)
class PartsManifest:
    """The list of N-Quads files (parts) that a mapping wrote, with the mapping's hash and the source paths.

    The field names are JSON keys. `rejected` counts those of the sources' `rows` that the parts lack.
    """

    parts: tuple[PartFileManifestEntry, ...]
    mapping: str = ""
    sources: tuple[str, ...] = ()
    format: str = NQUADS_FORMAT
    version: int = 1
    mapping_without_paths: str = ""
    rows: int = 0
    rejected: int = 0

    @classmethod
    def for_mapping(
        cls, parts: tuple[PartFileManifestEntry, ...], plan: MappingPlan, part_format: str, report: MappingReport
    ) -> PartsManifest:
        """Create the manifest of the parts that `plan` produced in the run of `report`."""
        paths = tuple(source.path for source in plan.sources)
        return cls(
            parts,
            hash_mapping_plan(plan),
            paths,
            part_format,
            mapping_without_paths=hash_mapping_without_paths(plan),
            rows=report.rows,
            rejected=report.rejected,
        )

    @property
    def total_lines(self) -> int:
        """The number of lines in all N-Quads files together."""
        return sum(part.lines for part in self.parts)

    def to_json(self) -> bytes:
        """Serialize the manifest as JSON."""
        return json.dumps(asdict(self), ensure_ascii=False, indent=1).encode()

    def write(self, folder: OutputFolder) -> None:
        """Write the manifest, which marks the output as complete."""
        folder.write(MANIFEST_FILE, self.to_json())


@dataclass(frozen=True, slots=True)
class PartFileSettings:
    """Settings for writing a mapping's output as N-Quads files (parts).

    `target_file_bytes` is the approximate uncompressed size of one file.
    """

    compression: str = "gzip"
    target_file_bytes: int = DEFAULT_PART_FILE_BYTES
    overwrite: bool = False

    def __post_init__(self) -> None:
        if self.compression not in SUPPORTED_COMPRESSIONS:
            raise HistoryError(
                f"the compression {self.compression!r} is not one of {', '.join(SUPPORTED_COMPRESSIONS)}"
            )


@dataclass(frozen=True, slots=True)
class MappingRunSettings:
    """Settings for converting source files to N-Quads: how to write the files, and what to do with rejected rows.

    Attributes:
        rejected_rows_folder: Folder for rejected rows. The default is `OUT/quarantine`.
        rejected_row_limit: Limit on rejected rows, above which the run fails.
        part_file_settings: Settings for writing the parts.
        review_report: Called before the manifest is written. If it raises an error, the parts cannot be loaded.
    """

    rejected_rows_folder: str | None = None
    rejected_row_limit: RejectedRowLimit = field(default_factory=RejectedRowLimit)
    part_file_settings: PartFileSettings = field(default_factory=PartFileSettings)
    review_report: Callable[[MappingReport], None] = lambda _: None

    def locate_quarantine(self, out: str) -> str:
        """Return the folder for the rejected rows of a run that writes its parts to `out`."""
        return self.rejected_rows_folder or f"{out.rstrip('/')}/quarantine"


def hash_mapping_plan(mapping: MappingPlan | MappingSource) -> str:
    """Return a SHA-256 hash that identifies a parsed mapping, or one of its sources."""
    return hashlib.sha256(serialize_plan(mapping).encode()).hexdigest()


def hash_mapping_without_paths(plan: MappingPlan) -> str:
    """Return a hash that identifies a mapping, whichever files it is applied to."""
    sources = tuple(replace(source, name="", path="") for source in plan.sources)
    rules = tuple(replace(rule, source_name="") for rule in plan.rules)
    return hash_mapping_plan(replace(plan, sources=sources, rules=rules))


def prepare_output_folder(folder: OutputFolder, *, overwrite: bool) -> str:
    """Remove the output of earlier runs and nothing else, and return the name of a subfolder for a new run.

    Raises:
        HistoryError: The folder has parts and `overwrite` is not set, or it has another program's manifest.
    """
    if folder.exists(MANIFEST_FILE):
        if not _is_manifest_of_parts(folder.read(MANIFEST_FILE)):
            raise HistoryError(f"{folder.path} has a {MANIFEST_FILE} that no import wrote: name another directory")
        if not overwrite:
            raise HistoryError(
                f"{folder.path} has parts already: name another directory, or use --restart to overwrite them"
            )
        folder.remove(MANIFEST_FILE)
    for name in filter(_RUN_FOLDER_REGEX.fullmatch, folder.list_names()):
        if all(entry.startswith(_RUN_FOLDER_ENTRY_PREFIXES) for entry in folder.list_names(name)):
            folder.remove(name)
    # The name is unique, because tasks of an interrupted run may still be writing.
    return f"records-{uuid4().hex[:12]}"


def _is_manifest_of_parts(text: str) -> bool:
    try:
        document = json.loads(text)
    except (ValueError, RecursionError):
        return False
    return isinstance(document, dict) and document.keys() >= {"parts", "mapping", "sources"}
