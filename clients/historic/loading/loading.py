"""Loads parts into a broker: a running one, going on where a load before came to, or the directory of a stopped one."""

from __future__ import annotations

import os
import time
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING

from pyoxigraph import RdfFormat

from triplewire.clients.historic.part_files import Fetch, PartFiles, PartsError, is_local

from .online import Loaded, OnlineLoad, OnlineSettings
from .resume import START, progress_file

if TYPE_CHECKING:
    from pyspark.sql import SparkSession

    from triplewire.clients.sparql import SparqlClient


_MISSING = "java.io.FileNotFoundException"


def open_parts(directory: str, spark: Callable[[], SparkSession] | None = None) -> PartFiles:
    """The parts in a directory; `spark` is asked for a session where that is no folder of this machine.

    Raises:
        PartsError: there are none, or they were never finished.
    """
    if is_local(directory) or spark is None:
        return PartFiles(directory)
    return PartFiles(directory, fetch_with(spark(), directory))


def load_into_broker(  # noqa: PLR0913 - three are what and where, three have defaults
    files: PartFiles,
    client: SparqlClient,
    url: str,
    settings: OnlineSettings | None = None,
    *,
    anew: bool = False,
    told: Callable[[int], None] = lambda _: None,
) -> Loaded:
    """Load what is not yet loaded; `url` is the client's.  See `OnlineLoad.run` for what is raised.

    With `anew` what was loaded before is loaded again.  `told` hears of the lines that are loaded, all in all.
    """
    settings = settings or OnlineSettings()
    destination = url if settings.graph is None else f"{url} {settings.graph}"
    progress = progress_file(files.directory, files.hash, destination, os.environ)
    if anew:
        progress.keep(START)
    return OnlineLoad(client, files, progress, settings, told=told).run()


def load_offline(
    files: PartFiles,
    data: Path,
    *,
    engine: str | None = None,
    graph: str | None = None,
    told: Callable[[int], None] = lambda _: None,
) -> float:
    """Load all parts into the directory of a stopped broker, at the speed of Oxigraph's bulk loader.

    That makes one snapshot where the directory is new, else changes, and of what is new only.
    `told` hears of the bytes read, all in all.  Returns the seconds that it took.  A load that was interrupted is
    started again from its beginning, and comes to the same.

    Raises:
        StoreError: a broker has the directory, or it can't be written.
        JournalDamaged: what is kept there can't be trusted.
        PartsError: the parts can't be read; nothing of them is there.
    """
    # Here, so that loading into a running broker loads no engine.
    from triplewire.broker.dataset.offline import OfflineLoad  # noqa: PLC0415

    began, read = time.monotonic(), 0

    def heard(size: int) -> None:
        nonlocal read
        read += size
        told(read)

    with OfflineLoad(data, engine) as into:
        try:
            into.load(files.stream(heard), RdfFormat.N_QUADS, files.directory, graph)
        except SyntaxError as error:
            raise PartsError(f"{files.directory}: {error}") from error
    return time.monotonic() - began


def fetch_with(spark: SparkSession, directory: str) -> Fetch:
    """Copies files of that directory (HDFS, S3, ...) to this machine; one that is not there is a FileNotFoundError."""
    from py4j.protocol import Py4JJavaError  # noqa: PLC0415 - parts in a folder are loaded without Spark

    from triplewire.clients.historic.spark.internals import get_hadoop_configuration, get_jvm  # noqa: PLC0415

    def fetch(name: str, to: Path) -> None:
        java = get_jvm(spark)
        there = java.org.apache.hadoop.fs.Path(directory.rstrip("/"), name)
        here = java.org.apache.hadoop.fs.Path(to.resolve().as_uri())
        try:
            system = there.getFileSystem(get_hadoop_configuration(spark))
            # The raw local file system: no .crc file beside the copy
            system.copyToLocalFile(False, there, here, True)
        except Py4JJavaError as error:
            cause = error.java_exception
            if cause.getClass().getName() == _MISSING:
                raise FileNotFoundError(f"{directory}/{name}") from error
            raise PartsError(f"{directory}/{name} can't be read: {cause.getMessage()!s:.300}") from error

    return fetch
