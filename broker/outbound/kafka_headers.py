"""Reading Kafka records whose header names are not UTF-8.

Kafka stores such a name, but aiokafka raises an error for it, so that no consumer could ever read past the record. Its
compiled parser cannot be changed. So a batch on which that fails is read again by its parser in Python, which gets a
buffer that replaces the invalid bytes.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from aiokafka.errors import CorruptRecordException
from aiokafka.record.default_records import _DefaultRecordBatchPy
from aiokafka.record.memory_records import MemoryRecords

_LENGTH_FIELD = slice(8, 12)  # of a batch; it counts the bytes that follow


class LenientRecords:
    """A replacement for aiokafka's `MemoryRecords`, which has the batches of one fetch."""

    def __init__(self, data: bytes) -> None:
        self._records = MemoryRecords(data)
        self._unread_data = memoryview(data)
        self.has_next = self._records.has_next
        self.size_in_bytes = self._records.size_in_bytes

    def next_batch(self) -> Any:
        """Return the next batch, or None after the last one."""
        batch = self._records.next_batch()
        size = _LENGTH_FIELD.stop + int.from_bytes(self._unread_data[_LENGTH_FIELD], "big")
        data = self._unread_data[:size]
        self._unread_data = self._unread_data[size:]
        if batch is None or batch.is_control_batch:
            return batch
        return _LenientBatch(batch, data)


class _LenientBatch:
    def __init__(self, batch: Any, data: memoryview) -> None:
        self._batch = batch
        self._data = data

    def __getattr__(self, name: str) -> Any:
        return getattr(self._batch, name)

    def __iter__(self) -> Iterator[Any]:
        try:
            yield from self._batch
        except (UnicodeDecodeError, CorruptRecordException):  # from the compiled parser, and from the other one
            batch = iter(_DefaultRecordBatchPy(self._data))  # This decompresses it.
            batch._buffer = _LenientBuffer(batch._buffer)  # noqa: SLF001
            yield from batch  # The consumer skips the offsets that it has had.


class _LenientBuffer(bytearray):
    def __getitem__(self, index: Any) -> Any:
        item = super().__getitem__(index)
        return _LenientBuffer(item) if isinstance(index, slice) else item

    def decode(self, encoding: str = "utf-8", errors: str = "replace") -> str:
        return super().decode(encoding, errors)
