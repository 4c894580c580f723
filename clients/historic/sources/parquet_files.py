"""Opens local Parquet files with PyArrow, and finds the one schema in which all readers see the files of a source."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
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


class ParquetSchema:
    """The columns of a source's files, each with a type that Spark can read and that holds the values of all files.

    The files of a lake drift apart: a column is added, or has integers in one year and fractions in the next. The draft
    and the dry run read the files through this class, and Spark gets a rewritten copy of each file whose types differ.

    Attributes:
        files_with_new_columns: The files that have a column, or a type of it, that no earlier file has.

    Raises:
        SourceError: A file cannot be read, or a column has types that no single type can hold.
    """

    def __init__(self, paths: Iterable[Path]) -> None:
        self.files_with_new_columns: list[Path] = []
        self._fields: dict[str, pa.Field] = {}
        self._schema_by_file: dict[Path, pa.Schema] = {}
        self._files_refused_by_spark: set[Path] = set()
        for path in paths:
            with open_parquet_file(path) as file:
                self._schema_by_file[path] = _build_portable_schema(file)
                if _has_types_refused_by_spark(file):
                    self._files_refused_by_spark.add(path)
            fields = self._fields | {field.name: self._widen(field, path) for field in self._schema_by_file[path]}
            if fields != self._fields:
                self.files_with_new_columns.append(path)
            self._fields = fields

    @property
    def column_names(self) -> tuple[str, ...]:
        """The columns of all files, in the order in which they first occur."""
        return tuple(self._fields)

    def read_batches(self, file: pq.ParquetFile, batch_rows: int) -> Iterator[pa.RecordBatch]:
        """Yield the rows of one of the files, with the common types of its columns."""
        import pyarrow as pa

        own_schema = _build_portable_schema(file)
        common_schema = self._select(own_schema.names)
        for batch in file.iter_batches(batch_rows, use_threads=False):
            columns = batch.cast(own_schema, safe=False).columns  # An import truncates all times to microseconds.
            yield pa.record_batch(list(map(_cast_column, columns, common_schema.types)), schema=common_schema)

    def needs_rewriting(self, path: Path) -> bool:
        """Return whether Spark would refuse a file, alone or together with the others."""
        return path in self._files_refused_by_spark or any(
            field.type != self._fields[field.name].type for field in self._schema_by_file.get(path, ())
        )

    def rewrite(self, path: Path, target: Path) -> None:
        """Copy one of the files, with the common types of its columns."""
        import pyarrow.parquet as pq

        with open_parquet_file(path) as file, pq.ParquetWriter(target, self._select(file.schema_arrow.names)) as writer:
            for batch in self.read_batches(file, 1 << 16):
                writer.write_batch(batch)

    def _select(self, names: Iterable[str]) -> pa.Schema:
        import pyarrow as pa

        return pa.schema([self._fields[name] for name in names])

    def _widen(self, field: pa.Field, path: Path) -> pa.Field:
        import pyarrow as pa

        earlier = self._fields.get(field.name, field)
        if earlier == field:
            return field
        try:
            return pa.unify_schemas([pa.schema([earlier]), pa.schema([field])], promote_options="permissive")[0]
        except pa.ArrowException as error:
            raise SourceError(
                f"{path}: the column {field.name!r} has the type {field.type}, but {earlier.type} in earlier files: "
                "import the two kinds of files separately"
            ) from error


def _has_types_refused_by_spark(file: pq.ParquetFile) -> bool:
    types = [column.logical_type for column in file.schema]
    return any(type_.type in ("TIME", "FLOAT16") or "nanoseconds" in type_.to_json() for type_ in types)


def _cast_column(column: pa.Array, type_: pa.DataType) -> pa.Array:
    import pyarrow as pa

    if pa.types.is_float32(column.type) and column.type != type_:
        column = column.cast(pa.string())  # Widening would turn 0.1 into 0.10000000149011612.
    return column.cast(type_)


def _build_portable_schema(file: pq.ParquetFile) -> pa.Schema:
    import pyarrow as pa

    # Spark writes instants as INT96, which PyArrow reads as times without a zone.
    instant_paths = {column.path for column in file.schema if column.physical_type == "INT96"}

    def convert_field(field: pa.Field, path: str) -> pa.Field:
        type_ = field.type.value_type if pa.types.is_dictionary(field.type) else field.type
        if pa.types.is_timestamp(type_):
            type_ = pa.timestamp("us", "UTC" if type_.tz or path in instant_paths else None)
        elif pa.types.is_time(type_) or pa.types.is_large_string(type_) or pa.types.is_string_view(type_):
            type_ = pa.string()
        elif pa.types.is_large_binary(type_) or pa.types.is_binary_view(type_):
            type_ = pa.binary()
        elif pa.types.is_duration(type_):
            type_ = pa.int64()
        elif pa.types.is_float16(type_):
            type_ = pa.float32()
        elif pa.types.is_struct(type_):
            type_ = pa.struct([convert_field(child, f"{path}.{child.name}") for child in type_])
        elif pa.types.is_list(type_) or pa.types.is_large_list(type_):
            type_ = pa.list_(convert_field(type_.value_field, f"{path}.list.element"))
        return pa.field(field.name, type_)

    return pa.schema([convert_field(field, field.name) for field in file.schema_arrow])
