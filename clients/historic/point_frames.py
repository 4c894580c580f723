"""Writes a pandas or Spark DataFrame into a broker's history. Only a Spark DataFrame needs Spark."""

from __future__ import annotations

import gzip
import math
import tempfile
import warnings
from collections.abc import Callable, Iterator, Sequence
from contextlib import nullcontext
from datetime import UTC, datetime, timedelta
from itertools import repeat
from typing import TYPE_CHECKING, Any, Final

import pandas as pd

from triplewire.clients.point_lines import PointFormatter, read_key_terms
from triplewire.clients.protocol.history_edits import Backfill
from triplewire.clients.settings import ClientSettings
from triplewire.clients.sparql import SparqlClient

from .errors import SourceError
from .loading.backfill import PointUploader, find_history
from .loading.online import BULK_LOAD_HTTP_URGENCY

if TYPE_CHECKING:
    from pyspark.sql import Column, DataFrame

_ROWS_PER_SLICE: Final = 50_000
_DOUBLE_BYTES: Final = 8
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)


def write_points(
    frame: pd.DataFrame | DataFrame,
    name: str,
    broker: str | SparqlClient = "http://localhost:8000",
    *,
    on_progress: Callable[[int, int], object] | None = None,
    on_invalid: Callable[[dict[str, Any]], object] | None = None,
) -> Backfill:
    """Add the rows of a pandas or Spark DataFrame to a history, without changing the dataset.

    The rows are first checked and written to a temporary file on this machine, so a bad row or a failed Spark job
    stores nothing. They are then sent in chunks, each of which is retried for five minutes while the broker is
    unavailable. Repeating the call is harmless. A warning tells of points that the history did not accept.
    Of several rows with the same key and time, the last one stays.

    Args:
        frame: The columns that `read_points` returns: `key` or each `key_VARIABLE`, `time` with a zone, and `value`,
            `text` or both. Other columns are ignored, and so are rows without a value.
        name: The name of the history.
        broker: The broker's URL, or a client that has the credentials.
        on_progress: Called after each chunk, with the number of points sent and the number of all points.
        on_invalid: If given, an invalid row does not stop the others from being stored. It is called for each such
            row and each row without a value, with a dict of the key's columns, `time` as text, `value`, `text` and
            `reason`.

    Raises:
        SourceError: A column is missing, or a row is invalid and there is no `on_invalid`. Nothing was stored.
        ClientError: The history does not exist, or the broker refused the points or stayed unreachable.
    """
    with (
        SparqlClient(broker, settings=ClientSettings(urgency=BULK_LOAD_HTTP_URGENCY))
        if isinstance(broker, str)
        else nullcontext(broker) as client,
        tempfile.TemporaryFile() as file,
    ):
        key_columns = find_history(client, name).key_columns
        _check_columns(list(frame.columns), key_columns)
        read_rows = _read_pandas_rows if isinstance(frame, pd.DataFrame) else _read_spark_rows
        formatter = PointFormatter(read_key_terms(client, name, key_columns))
        total_count = 0
        with gzip.open(file, "wb", compresslevel=1) as output:
            for line in _format_rows(formatter, read_rows(frame, key_columns), key_columns, on_invalid):
                output.write(line.encode())
                total_count += 1
        file.seek(0)
        uploader = PointUploader(client.edit_history(name), key_columns)
        sent_count = 0
        with gzip.open(file) as lines:
            for count in uploader.upload_lines(lines):
                sent_count += count
                if on_progress is not None:
                    on_progress(sent_count, total_count)
    for omission in uploader.result.describe_omissions():
        warnings.warn(omission, stacklevel=2)
    return uploader.result


def _check_columns(columns: list[str], key_columns: Sequence[str]) -> None:
    needed = (*key_columns, "time", "text" if "text" in columns else "value")
    if missing := [name for name in needed if name not in columns]:
        raise SourceError(f"the DataFrame has no column {', '.join(missing)}; the history needs {', '.join(needed)}")


def _format_rows(
    formatter: PointFormatter,
    rows: Iterator[Sequence[Any]],
    key_columns: Sequence[str],
    on_invalid: Callable[[dict[str, Any]], object] | None,
) -> Iterator[str]:
    for row in rows:
        try:
            line = formatter.format_row(row)
        except ValueError as error:
            if on_invalid is None:
                raise SourceError(str(error)) from error
            on_invalid(_describe_row(row, key_columns, str(error.__cause__ or error)))
            continue
        if line is not None:
            yield line
        elif on_invalid is not None:
            on_invalid(_describe_row(row, key_columns, "the value is missing"))


def _describe_row(row: Sequence[Any], key_columns: Sequence[str], reason: str) -> dict[str, Any]:
    *key, time_us, value, text = row
    try:
        time = None if time_us is None else (_EPOCH + timedelta(microseconds=time_us)).isoformat()
    except OverflowError:
        time = f"{time_us} microseconds since 1970"
    return dict(zip(key_columns, key, strict=True), time=time, value=value, text=text, reason=reason)


def _read_pandas_rows(frame: Any, key_columns: Sequence[str]) -> Iterator[Sequence[Any]]:
    """Yield the cells of the key, the time in microseconds, the value and the text. A missing cell is None."""
    if not isinstance(frame["time"].dtype, pd.DatetimeTZDtype):
        raise SourceError(
            f"the column time must have timestamps with a zone, not {frame['time'].dtype}: "
            "use pandas.to_datetime and Series.dt.tz_localize"
        )
    for start in range(0, len(frame), _ROWS_PER_SLICE):
        rows = frame.iloc[start : start + _ROWS_PER_SLICE]
        times = rows["time"].dt.as_unit("us").astype("int64").astype(object).mask(rows["time"].isna(), None)
        values = (_list_cells(rows[name]) if name in rows else repeat(None) for name in ("value", "text"))
        yield from zip(*(_list_cells(rows[name]) for name in key_columns), times.tolist(), *values, strict=False)


def _list_cells(column: Any) -> list[Any]:
    if isinstance(column.dtype, pd.CategoricalDtype) and column.cat.categories.dtype.kind == "f":
        column = column.astype(column.cat.categories.dtype)
    if column.dtype.kind == "f" and column.dtype.itemsize < _DOUBLE_BYTES:
        # Widening would turn 99.9 into 99.9000015258789.
        digits = column.to_numpy(f"f{column.dtype.itemsize}", na_value=math.nan).astype(str)
        column = pd.Series(digits.astype(float))
    return list(column.astype(object).mask(column.isna(), None))


def _read_spark_rows(frame: Any, key_columns: Sequence[str]) -> Iterator[Sequence[Any]]:
    """Return the same rows as `_read_pandas_rows`. The driver holds one partition at a time."""
    from pyspark.sql import functions as F

    types = dict(frame.dtypes)
    if types["time"] != "timestamp":
        raise SourceError(f"the column time must be of the type timestamp, not {types['time']}")

    def select(name: str) -> Column:
        column = F.col(name) if name in types else F.lit(None)
        # Widening would turn 99.9 into 99.9000015258789.
        return (column.cast("string").cast("double") if types.get(name) == "float" else column).alias(name)

    rows = frame.select(
        *map(select, key_columns),
        F.unix_micros("time").alias("time"),
        select("value"),
        select("text"),
        F.monotonically_increasing_id().alias("position"),
    )
    # The broker stores the points of one key fastest if they come together, and keeps the last one for each time.
    ordered = rows.orderBy(*key_columns, "time", "position").drop("position")
    points: Iterator[Sequence[Any]] = ordered.toLocalIterator()
    return points
