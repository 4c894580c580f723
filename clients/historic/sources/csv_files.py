"""CSV files as tables (RFC 4180, with other delimiters, quotes and encodings).

A file is read as lines of text, which Spark splits and which keep what stood there; `from_csv` makes cells of each.  Where
cells may hold line ends (`multiline`), Spark's own reader takes whole files.  Files with other headers, or the same names in
another order, are frames of their own: a header is never taken on trust from another file.
"""

from __future__ import annotations

import codecs
import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import reduce
from typing import Final

from pyspark.sql import Column, DataFrame, SparkSession
from pyspark.sql import functions as F  # noqa: N812 - the name by which all know it

from triplewire.broker.wire.marked_text import encoding_of
from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.plan import Reason, Source

from .charsets import LOST, UTF_8, charset_of
from .csv_layout import WHITESPACE, Layout, Wanted, layout_of
from .files import files_at, paths_of, sampled_lines, shown, size_of, start_of, text_lines
from .table import BLOCK, FAULT, FILE, HEIGHT, PLACE, RAW, ROW, Table

# No header can have it: a control that no file of text has.
_BAD: Final = "bad\u0001"
_BOM: Final = "\ufeff"
_IN_HEAD: Final = "_in_head"
_MARK: Final = "\u0001"
_SPACE: Final = "[ \t\r\n\ufeff]"


@dataclass(frozen=True, slots=True)
class _Kind:
    """What files have in common that are read as one frame."""

    columns: tuple[str, ...]
    delimiter: str
    encoding: str


@dataclass(slots=True)
class _Files:
    uris: list[str] = field(default_factory=list)
    head: dict[str, None] = field(default_factory=dict)
    """Lines that are no rows; of files that are not read by lines their cells in one text."""


def csv_table(spark: SparkSession, source: Source, wanted: Wanted) -> Table:
    """The files of a source, as one table with the columns of all.

    Raises:
        SourceError: there are none, all are empty, one has none of the wanted columns, or the encoding is not known.
    """
    charset = charset_of(spark, source)
    if not source.header and not source.columns:
        raise SourceError(f"{source.name}: there is no header, so the mapping must name the columns")
    # An empty file has no header either: a day on which nothing was measured.
    files = [uri for uri in files_at(spark, source.path) if size_of(spark, [uri])]
    if not files:
        raise SourceError(f"{shown(source.path)}: there is nothing in its files")
    starts = {uri: start_of(spark, uri) for uri in files}
    marked = {encoding_of(start)[0] for start in starts.values()} - {"utf-8"}
    if marked and charset == UTF_8:
        source = replace(source, multiline=True)
    if source.multiline and source.delimiter == WHITESPACE:
        raise SourceError(f"{source.name}: aligned columns can't be read with multiline, or from UTF-16")
    kinds: dict[_Kind, _Files] = defaultdict(_Files)
    for uri, start in starts.items():
        told, mark = encoding_of(start)
        # Java has its own names, and wants the mark for the one without an order.
        encoding = charset if told == "utf-8" else "UTF-16" if mark else told.replace("-16-", "-16").upper()
        layout = _layout(source, uri, start, encoding, wanted)
        found = kinds[_Kind(layout.columns, layout.delimiter, encoding)]
        found.uris.append(uri)
        head = [_joined(cells, len(layout.columns)) for cells in layout.records]
        found.head |= dict.fromkeys(head if source.multiline else layout.head)
    for kind in kinds:
        charset_of(spark, replace(source, encoding=kind.encoding))
    names = list(dict.fromkeys(name for kind in kinds for name in kind.columns))
    frame = _frame(spark, source, kinds, names, None)
    assert frame is not None
    size, notes = size_of(spark, files), _lacking(kinds, names, wanted)
    if source.multiline:
        lines = frame.select(FILE, BLOCK, PLACE, _height(names).alias(HEIGHT))
        return Table(source, _filled(frame), lines, bytes=size, notes=notes)

    def some(fraction: float) -> DataFrame | None:
        found = _frame(spark, source, kinds, names, fraction)
        return None if found is None else _filled(found)

    return Table(source, _filled(frame), frame.select(FILE, BLOCK, PLACE), bytes=size, some=some, notes=notes)


def _filled(frame: DataFrame) -> DataFrame:
    return frame.where((F.btrim(F.col(RAW)) != "") & ~F.col(_IN_HEAD)).drop(_IN_HEAD)


def _frame(
    spark: SparkSession,
    source: Source,
    kinds: Mapping[_Kind, _Files],
    names: list[str],
    fraction: float | None,
) -> DataFrame | None:
    """All lines with their cells; or so many of them, None where that takes as long as all."""
    frames = []
    for kind, files in kinds.items():
        like = replace(source, delimiter=kind.delimiter, encoding=kind.encoding)
        if source.multiline:
            frames.append(_multiline(spark, like, files, kind.columns, names))
            continue
        lines = _lines(spark, like, files.uris, fraction)
        if lines is None:
            return None
        frames.append(_by_line(lines, like, kind.columns, list(files.head), names))
    return reduce(lambda one, other: one.unionByName(other), frames)


def _layout(source: Source, uri: str, start: bytes, encoding: str, wanted: Wanted) -> Layout:
    """Where a file's table is."""
    if not source.header:
        return Layout(source.columns, source.delimiter)
    text = codecs.getincrementaldecoder(encoding)("replace").decode(start).removeprefix(_BOM)
    found = layout_of(text, source, wanted)
    if any(LOST in name for name in found.columns):
        raise SourceError(
            f"{shown(uri)}: the header is not in {encoding}: {', '.join(found.columns)[:100]!r}; name the source's "
            'encoding, as encoding = "windows-1252" for files of Excel'
        )
    if wanted.names and not wanted.names & set(found.columns):
        raise SourceError(
            f"{shown(uri)}: no line has the columns {_listed(wanted.names)}; the first has {_listed(found.columns)}"
        )
    return found


def _lacking(kinds: Mapping[_Kind, _Files], names: list[str], wanted: Wanted) -> tuple[str, ...]:
    """What is said of files that lack a column which others have: there are no values of it in them."""
    return tuple(
        f"{shown(files.uris[0])}{f' and {len(files.uris) - 1} more' if len(files.uris) > 1 else ''}: "
        f"no column {', '.join(missing)}"
        for kind, files in kinds.items()
        if (missing := [name for name in names if name in wanted.names and name not in kind.columns])
    )


def _listed(names: Iterable[str]) -> str:
    return ", ".join(sorted(names) if isinstance(names, frozenset) else names)[:300]


def _lines(spark: SparkSession, source: Source, uris: list[str], fraction: float | None) -> DataFrame | None:
    """All lines or some, each with its text and whether its bytes are none in the source's encoding."""
    value = F.col("value")
    if fraction is not None:
        some = sampled_lines(spark, uris, fraction, source.encoding)
        return None if some is None else some.withColumns({RAW: value, "_encoding": F.lit(False)})
    if source.encoding == UTF_8:
        text, is_bad = F.make_valid_utf8(value), ~F.is_valid_utf8(value)
    else:
        text = F.decode(value.cast("binary"), source.encoding)
        is_bad = text.contains(LOST)
    return text_lines(spark, uris, text.alias(RAW), is_bad.alias("_encoding"))


def _by_line(
    frame: DataFrame, source: Source, columns: tuple[str, ...], head: list[str], names: list[str]
) -> DataFrame:
    line = F.col(RAW)
    if source.delimiter == WHITESPACE:
        line, source = F.btrim(F.regexp_replace(line, "[ \t]+", " ")), replace(source, delimiter=" ")
    frame = frame.withColumn("_cells", F.from_csv(line, _schema(columns), _options(source)))
    fault = _fault(source, line, F.col("_cells").getField(_BAD), len(columns))
    fault = F.when(F.col("_encoding"), Reason.BAD_ENCODING.value).otherwise(fault)
    row = _in_order(source, F.col("_cells"), columns, names)
    in_head = F.col(RAW).isin(head) if head else F.lit(False)
    return frame.select(row.alias(ROW), FILE, BLOCK, PLACE, RAW, fault.alias(FAULT), in_head.alias(_IN_HEAD))


def _fault(source: Source, raw: Column, bad: Column, columns: int) -> Column:
    """Why a line has no row in it: quotes that do not close, or cells that are too many or too few."""
    bare, is_torn = raw, F.lit(False)
    if source.quote:
        quote, delimiter = re.escape(source.quote), re.escape(source.delimiter)
        # What is well quoted is taken out; then a field that begins with a quote was not closed, and
        # one that goes on behind its quotes is none.
        bare = F.regexp_replace(raw, f"{quote}[^{quote}]*+{quote}", _MARK)
        torn = f"(?:^|{delimiter})(?:{quote}|{_MARK}+[^{delimiter}{_MARK}])"
        is_torn = raw.contains(source.quote) & bare.rlike(torn)
    found = F.length(bare) - F.length(F.replace(bare, F.lit(source.delimiter), F.lit("")))
    count = found / F.lit(len(source.delimiter)) + 1
    return (
        F.when(is_torn, Reason.BAD_LINE.value)
        .when(bad.isNull(), F.lit(None).cast("string"))
        .when(count > columns, Reason.TOO_MANY_COLUMNS.value)
        .when(count < columns, Reason.TOO_FEW_COLUMNS.value)
        .otherwise(Reason.BAD_LINE.value)
    )


def _multiline(
    spark: SparkSession, source: Source, files: _Files, columns: tuple[str, ...], names: list[str]
) -> DataFrame:
    options = {**_options(source), "multiLine": "true", "encoding": source.encoding}
    read = spark.read.schema(_schema(columns)).options(**options).csv(paths_of(files.uris))
    cells = F.struct(*[F.col(f"`{_ticked(name)}`") for name in (*columns, _BAD)])
    frame = read.select(
        cells.alias("_cells"),
        F.col("_metadata.file_path").alias(FILE),
        F.lit(0).cast("bigint").alias(BLOCK),
        F.monotonically_increasing_id().alias(PLACE),
    )
    bad = F.col("_cells").getField(_BAD)
    frame = frame.withColumn(RAW, F.coalesce(bad, F.to_csv("_cells", {"sep": source.delimiter})))
    fault = _fault(source, F.col(RAW), bad, len(columns))
    fault = F.when(F.col(RAW).contains(LOST), Reason.BAD_ENCODING.value).otherwise(fault)
    row = _in_order(source, F.col("_cells"), columns, names)
    texts = [F.coalesce(F.col("_cells").getField(name), F.lit("")) for name in columns]
    joined = F.regexp_replace(F.concat_ws(_MARK, *texts), _SPACE, "")
    in_head = joined.isin(list(files.head)) if files.head else F.lit(False)
    return frame.select(row.alias(ROW), FILE, BLOCK, PLACE, RAW, fault.alias(FAULT), in_head.alias(_IN_HEAD))


def _joined(cells: Sequence[str], count: int) -> str:
    """A line of the head as Spark reads it by the columns of the table."""
    return re.sub(_SPACE, "", _MARK.join([*cells, *[""] * count][:count]))


def _schema(columns: tuple[str, ...]) -> str:
    return ", ".join(f"`{_ticked(name)}` string" for name in (*columns, _BAD))


def _options(source: Source) -> dict[str, str]:
    return {
        "sep": source.delimiter,
        "quote": source.quote,
        "escape": source.quote or "\u0000",
        "mode": "PERMISSIVE",
        "columnNameOfCorruptRecord": _BAD,
        "maxCharsPerColumn": "-1",
        "maxColumns": "20480",
        # Which texts are null the mapping says.
        "nullValue": "\u0000",
        "emptyValue": "",
        "ignoreLeadingWhiteSpace": str(source.trimmed).lower(),
        "ignoreTrailingWhiteSpace": str(source.trimmed).lower(),
    }


def _in_order(source: Source, cells: Column, columns: Collection[str], names: list[str]) -> Column:
    """The cells in the order of the first file; Spark reads what stands between two delimiters as null."""
    found = [cells.getField(name) if name in columns else F.lit(None).cast("string") for name in names]
    if "" not in source.nulls:
        found = [F.coalesce(cell, F.lit("")) for cell in found]
    return F.struct(*[cell.alias(name) for cell, name in zip(found, names, strict=True)])


def _height(names: list[str]) -> Column:
    """Lines that a row takes."""
    ends = [
        F.coalesce(F.length(cell) - F.length(F.replace(cell, F.lit("\n"), F.lit(""))), F.lit(0))
        for cell in (F.col(ROW).getField(name) for name in names)
    ]
    return reduce(lambda one, other: one + other, ends, F.lit(1))


def _ticked(name: str) -> str:
    return name.replace("`", "``")
