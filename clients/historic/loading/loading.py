"""Entry points for loading parts into a running broker, or into the data directory of a stopped broker."""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from pyoxigraph import RdfFormat

from triplewire.clients.historic.part_files import (
    DownloadFileFunction,
    NQuadsPartFiles,
    PartFilesError,
    is_local_path,
)
from triplewire.clients.sparql import SparqlClient

from .corrections import Correction, send_corrections
from .online import LoadSummary, OnlineLoader, OnlineLoadSettings
from .resume import START_POSITION, locate_progress_file

if TYPE_CHECKING:
    from pyspark.sql import SparkSession

    from triplewire.broker.dataset.offline import OfflineRdfLoader


_JAVA_FILE_NOT_FOUND = "java.io.FileNotFoundException"


def open_part_files(directory: str, spark: Callable[[], SparkSession] | None = None) -> NQuadsPartFiles:
    """Open the N-Quads files (parts) that a mapping wrote into `directory`.

    `spark` is called for a session only if the directory is not local.

    Raises:
        PartFilesError: The directory has no parts, or the parts are incomplete.
    """
    if is_local_path(directory) or spark is None:
        return NQuadsPartFiles(directory)
    return NQuadsPartFiles(directory, create_hadoop_fetcher(spark(), directory))


def load_into_broker(
    files: NQuadsPartFiles,
    client: SparqlClient,
    url: str,
    settings: OnlineLoadSettings | None = None,
    *,
    corrections: Sequence[Correction] = (),
    restart: bool = False,
    has_lines: Callable[[int], bool] = lambda _: True,
    on_write: Callable[[], None] = lambda: None,
    on_progress: Callable[[int], None] = lambda _: None,
) -> LoadSummary:
    """Send the N-Quads in `files` to the running broker at `url`, resuming where an earlier load stopped.

    See `OnlineLoader.run` for the exceptions.

    `corrections` are sent first. The saved progress is ignored with `restart`, or if `has_lines` says that the dataset
    no longer has that number of first lines. `on_write` is called when the broker may have changed the dataset,
    and `on_progress` receives the total number of loaded lines.
    """
    settings = settings or OnlineLoadSettings()
    destination = url if settings.target_graph is None else f"{url} {settings.target_graph}"
    progress = locate_progress_file(files.directory, files.manifest_hash, destination, os.environ)
    sent_count = 0 if restart else progress.read().count_lines(files)
    if restart or (sent_count and not has_lines(sent_count)):
        progress.save(START_POSITION)
    send_corrections(corrections, client, settings.retry_timeout_s, on_write)
    summary = OnlineLoader(client, files, progress, settings, on_progress=on_progress, on_write=on_write).run()
    if summary.restarted_after_data_loss:
        send_corrections(corrections, client, settings.retry_timeout_s)
    return summary


def load_into_data_directory(
    files: NQuadsPartFiles,
    data: Path,
    *,
    engine: str | None = None,
    graph: str | None = None,
    on_progress: Callable[[int], None] = lambda _: None,
    before_load: Callable[[OfflineRdfLoader], Sequence[Correction]] = lambda _: (),
) -> float:
    """Bulk-load the N-Quads files into the data directory of a stopped broker, and return the seconds taken.

    A new directory gets one snapshot. An existing directory gets journal records for the new quads only.
    `on_progress` receives the total number of bytes read. An interrupted load starts from the beginning and
    gives the same result. `before_load` may read the store while the directory is locked, and returns the
    corrections to apply first.

    Raises:
        StoreError: A broker uses the directory, or the directory cannot be written.
        JournalDamaged: The directory's journal is damaged.
        PartFilesError: The parts cannot be read. Nothing but the corrections was loaded.
    """
    # Imported here, so that loading into a running broker does not import the store.
    from triplewire.broker.dataset.offline import OfflineRdfLoader

    started_at = time.monotonic()
    bytes_read = 0

    def count_bytes(size: int) -> None:
        nonlocal bytes_read
        bytes_read += size
        on_progress(bytes_read)

    with OfflineRdfLoader(data, engine) as loader:
        loader.replace_quads((each.removed_quads, each.added_quads) for each in before_load(loader))
        try:
            source = files.open_concatenated(count_bytes)
            loader.load(source, RdfFormat.N_QUADS, files.directory, graph, may_have_markers=False)
        except SyntaxError as error:
            raise PartFilesError(f"{files.directory}: {error}") from error
    return time.monotonic() - started_at


def create_hadoop_fetcher(spark: SparkSession, directory: str) -> DownloadFileFunction:
    """Return a function that downloads a file of `directory` (HDFS, S3, ...), or raises FileNotFoundError."""
    from py4j.protocol import Py4JJavaError

    from triplewire.clients.historic.spark.failures import describe_spark_failure
    from triplewire.clients.historic.spark.internals import get_hadoop_configuration, get_jvm

    def fetch(name: str, target: Path) -> None:
        jvm = get_jvm(spark)
        remote_path = jvm.org.apache.hadoop.fs.Path(directory.rstrip("/"), name)
        local_copy = jvm.org.apache.hadoop.fs.Path(target.resolve().as_uri())
        try:
            file_system = remote_path.getFileSystem(get_hadoop_configuration(spark))
            # The last argument selects the raw local file system, which writes no .crc file.
            file_system.copyToLocalFile(False, remote_path, local_copy, True)
        except Py4JJavaError as error:
            cause = error.java_exception
            if cause.getClass().getName() == _JAVA_FILE_NOT_FOUND:
                raise FileNotFoundError(f"{directory}/{name}") from error
            raise PartFilesError(f"{directory}/{name} can't be read: {describe_spark_failure(error)}") from error

    return fetch
