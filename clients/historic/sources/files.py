"""Lists, inspects and samples source files on any file system that Spark supports.

The driver inspects a few files itself, through Hadoop's API, which is faster than a job. If there are many files, or
over Spark Connect, the executors inspect them.
"""

from __future__ import annotations

import re
from bisect import bisect_right
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial
from itertools import accumulate, pairwise
from pathlib import Path
from typing import Any, Final
from urllib.parse import unquote, urlsplit

from py4j.protocol import Py4JJavaError
from pyspark.sql import Column, DataFrame, SparkSession
from pyspark.sql import functions as F

from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.part_files import display_path
from triplewire.clients.historic.spark.failures import translate_read_errors
from triplewire.clients.historic.spark.hadoop import open_hadoop_path
from triplewire.clients.historic.spark.internals import (
    create_dataframe_from_lines,
    get_hadoop_configuration,
    get_jvm,
    has_jvm,
)

from .positions import select_with_positions
from .table import FILE_SPLIT_OFFSET_COLUMN, FILE_URI_COLUMN, ROW_INDEX_COLUMN
from .unpacked import has_compressed_suffix

MAX_FIRST_LINE_BYTES: Final = 1 << 20
_FILE_HEAD_BYTES: Final = 64 << 10
_MAX_FILES_INSPECTED_BY_DRIVER: Final = 16
# An executor reads a whole file into memory to return its start.
_MAX_WHOLE_FILE_BYTES: Final = 16 << 20
_FILE_HEADS_PER_JOB: Final = 1000
_FILE_HEAD_LINES: Final = 256
_ASSUMED_COMPRESSION_RATIO: Final = 6
_GLOB_WILDCARD_REGEX: Final = re.compile(r"[\[{*?]")
_URI_SCHEME_REGEX: Final = re.compile(r"[A-Za-z][A-Za-z0-9+.-]+:")
_GLOB_SPECIAL_CHARACTER_REGEX: Final = re.compile(r"[\[\]{}*?\\]")
# In a sorted source, all lines between two sampled ranges go to one part, so a larger source needs more ranges.
_BYTES_PER_SAMPLED_RANGE: Final = 2 << 20
_MIN_SAMPLED_RANGES: Final = 32
_MAX_SAMPLED_RANGES: Final = 2048
_GOLDEN_RATIO: Final = (1 + 5**0.5) / 2
# Extra bytes to read, because a line that starts in a sampled range may end after it.
_EXTRA_BYTES_TO_FINISH_LINE: Final = 4 << 10


def list_files(spark: SparkSession, path: str) -> list[str]:
    """Return the sorted URIs of the files at a path, which is a file, a directory (searched recursively) or a glob.

    Raises:
        SourceError: There are no files.
    """
    path = _to_absolute_path(spark, path)
    with translate_read_errors(f"{path}: there is nothing to read"):
        uris = spark.read.option("recursiveFileLookup", "true").text(path).inputFiles()
    uris = [uri for uri in uris if not _is_hidden(uri, path)]
    if not uris:
        raise SourceError(f"{path}: no files were found")
    return sorted(uris)


def _to_absolute_path(spark: SparkSession, path: str) -> str:
    """Resolve a relative local path against this process's working directory, which may differ from Spark's.

    The name of an existing file is escaped, so that it is not read as a glob.
    """
    if (
        path.startswith("{")
        or _URI_SCHEME_REGEX.match(path)
        or not has_jvm(spark)
        or not get_hadoop_configuration(spark).get("fs.defaultFS").startswith("file:")
    ):
        return path
    absolute = Path.cwd() / path
    return (
        _GLOB_SPECIAL_CHARACTER_REGEX.sub(r"\\\g<0>", str(absolute))
        if _GLOB_WILDCARD_REGEX.search(path) and absolute.exists()
        else str(absolute)
    )


def _is_hidden(uri: str, path: str) -> bool:
    """Return whether a glob matched a name that starts with `_` or `.`.

    Spark skips those elsewhere, as leftovers of jobs.
    """
    fixed_prefix = _GLOB_WILDCARD_REGEX.split(path)[0].rpartition("/")[0]
    if not fixed_prefix or _GLOB_WILDCARD_REGEX.search(path) is None:
        return False
    matched_part = unquote(uri).partition(f"{fixed_prefix}/")[2]
    return any(name.startswith((".", "_")) and "=" not in name for name in matched_part.split("/"))


def find_common_path_prefix(spark: SparkSession, path: str) -> str:
    """Return the part of a source's path that all its files share, without the scheme."""
    fixed_prefix = _GLOB_WILDCARD_REGEX.split(_to_absolute_path(spark, path))[0]
    base = unquote(urlsplit(fixed_prefix).path) if _URI_SCHEME_REGEX.match(fixed_prefix) else fixed_prefix
    return base.rpartition("/")[0] if _GLOB_WILDCARD_REGEX.search(path) else base.rstrip("/")


def relative_file_path(base: str, uri: str) -> str:
    """Return a file's path relative to `base`, or only its name if the file is not below `base`."""
    path = unquote(urlsplit(uri).path)
    return path.removeprefix(f"{base}/") if path.startswith(f"{base}/") else path.rpartition("/")[2]


def to_spark_reader_paths(uris: list[str]) -> list[str]:
    """Convert file URIs to the paths that Spark's readers take: decoded, and with glob characters escaped."""
    return [_GLOB_SPECIAL_CHARACTER_REGEX.sub(r"\\\g<0>", unquote(uri)) for uri in uris]


def read_text_lines(spark: SparkSession, uris: list[str], *columns: Column) -> DataFrame:
    """Read the lines (`value`) of the files, and select `columns` and each line's location."""
    return select_with_positions(spark.read.text(to_spark_reader_paths(uris)), *columns)


def read_file_head(spark: SparkSession, uri: str) -> bytes:
    """Return about the first 64 KiB of a file as complete lines, decompressed according to the file's suffix.

    Raises:
        SourceError: The file cannot be read, or has no line end in its first MiB.
    """
    jvm = get_jvm(spark)
    buffer = jvm.java.io.ByteArrayOutputStream()
    copy = jvm.org.apache.commons.io.IOUtils.copyLarge
    try:
        file_system, path = open_hadoop_path(spark, uri)
        with closing(file_system.open(path)) as stream:
            codec = jvm.org.apache.hadoop.io.compress.CompressionCodecFactory(get_hadoop_configuration(spark)).getCodec(
                path
            )
            decompressed = codec.createInputStream(stream) if codec else stream
            reached_end = copy(decompressed, buffer, 0, _FILE_HEAD_BYTES) < _FILE_HEAD_BYTES
            head = bytes(buffer.toByteArray())
            if not reached_end and b"\n" not in head and b"\r" not in head:
                copy(decompressed, buffer, 0, MAX_FIRST_LINE_BYTES - _FILE_HEAD_BYTES)
                head = bytes(buffer.toByteArray())
    except Py4JJavaError as error:
        raise SourceError(f"{display_path(uri)} can't be read: {error.java_exception.getMessage()!s:.200}") from error
    if reached_end:
        return head
    complete_lines = _drop_partial_line(head)
    if not complete_lines:
        raise SourceError(f"{display_path(uri)}: the first line does not end within {MAX_FIRST_LINE_BYTES} bytes")
    return complete_lines


def read_file_heads(spark: SparkSession, sizes: Mapping[str, int]) -> Iterator[tuple[str, bytes]]:
    """Yield the URI and the first lines of each file in `sizes`, a result of `estimate_file_sizes`, in order."""
    uris = list(sizes)
    if _is_inspected_by_driver(spark, uris):
        yield from ((uri, read_file_head(spark, uri)) for uri in uris)
        return
    read_head = partial(read_file_head if has_jvm(spark) else _query_first_lines, spark)
    for start in range(0, len(uris), _FILE_HEADS_PER_JOB):
        batch = uris[start : start + _FILE_HEADS_PER_JOB]
        heads = _query_small_file_heads(spark, [uri for uri in batch if sizes[uri] <= _MAX_WHOLE_FILE_BYTES])
        remaining = [uri for uri in batch if not heads.get(uri)]
        with ThreadPoolExecutor(_MAX_FILES_INSPECTED_BY_DRIVER) as pool:
            heads.update(zip(remaining, pool.map(read_head, remaining), strict=True))
        yield from ((uri, heads[uri]) for uri in batch)


def _query_small_file_heads(spark: SparkSession, uris: list[str]) -> dict[str, bytes]:
    if not uris:
        return {}
    files = spark.read.text(to_spark_reader_paths(uris), wholetext=True)
    heads = _collect_by_file(files, F.substring(F.col("value").cast("binary"), 1, _FILE_HEAD_BYTES), uris)
    return {
        uri: bytes(head) if len(head) < _FILE_HEAD_BYTES else _drop_partial_line(bytes(head))
        for uri, head in heads.items()
    }


def _query_first_lines(spark: SparkSession, uri: str) -> bytes:
    lines = spark.read.text(to_spark_reader_paths([uri]), lineSep="\n").where("_metadata.file_block_start = 0")
    rows = lines.select(F.substring(F.col("value").cast("binary"), 1, MAX_FIRST_LINE_BYTES)).take(_FILE_HEAD_LINES)
    return b"".join(bytes(line) + b"\n" for (line,) in rows)


def _drop_partial_line(head: bytes) -> bytes:
    return head[: max(head.rfind(b"\n"), head.rfind(b"\r")) + 1]


def _collect_by_file(files: DataFrame, column: Column, uris: Sequence[str]) -> dict[str, Any]:
    """Collect a column of a frame that has one row for each non-empty file in `uris`."""
    # Spark writes the same URI as file:/a and as file:///a.
    uri_by_parts = {urlsplit(uri): uri for uri in uris}
    with translate_read_errors("a source file can't be read"):
        return {
            uri_by_parts[urlsplit(uri)]: value for uri, value in files.select("_metadata.file_path", column).collect()
        }


def _is_inspected_by_driver(spark: SparkSession, uris: Sequence[str]) -> bool:
    return has_jvm(spark) and len(uris) <= _MAX_FILES_INSPECTED_BY_DRIVER


def describe_file_versions(spark: SparkSession, path: str) -> str:
    """Return a text with the name, size and modification time of each file at a path, without opening the files.

    Raises:
        SourceError: The path cannot be listed.
    """
    with translate_read_errors(f"{path}: there is nothing to read"):
        files = (
            spark.read.format("binaryFile").option("recursiveFileLookup", "true").load(_to_absolute_path(spark, path))
        )
        return repr(sorted(map(tuple, files.select("path", "length", F.unix_micros("modificationTime")).collect())))


def estimate_file_sizes(spark: SparkSession, uris: Sequence[str]) -> dict[str, int]:
    """Estimate the uncompressed size of each file."""
    if _is_inspected_by_driver(spark, uris):
        lengths = {uri: _get_file_length(spark, uri) for uri in uris}
    else:
        files = spark.read.format("binaryFile").load(to_spark_reader_paths(list(uris)))
        lengths = _collect_by_file(files, F.col("length"), uris)
    return {
        uri: lengths.get(uri, 0) * (_ASSUMED_COMPRESSION_RATIO if has_compressed_suffix(uri) else 1) for uri in uris
    }


def estimate_total_bytes(spark: SparkSession, uris: Sequence[str]) -> int:
    """Estimate the uncompressed size of the files."""
    return sum(estimate_file_sizes(spark, uris).values())


def _get_file_length(spark: SparkSession, uri: str) -> int:
    """Return the stored size of a file in bytes."""
    file_system, path = open_hadoop_path(spark, uri)
    return int(file_system.getFileStatus(path).getLen())


def sample_lines(spark: SparkSession, uris: Sequence[str], fraction: float, charset: str) -> DataFrame | None:
    """Return about `fraction` of all lines as a frame that needs no Spark task, or None if the files cannot be sampled.

    The sample consists of the lines that start in some byte ranges; nothing else is read. The frame has the columns
    of `read_text_lines`. The file is the true one, because a mapping can read its name, but all positions are 0.
    """
    if any(has_compressed_suffix(uri) for uri in uris):
        return None
    ranges = list(_choose_byte_ranges(estimate_file_sizes(spark, uris), fraction))
    try:
        chunks = _read_byte_ranges(spark, ranges)
    except Py4JJavaError:
        return None
    lines = [
        f"{uri}\t{line.decode(charset, 'replace')}"
        for (uri, start, length), chunk in zip(ranges, chunks, strict=True)
        for line in _extract_lines_in_byte_range(chunk, length, is_first=start == 0)
    ]
    if not lines:
        return None
    cells = F.split("value", "\t", 2)
    position = [F.lit(0).cast("bigint").alias(name) for name in (FILE_SPLIT_OFFSET_COLUMN, ROW_INDEX_COLUMN)]
    frame = create_dataframe_from_lines(spark, lines)
    return frame.select(cells[1].alias("value"), cells[0].alias(FILE_URI_COLUMN), *position)


def _choose_byte_ranges(sizes: Mapping[str, int], fraction: float) -> Iterator[tuple[str, int, int]]:
    """Yield the URI, offset and length of ranges that are spread over the files, and cover `fraction` of them."""
    uris = list(sizes)
    file_starts = [0, *accumulate(sizes.values())]
    total_bytes = file_starts[-1]
    count = min(max(_MIN_SAMPLED_RANGES, total_bytes // _BYTES_PER_SAMPLED_RANGE), _MAX_SAMPLED_RANGES)
    distance = total_bytes / count
    for number in range(count):
        # With equal distances, the ranges could hit the same sensor in each of many similar files.
        shift = (number * _GOLDEN_RATIO) % 1 * (1 - fraction)
        start = int(distance * (number + shift))
        end = min(start + int(distance * fraction), total_bytes)
        while start < end:
            index = bisect_right(file_starts, start) - 1
            length = min(end, file_starts[index + 1]) - start
            yield uris[index], start - file_starts[index], length
            start += length


def _read_byte_ranges(spark: SparkSession, ranges: Sequence[tuple[str, int, int]]) -> list[bytes]:
    """Read each (file URI, offset, length) in `ranges`, plus one byte before and enough to end a line.

    All data comes in one Py4J response, because each response is slow.
    """
    jvm = get_jvm(spark)
    copy = jvm.org.apache.commons.io.IOUtils.copyLarge
    buffer = jvm.java.io.ByteArrayOutputStream()
    ends = [0]
    for uri, start, length in ranges:
        file_system, path = open_hadoop_path(spark, uri)
        with closing(file_system.open(path)) as stream:
            stream.seek(max(0, start - 1))
            copy(stream, buffer, 0, length + 1 + _EXTRA_BYTES_TO_FINISH_LINE)
        ends.append(buffer.size())
    data = bytes(buffer.toByteArray())
    return [data[start:end] for start, end in pairwise(ends)]


def _extract_lines_in_byte_range(chunk: bytes, length: int, *, is_first: bool) -> list[bytes]:
    """Return the complete lines that start within a sampled range of `length` bytes of a file.

    `chunk` begins one byte before the range, unless `is_first` says that the range starts the file.
    """
    # The text before the first line end belongs to a line that started before the range.
    line_start = 0 if is_first else chunk.find(b"\n") + 1
    if not is_first and not line_start:
        return []
    lines = []
    range_end = length if is_first else length + 1
    while line_start < range_end:
        end = chunk.find(b"\n", line_start)
        if end < 0:
            break
        lines.append(chunk[line_start:end].removesuffix(b"\r"))
        line_start = end + 1
    return lines
