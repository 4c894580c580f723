"""Lists, reads, writes and removes small files on any Hadoop file system, such as a local disk, hdfs:// or s3a://."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

from py4j.protocol import Py4JJavaError
from pyspark.sql import SparkSession

from triplewire.clients.historic.errors import HistoryError

from .failures import describe_spark_failure
from .internals import get_hadoop_configuration, get_jvm


def open_hadoop_path(spark: SparkSession, uri: str) -> tuple[Any, Any]:
    """Return the Hadoop `FileSystem` and `Path` of a file."""
    jvm = get_jvm(spark)
    path = jvm.org.apache.hadoop.fs.Path(jvm.java.net.URI(uri))
    return path.getFileSystem(get_hadoop_configuration(spark)), path


def download_file(spark: SparkSession, uri: str, target: Path) -> None:
    """Copy a file to this machine, without Hadoop's checksum file. Raises `Py4JJavaError`."""
    file_system, path = open_hadoop_path(spark, uri)
    file_system.copyToLocalFile(False, path, open_hadoop_path(spark, target.as_uri())[1], True)


class HadoopFolder:
    """A directory on a Hadoop file system. A path without a scheme is on Spark's default file system."""

    def __init__(self, spark: SparkSession, path: str) -> None:
        self._jvm = get_jvm(spark)
        self.path = path.rstrip("/") or "/"
        with self._translate_java_errors("opened"):
            self._hadoop_path: Any = self._jvm.org.apache.hadoop.fs.Path(self.path)
            self._file_system = self._hadoop_path.getFileSystem(get_hadoop_configuration(spark))

    @property
    def uri(self) -> str:
        """The fully qualified URI of the folder, which is the prefix of the file URIs that Spark reports."""
        return str(
            self._hadoop_path.makeQualified(self._file_system.getUri(), self._file_system.getWorkingDirectory()).toUri()
        )

    def exists(self, name: str) -> bool:
        """Return whether the folder has a file or directory with this name."""
        with self._translate_java_errors("read"):
            return bool(self._file_system.exists(self._child_path(name)))

    def list_names(self, folder: str = ".", prefix: str = "") -> list[str]:
        """Return the sorted names with `prefix` in this folder or a subfolder. A missing folder has no names."""
        if not self.exists(folder):
            return []
        with self._translate_java_errors("read"):
            names = [
                str(status.getPath().getName()) for status in self._file_system.listStatus(self._child_path(folder))
            ]
        return sorted(name for name in names if name.startswith(prefix))

    def remove(self, name: str) -> None:
        """Remove a file, or a directory with its content. A missing name is ignored."""
        with self._translate_java_errors("removed"):
            self._file_system.delete(self._child_path(name), True)

    def write(self, name: str, data: bytes) -> None:
        """Create or replace a file through a rename, which is atomic if the file system allows that."""
        with self._translate_java_errors("written"):
            temporary_path = self._child_path(f".{name}.unfinished")
            with closing(self._file_system.create(temporary_path, True)) as stream:
                stream.write(data)
            self._file_system.delete(self._child_path(name), False)
            if not self._file_system.rename(temporary_path, self._child_path(name)):
                raise HistoryError(f"{self.path}/{name} can't be written: renaming the temporary file failed")

    def upload(self, local_folder: Path, name: str) -> None:
        """Copy a local folder with its content to a new subfolder."""
        with self._translate_java_errors("written"):
            source = self._jvm.org.apache.hadoop.fs.Path(self._jvm.java.net.URI(local_folder.as_uri()))
            self._file_system.copyFromLocalFile(False, False, source, self._child_path(name))

    def path_of(self, name: str) -> str:
        """Return the path of a file or subfolder, in the form that Spark takes."""
        return f"{self.path}/{name}"

    def read(self, name: str) -> str:
        """Return the content of a UTF-8 text file.

        Raises:
            HistoryError: The file cannot be read.
        """
        with (
            self._translate_java_errors("read"),
            closing(self._file_system.open(self._child_path(name))) as stream,
        ):
            return str(self._jvm.org.apache.commons.io.IOUtils.toString(stream, "UTF-8"))

    def write_if_absent(self, name: str, text: str) -> bool:
        """Create a file atomically. If the name already exists, leave that file unchanged and return False.

        Raises:
            HistoryError: The file cannot be written.
        """
        with self._translate_java_errors("written"):
            path, draft = self._child_path(name), self._child_path(f"{name}.draft")
            with closing(self._file_system.create(draft, True)) as stream:
                stream.write(bytearray(text.encode()))
                stream.hsync()
            # HDFS does not rename over an existing file, but the local file system does.
            return not self._file_system.exists(path) and bool(self._file_system.rename(draft, path))

    def _child_path(self, name: str) -> Any:
        return self._jvm.org.apache.hadoop.fs.Path(self._hadoop_path, name)

    @contextmanager
    def _translate_java_errors(self, action: str) -> Iterator[None]:
        try:
            yield
        except Py4JJavaError as error:
            raise HistoryError(f"{self.path} can't be {action}: {describe_spark_failure(error)}") from error
