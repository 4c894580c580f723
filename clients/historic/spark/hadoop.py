"""Lists, reads, writes and removes small files in a folder of Hadoop's file systems: a local one, hdfs://, s3a://, ..."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing, contextmanager
from typing import Any

from py4j.protocol import Py4JJavaError
from pyspark.sql import SparkSession

from triplewire.clients.historic.errors import HistoryError

from .internals import get_hadoop_configuration, get_jvm


class Folder:
    """A directory wherever Spark can write; a path without a scheme is of Spark's default file system."""

    def __init__(self, spark: SparkSession, path: str) -> None:
        self._java = get_jvm(spark)
        self.path = path.rstrip("/") or "/"
        with self._errors("opened"):
            self._folder: Any = self._java.org.apache.hadoop.fs.Path(self.path)
            self._system = self._folder.getFileSystem(get_hadoop_configuration(spark))

    @property
    def uri(self) -> str:
        """Its whole name: what Spark tells of the files in it begins with that."""
        return str(
            self._folder.makeQualified(self._system.getUri(), self._system.getWorkingDirectory()).toUri()
        )

    def has(self, name: str) -> bool:
        """Whether there is a file or directory of that name in it."""
        with self._errors("read"):
            return bool(self._system.exists(self._path(name)))

    def names(self, folder: str = ".", start: str = "") -> list[str]:
        """What is in it, or in a folder below it, and begins like this, in order; nothing where that is not there."""
        if not self.has(folder):
            return []
        with self._errors("read"):
            found = [
                str(status.getPath().getName()) for status in self._system.listStatus(self._path(folder))
            ]
        return sorted(name for name in found if name.startswith(start))

    def remove(self, name: str) -> None:
        """A file, or a directory with all in it; nothing where there is none."""
        with self._errors("removed"):
            self._system.delete(self._path(name), True)

    def write(self, name: str, data: bytes) -> None:
        """A file that is there whole or not at all, as far as the file system can promise it."""
        with self._errors("written"):
            half = self._path(f".{name}.unfinished")
            with closing(self._system.create(half, True)) as stream:
                stream.write(data)
            self._system.delete(self._path(name), False)
            if not self._system.rename(half, self._path(name)):
                raise HistoryError(f"{self.path}/{name} can't be written: the file system refused the name")

    def at(self, name: str) -> str:
        """Where a file or folder is, for Spark."""
        return f"{self.path}/{name}"

    def read(self, name: str) -> str:
        """The whole of a file.

        Raises:
            HistoryError: it can't be read.
        """
        with self._errors("read"), closing(self._system.open(self._path(name))) as stream:
            return str(self._java.org.apache.commons.io.IOUtils.toString(stream, "UTF-8"))

    def write_new(self, name: str, text: str) -> bool:
        """A new file, in one step; False where one of that name is there, which stays.

        Raises:
            HistoryError: it can't be written.
        """
        with self._errors("written"):
            path, draft = self._path(name), self._path(f"{name}.draft")
            with closing(self._system.create(draft, True)) as stream:
                stream.write(bytearray(text.encode()))
                stream.hsync()
            # Hadoop's rename does not replace, but a local folder's does.
            return not self._system.exists(path) and bool(self._system.rename(draft, path))

    def _path(self, name: str) -> Any:
        return self._java.org.apache.hadoop.fs.Path(self._folder, name)

    @contextmanager
    def _errors(self, what: str) -> Iterator[None]:
        try:
            yield
        except Py4JJavaError as error:
            raise HistoryError(
                f"{self.path} can't be {what}: {error.java_exception.getMessage()!s:.300}"
            ) from error
