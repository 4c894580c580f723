"""Opens local Parquet files with PyArrow, and rewrites those whose column types Spark cannot read."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Final

from triplewire.broker.runtime.extras import describe_missing_extra
from triplewire.clients.historic.errors import SourceError

if TYPE_CHECKING:
    import pyarrow as pa
    import pyarrow.parquet as pq

PARQUET_MAGIC: Final = b"PAR1"


def is_parquet_file(path: Path) -> bool:
    """Return whether a path is a file that starts as Parquet files do."""
    try:
        with path.open("rb") as file:
            return file.read(len(PARQUET_MAGIC)) == PARQUET_MAGIC
    except OSError:
        return False


@contextmanager
def open_parquet_file(path: Path) -> Iterator[pq.ParquetFile]:
    """Open a Parquet file, and translate the errors of reading it.

    Raises:
        SourceError: PyArrow is not installed, or the file is damaged.
    """
    try:
        import pyarrow as pa
        import pyarrow.parquet as pq
    except ImportError as error:
        raise SourceError(describe_missing_extra(f"{path}: reading Parquet", "parquet")) from error
    try:
        with pq.ParquetFile(path, coerce_int96_timestamp_unit="us") as file:
            yield file
    except (pa.ArrowException, OSError, OverflowError, UnicodeError) as error:
        raise SourceError(f"{path} can't be read as Parquet: {error}") from error


def read_portable_batches(file: pq.ParquetFile, batch_rows: int) -> Iterator[pa.RecordBatch]:
    """Yield the rows of a file, with column types that Spark can read."""
    schema = _build_portable_schema(file)
    for batch in file.iter_batches(batch_rows, use_threads=False):
        yield batch.cast(schema, safe=False)  # An import truncates all times to microseconds.


def needs_rewriting_for_spark(path: Path) -> bool:
    """Return whether a Parquet file has a type that Spark refuses, such as the nanoseconds that pandas writes."""
    if not is_parquet_file(path):
        return False
    with open_parquet_file(path) as file:
        types = [column.logical_type for column in file.schema]
        return any(type_.type in ("TIME", "FLOAT16") or "nanoseconds" in type_.to_json() for type_ in types)


def rewrite_for_spark(path: Path, target: Path) -> None:
    """Copy a Parquet file, with column types that Spark can read."""
    import pyarrow.parquet as pq

    with open_parquet_file(path) as file, pq.ParquetWriter(target, _build_portable_schema(file)) as writer:
        for batch in read_portable_batches(file, 1 << 16):
            writer.write_batch(batch)


def _build_portable_schema(file: pq.ParquetFile) -> pa.Schema:
    import pyarrow as pa

    # Spark writes instants as INT96, which PyArrow reads as times without a zone.
    instant_paths = {column.path for column in file.schema if column.physical_type == "INT96"}

    def convert_field(field: pa.Field, path: str) -> pa.Field:
        type_ = field.type.value_type if pa.types.is_dictionary(field.type) else field.type
        if pa.types.is_timestamp(type_):
            type_ = pa.timestamp("us", "UTC" if type_.tz or path in instant_paths else None)
        elif pa.types.is_time(type_):
            type_ = pa.string()
        elif pa.types.is_duration(type_):
            type_ = pa.int64()
        elif pa.types.is_float16(type_):
            type_ = pa.float32()
        elif pa.types.is_struct(type_):
            type_ = pa.struct([convert_field(child, f"{path}.{child.name}") for child in type_])
        elif pa.types.is_list(type_) or pa.types.is_large_list(type_):
            type_ = pa.list_(convert_field(type_.value_field, f"{path}.list.element"))
        return field.with_type(type_)

    return pa.schema([convert_field(field, field.name) for field in file.schema_arrow])
