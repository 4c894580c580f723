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
from py4j.protocol import Py4JJavaError
from pyspark.errors import PySparkException

from triplewire.clients.historic.errors import HistoryError, SourceError
from triplewire.clients.historic.plan import BUILT_IN_FORMATS

_MASTER_REGEX: Final = re.compile(
    r"local(?:\[(?:\*|[1-9][0-9]*)(?:\s*,\s*[0-9]+)?\])?|local-cluster\[.+\]|yarn|(?:spark|k8s)://.+"
)
_MASTER_CONNECT_TIMEOUT_S: Final = 10
_MAX_MESSAGE_CHARS: Final = 300
_ADD_JAR: Final = "with the Spark setting spark.jars.packages"


def describe_spark_failure(error: Exception) -> str:
    """Return the cause of a Spark error in one line and, if a jar is missing, how to add it."""
    text = str(error.java_exception.toString() if isinstance(error, Py4JJavaError) else error).strip()
    cause = text.partition("\n")[0][:_MAX_MESSAGE_CHARS]
    if "S3AFileSystem not found" in cause:
        return f"the jars for S3 are missing: add them {_ADD_JAR}=org.apache.hadoop:hadoop-aws:{find_hadoop_version()}"
    if 'No FileSystem for scheme "s3"' in cause:
        return "Spark's scheme for S3 is s3a://"
    if "DATA_SOURCE_NOT_FOUND" in cause:
        return (
            f"the format is not one of {', '.join(BUILT_IN_FORMATS)}, and Spark does not know it: "
            f"add its jar {_ADD_JAR}"
        )
    if re.search("ClassNotFoundException|NoClassDefFoundError|No suitable driver|No FileSystem for", cause):
        return f"{cause}: add the missing jar {_ADD_JAR}"
    return cause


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
