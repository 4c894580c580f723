"""Turns Spark's failures, which come with hundreds of lines of Java stack, into one line with the remedy."""

from __future__ import annotations

import os
import re
import socket
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

import pyspark
from py4j.protocol import Py4JError, Py4JJavaError
from pyspark.errors import PySparkException

from triplewire.clients.historic.errors import HistoryError, SourceError
from triplewire.clients.historic.plan import BUILT_IN_FORMATS

_MASTER_REGEX: Final = re.compile(
    r"local(?:\[(?:\*|[1-9][0-9]*)(?:\s*,\s*[0-9]+)?\])?|local-cluster\[.+\]|yarn|(?:spark|k8s)://.+"
)
_MASTER_CONNECT_TIMEOUT_S: Final = 10
_MAX_MESSAGE_CHARS: Final = 300
_ADD_JAR: Final = "with the Spark setting spark.jars.packages"
_LOST_JAVA: Final = "Spark's Java process has ended"
_REMEDY_BY_PATTERN: Final = {
    "ClassNotFound|NoClassDefFound|No suitable driver|No FileSystem for": f"add the missing jar {_ADD_JAR}",
    "No module named|PACKAGE_NOT_INSTALLED": (
        "this job runs Python on the executors, so install triplewire[spark] there, or name such a Python in "
        "PYSPARK_PYTHON"
    ),
    "FILE_NOT_EXIST": "all machines must reach the files, which must not change during the job",
    f"OutOfMemoryError|{_LOST_JAVA}": "check the Spark settings spark.driver.memory and spark.executor.memory",
    "getSubject is": "this Java is too new for this Spark, so set JAVA_HOME to Java 17 or 21",
}
# The first line without indentation after the frames of a traceback.
_PYTHON_ERROR_REGEX: Final = re.compile(r'^ +File ".*\n(?: .*\n)*([\w.]+(?:: .*)?)$', re.MULTILINE)
_JAVA_CAUSE_REGEX: Final = re.compile(r"^Caused by: (.+)", re.MULTILINE)
_PREAMBLE_REGEX: Final = re.compile(r"\AAn error occurred while calling .*\n: |Job aborted due to .*?executor \w+\): ")
_NOISE_REGEX: Final = re.compile(r"org\.apache\.spark\.Spark\w*Exception: |\s*SQLSTATE: \w+|It is possible the under.*")


def describe_spark_failure(error: BaseException) -> str:
    """Return the cause of a Spark error in one line, with the remedy if one is known."""
    cause = _find_cause(error)
    if "S3AFileSystem not found" in cause:
        return f"the jars for S3 are missing: add them {_ADD_JAR}=org.apache.hadoop:hadoop-aws:{find_hadoop_version()}"
    if 'No FileSystem for scheme "s3"' in cause:
        return "Spark's scheme for S3 is s3a://"
    if "DATA_SOURCE_NOT_FOUND" in cause:
        return (
            f"the format is not one of {', '.join(BUILT_IN_FORMATS)}, and Spark does not know it: "
            f"add its jar {_ADD_JAR}"
        )
    remedy = next((remedy for pattern, remedy in _REMEDY_BY_PATTERN.items() if re.search(pattern, cause)), None)
    return f"{cause}: {remedy}" if remedy else cause


def _find_cause(error: BaseException) -> str:
    """Return the last line of a Python worker's traceback, or else Java's first message and its root cause."""
    if isinstance(error, Py4JError) and not isinstance(error, Py4JJavaError) and "Trace:" not in str(error):
        return _LOST_JAVA
    try:
        text = str(error).strip()
    except (Py4JError, OSError):  # The text comes from Java.
        return _LOST_JAVA
    if python_errors := _PYTHON_ERROR_REGEX.findall(text):
        return _shorten(python_errors[-1])
    message = _shorten(_PREAMBLE_REGEX.sub("", text).partition("\n")[0])
    root_cause = _shorten("".join(_JAVA_CAUSE_REGEX.findall(text)[-1:]))
    return message if root_cause in message else f"{message} ({root_cause})"


def _shorten(message: str) -> str:
    return _NOISE_REGEX.sub("", message)[:_MAX_MESSAGE_CHARS].rstrip(" .")


def find_hadoop_version() -> str:
    """Return the version of the Hadoop jars that come with Spark, or a placeholder if they are not on this machine."""
    jars = Path(os.environ.get("SPARK_HOME") or Path(pyspark.__file__).parent, "jars")
    return next(
        (jar.stem.removeprefix("hadoop-client-api-") for jar in jars.glob("hadoop-client-api-*.jar")),
        "VERSION",
    )


@contextmanager
def translate_read_errors(problem: str) -> Iterator[None]:
    """Translate a Spark error in the block into a `SourceError` whose message starts with `problem`."""
    try:
        yield
    except (PySparkException, Py4JJavaError) as error:
        raise SourceError(f"{problem}: {describe_spark_failure(error)}") from error


def check_master(master: str) -> None:
    """Check a master URL before Java starts, because Spark takes up to a minute to fail.

    Raises:
        HistoryError: Spark cannot use the master.
    """
    if master.startswith("sc://"):
        raise HistoryError(
            f"{master} is a Spark Connect server: use map_to_quads from Python, or name the cluster's master"
        )
    if not _MASTER_REGEX.fullmatch(master):
        raise HistoryError(f"{master!r} is not a Spark master: write local[*], spark://HOST:7077, yarn or k8s://URL")
    if master.startswith("spark://") and not any(map(_is_listening, master.removeprefix("spark://").split(","))):
        raise HistoryError(f"no Spark master answers at {master}: check the host and the port, which is usually 7077")


def _is_listening(address: str) -> bool:
    with suppress(OSError, ValueError):
        url = urlsplit(f"//{address}")
        socket.create_connection((url.hostname, url.port or 0), _MASTER_CONNECT_TIMEOUT_S).close()
        return True
    return False
