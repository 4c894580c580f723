"""Reads the rows of Parquet files as Python values that give the same terms as Spark's typed columns."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import date, datetime
from decimal import Decimal
from itertools import islice
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from triplewire.broker.values.namespaces import XSD
from triplewire.clients.historic.sources.parquet_files import ParquetSchema, open_parquet_file
from triplewire.clients.historic.sources.partitions import Partitions

from .terms import TypedText, canonicalize_decimal
from .times import format_date_time

if TYPE_CHECKING:
    import pyarrow as pa

_BATCH_ROWS: Final = 1000


def read_parquet_rows(path: Path, schema: ParquetSchema) -> Iterator[tuple[dict[str, Any], float]]:
    """Yield each row of a file, with the fraction of the file's rows that has then been read.

    Raises:
        SourceError: PyArrow is not installed, or the file is damaged.
    """
    with open_parquet_file(path) as file:
        total, count = file.metadata.num_rows, 0
        for batch in schema.read_batches(file, _BATCH_ROWS):
            names = batch.schema.names
            for values in zip(*map(_convert_array, batch.columns), strict=True):
                count += 1
                yield dict(zip(names, values, strict=True)), count / total


def read_partition_cells(partitions: Partitions, file: Path) -> dict[str, Any]:
    """Return the typed value of each partition column for the rows of a file."""
    cells: dict[str, Any] = dict.fromkeys(partitions.types)
    for name, text in partitions.read_cells(file.parent).items():
        if text is None or partitions.types[name] == "string":
            cells[name] = text
        elif partitions.types[name] == "date":
            cells[name] = TypedText(text, f"{XSD}date")
        else:
            cells[name] = int(text)
    return cells


def _convert_array(array: pa.Array) -> list[Any]:
    import pyarrow as pa

    type_ = array.type
    if pa.types.is_struct(type_):
        names = [field.name for field in type_]
        rows = zip(*map(_convert_array, array.flatten()), strict=True)
        return [dict(zip(names, row, strict=True)) for row in rows]
    if pa.types.is_list(type_):
        elements = iter(_convert_array(array.flatten()))
        return [None if size is None else list(islice(elements, size)) for size in array.value_lengths().to_pylist()]
    if pa.types.is_float32(type_):  # Widening would turn 0.1 into 0.10000000149011612.
        array = array.cast(pa.string()).cast(pa.float64())
    if pa.types.is_timestamp(type_) and type_.tz:  # PyArrow would import pandas or pytz for the zone.
        times = array.cast(pa.timestamp("us")).to_pylist()
        return [time and TypedText(f"{format_date_time(time)}Z", f"{XSD}dateTime") for time in times]
    return list(map(_convert_value, array.to_pylist()))


def _convert_value(value: object) -> object:
    match value:
        case datetime():
            return TypedText(format_date_time(value), f"{XSD}dateTime")
        case date():
            return TypedText(value.isoformat(), f"{XSD}date")
        case Decimal():
            return TypedText(canonicalize_decimal(f"{value:f}"), f"{XSD}decimal")
        case bytes():
            return TypedText(value.hex().upper(), f"{XSD}hexBinary")
        case _:
            return value
