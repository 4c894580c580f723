"""Looks at files wherever Spark reads them, by Hadoop's own ways: which there are, how each begins, a sample of their lines."""

from __future__ import annotations

import re
from bisect import bisect_right
from collections.abc import Sequence
from contextlib import closing
from itertools import accumulate, pairwise
from pathlib import Path
from typing import Any, Final
from urllib.parse import unquote, urlsplit

from py4j.protocol import Py4JJavaError
from pyspark.errors import AnalysisException
from pyspark.sql import Column, DataFrame, SparkSession
from pyspark.sql import functions as F  # noqa: N812 - the name by which all know it

from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.spark.internals import create_lines_frame, get_hadoop_configuration, get_jvm

from .table import BLOCK, FILE, PLACE

LONGEST_LINE: Final = 1 << 20
_START: Final = 64 << 10
_COMPRESSION: Final = 6
_WILD: Final = re.compile(r"[\[{*?]")
_SCHEME: Final = re.compile(r"[A-Za-z][A-Za-z0-9+.-]+:")
_GLOB: Final = re.compile(r"[\[\]{}*?\\]")
_PLACES: Final = 32
# A line that begins in what was chosen may end behind it.
_LONGEST: Final = 4 << 10


def files_at(spark: SparkSession, path: str) -> list[str]:
    """The URIs of the files at a path, a directory (with what is below it) or a glob, in order.

    Raises:
        SourceError: there is none.
    """
    path = _absolute(spark, path)
    try:
        found = spark.read.option("recursiveFileLookup", "true").text(path).inputFiles()
    except AnalysisException as error:
        raise SourceError(f"{path}: there is nothing to read: {error.getMessage()!s:.200}") from error
    found = [uri for uri in found if not _is_hidden(uri, path)]
    if not found:
        raise SourceError(f"{path}: there are no files in it")
    return sorted(found)


def _absolute(spark: SparkSession, path: str) -> str:
    """A relative path of this machine from where this process is: Spark's own may have been started elsewhere.

    What is the name of a file here is no glob, whatever characters it has.
    """
    if (
        path.startswith("{")
        or _SCHEME.match(path)
        or not get_hadoop_configuration(spark).get("fs.defaultFS").startswith("file:")
    ):
        return path
    there = Path.cwd() / path
    return _GLOB.sub(r"\\\g<0>", str(there)) if _WILD.search(path) and there.exists() else str(there)


def _is_hidden(uri: str, path: str) -> bool:
    """Whether a glob met what Spark leaves out elsewhere: names with `_` or a point before them, as a job's that was cut off."""
    fixed = _WILD.split(path)[0].rpartition("/")[0]
    if not fixed or _WILD.search(path) is None:
        return False
    met = unquote(uri).partition(f"{fixed}/")[2]
    return any(name.startswith((".", "_")) and "=" not in name for name in met.split("/"))


def base_of(spark: SparkSession, path: str) -> str:
    """What a source's path surely names, without its scheme: what stands behind it in a file's path is the file's own."""
    fixed = _WILD.split(_absolute(spark, path))[0]
    base = unquote(urlsplit(fixed).path) if _SCHEME.match(fixed) else fixed
    return base.rpartition("/")[0] if _WILD.search(path) else base.rstrip("/")


def below(base: str, uri: str) -> str:
    """A file's path from there; its name where it is that itself, or elsewhere."""
    path = unquote(urlsplit(uri).path)
    return path.removeprefix(f"{base}/") if path.startswith(f"{base}/") else path.rpartition("/")[2]


def paths_of(uris: list[str]) -> list[str]:
    """The same files as Spark's readers take them: names as they are, with what would be a glob in them escaped."""
    return [_GLOB.sub(r"\\\g<0>", unquote(uri)) for uri in uris]


def text_lines(spark: SparkSession, uris: list[str], *columns: Column) -> DataFrame:
    """These columns of each line (`value`) of the files, and where it stands."""
    return spark.read.text(paths_of(uris)).select(
        *columns,
        F.col("_metadata.file_path").alias(FILE),
        F.col("_metadata.file_block_start").alias(BLOCK),
        F.monotonically_increasing_id().alias(PLACE),
    )


def _located(spark: SparkSession, uri: str) -> tuple[Any, Any]:
    """Hadoop's file system and path of a file."""
    java = get_jvm(spark)
    path = java.org.apache.hadoop.fs.Path(java.java.net.URI(uri))
    return path.getFileSystem(get_hadoop_configuration(spark)), path


def start_of(spark: SparkSession, uri: str) -> bytes:
    """The lines with which a file begins, about 64 KiB of them, decompressed where its name says so.

    Raises:
        SourceError: it can't be read, or has no line end in its first MiB.
    """
    java = get_jvm(spark)
    out = java.java.io.ByteArrayOutputStream()
    copy = java.org.apache.commons.io.IOUtils.copyLarge
    try:
        system, path = _located(spark, uri)
        with closing(system.open(path)) as stream:
            codec = java.org.apache.hadoop.io.compress.CompressionCodecFactory(
                get_hadoop_configuration(spark)
            ).getCodec(path)
            unpacked = codec.createInputStream(stream) if codec else stream
            is_all = copy(unpacked, out, 0, _START) < _START
            start = bytes(out.toByteArray())
            if not is_all and b"\n" not in start and b"\r" not in start:
                copy(unpacked, out, 0, LONGEST_LINE - _START)
                start = bytes(out.toByteArray())
    except Py4JJavaError as error:
        raise SourceError(
            f"{shown(uri)} can't be read: {error.java_exception.getMessage()!s:.200}"
        ) from error
    if is_all:
        return start
    whole = start[: max(start.rfind(b"\n"), start.rfind(b"\r")) + 1]
    if not whole:
        raise SourceError(f"{shown(uri)}: the first line does not end within {LONGEST_LINE} bytes")
    return whole


def size_of(spark: SparkSession, uris: Sequence[str]) -> int:
    """About how many bytes the files have; those compressed count for what they mostly become."""
    return sum(_length_of(spark, uri) * (_COMPRESSION if _is_compressed(uri) else 1) for uri in uris)


def _length_of(spark: SparkSession, uri: str) -> int:
    """How many bytes a file has, as it lies there."""
    system, path = _located(spark, uri)
    return int(system.getFileStatus(path).getLen())


def _is_compressed(uri: str) -> bool:
    """Whether its name says so."""
    return uri.endswith((".gz", ".bz2", ".zst", ".lz4", ".snappy", ".deflate"))


def shown(uri: str) -> str:
    """A file as people write it: a path of this machine without `file:`, everything else as the URI it is."""
    parts = urlsplit(uri)
    return unquote(parts.path) if parts.scheme == "file" else uri


def sampled_lines(
    spark: SparkSession, uris: Sequence[str], fraction: float, charset: str
) -> DataFrame | None:
    """About that part of all lines, as a frame with the column `value` that needs no task; None where it can't be had.

    They are those that begin in one of a few stretches, at equal distances over all files; the rest is not read.
    The frame has the columns of `text_lines` too, which tell nothing here.
    """
    if any(_is_compressed(uri) for uri in uris):
        return None
    ends = list(accumulate(_length_of(spark, uri) for uri in uris))
    distance = ends[-1] / _PLACES
    stretches = []
    for number in range(_PLACES):
        start = int(distance * (number + (1 - fraction) / 2))
        file = bisect_right(ends, start)
        if file < len(ends):
            stretches.append((uris[file], start - (ends[file - 1] if file else 0)))
    length = int(distance * fraction)
    try:
        pieces = _pieces(spark, stretches, length)
    except Py4JJavaError:
        return None
    lines = [
        line.decode(charset, "replace")
        for (_, start), piece in zip(stretches, pieces, strict=True)
        for line in _lines(piece, length, is_first=start == 0)
    ]
    if not lines:
        return None
    nowhere = [F.lit(0).cast("bigint").alias(name) for name in (BLOCK, PLACE)]
    return create_lines_frame(spark, lines).select("value", F.lit("").alias(FILE), *nowhere)


def _pieces(spark: SparkSession, stretches: Sequence[tuple[str, int]], length: int) -> list[bytes]:
    """What stands at some places, from the byte before each on; in one answer of Java's, as large ones are slow to come."""
    java = get_jvm(spark)
    copy = java.org.apache.commons.io.IOUtils.copyLarge
    out = java.java.io.ByteArrayOutputStream()
    ends = [0]
    for uri, start in stretches:
        system, path = _located(spark, uri)
        with closing(system.open(path)) as stream:
            stream.seek(max(0, start - 1))
            copy(stream, out, 0, length + 1 + _LONGEST)
        ends.append(out.size())
    data = bytes(out.toByteArray())
    return [data[start:end] for start, end in pairwise(ends)]


def _lines(piece: bytes, length: int, *, is_first: bool) -> list[bytes]:
    """The lines that begin in a stretch, which is a byte behind the piece's start; one that does not end in the piece is left out."""
    # What stands before the first line end began before the stretch.
    first = 0 if is_first else piece.find(b"\n") + 1
    if not is_first and not first:
        return []
    found = []
    behind = length if is_first else length + 1
    while first < behind:
        end = piece.find(b"\n", first)
        if end < 0:
            break
        found.append(piece[first:end].removesuffix(b"\r"))
        first = end + 1
    return found
