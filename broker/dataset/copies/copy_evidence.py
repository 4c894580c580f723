"""The watermark and the checkpoint of a copy on disk, and the errors that cast doubt on it (see copy_files.py)."""

from __future__ import annotations

import contextlib
import struct
import zlib
from collections.abc import Iterator
from typing import NamedTuple

from triplewire.broker.errors import StoreError
from triplewire.broker.runtime.disk_space import is_out_of_space

# The fields of `CopyWatermark`. A CRC-32 follows. It fits into one sector, so a write is atomic.
_WATERMARK_STRUCT = struct.Struct("<16sq64sq64s")
_SHORT_WATERMARK_STRUCT = struct.Struct("<16sq64s")  # as version 1.2.0 wrote it
NO_SEQUENCE = -1


class UnprovenCopy(Exception):
    """Error raised when the files may not be an earlier state of the journal. The message says why."""


class CopyWatermark(NamedTuple):
    """The last record that the store may have, and the last confirmed one, each with its witness."""

    revision: str
    sequence: int = NO_SEQUENCE
    witness: str = ""
    confirmed_sequence: int = NO_SEQUENCE
    confirmed_witness: str = ""

    @property
    def knows_confirmed_record(self) -> bool:
        """Whether the watermark says which of its records were confirmed."""
        return self.confirmed_sequence != NO_SEQUENCE

    @property
    def last_possibly_confirmed(self) -> tuple[str, int]:
        """The witness and the number of the last record that may have been confirmed."""
        if self.knows_confirmed_record:
            return self.confirmed_witness, self.confirmed_sequence
        return self.witness, self.sequence

    def encode(self) -> bytes:
        """Encode the watermark with a checksum."""
        revision, sequence, witness, confirmed_sequence, confirmed_witness = self
        body = _WATERMARK_STRUCT.pack(
            revision.encode(), sequence, witness.encode(), confirmed_sequence, confirmed_witness.encode()
        )
        return body + zlib.crc32(body).to_bytes(4, "little")

    @classmethod
    def decode(cls, data: bytes) -> CopyWatermark:
        """Decode a watermark. Raise `ValueError` if it is damaged."""
        body, checksum = data[:-4], int.from_bytes(data[-4:], "little")
        if len(body) not in (_WATERMARK_STRUCT.size, _SHORT_WATERMARK_STRUCT.size) or zlib.crc32(body) != checksum:
            raise ValueError("the mark has a wrong checksum")
        if len(body) == _SHORT_WATERMARK_STRUCT.size:  # It does not say whether its record was confirmed.
            body = _WATERMARK_STRUCT.pack(*_SHORT_WATERMARK_STRUCT.unpack(body), NO_SEQUENCE, b"")
        revision, sequence, witness, confirmed_sequence, confirmed_witness = _WATERMARK_STRUCT.unpack(body)
        return cls(
            revision.decode(),
            sequence,
            witness.rstrip(b"\0").decode(),
            confirmed_sequence,
            confirmed_witness.rstrip(b"\0").decode(),
        )


class CopyCheckpoint(NamedTuple):
    """A state that the store has durably reached.

    Attributes:
        revision: The revision at the time at which `sequence` was read.
        sequence: The store has all records up to this one.
        counted_sequence: The record after which the quads were counted, which may be a later one.
        quad_count: The number of quads after that record.
        details: What replication needs to continue after `sequence`, in its own format.
    """

    revision: str
    sequence: int
    counted_sequence: int
    quad_count: int
    details: bytes


class CopyEvidence(NamedTuple):
    """The checkpoint and the watermark of an earlier run. A field is None if its file is missing or damaged."""

    checkpoint: CopyCheckpoint | None = None
    watermark: CopyWatermark | None = None


@contextlib.contextmanager
def blame_files() -> Iterator[None]:
    """Raise `UnprovenCopy` for an error of the disk or of Oxigraph. A full disk raises `StoreError` instead.

    A rebuild takes long, and would cure neither a full disk nor a programming error.
    """
    try:
        yield
    except (RecursionError, NotImplementedError):  # Oxigraph raises their base class for damaged files.
        raise
    except (StoreError, OSError, RuntimeError) as error:
        if is_out_of_space(error):
            raise StoreError(f"the copy of the dataset can't be opened: {error}") from error
        raise UnprovenCopy(f"the files are damaged: {error}") from error


@contextlib.contextmanager
def blame_content() -> Iterator[None]:
    """Do the same as `blame_files`, and also for malformed content. The block must do nothing but read and decode."""
    with blame_files():
        try:
            yield
        except (EOFError, zlib.error, ValueError, KeyError, TypeError) as error:
            raise UnprovenCopy(f"the files are damaged: {error}") from error
