"""The versions of Spark that the import and the archive support."""

from __future__ import annotations

import re
from typing import Final

from triplewire.clients.historic.errors import HistoryError

# Earlier versions lack the variant type and Python data sources.
MIN_SPARK_VERSION: Final = (4, 0)


def check_installed_spark() -> None:
    """Raise `HistoryError` if PySpark is too old, or `ModuleNotFoundError` if it is missing."""
    import pyspark

    check_spark_version(pyspark.__version__)


def check_spark_version(version: str) -> None:
    """Raise `HistoryError` if a version of Spark, such as `4.0.1-amzn-0`, is too old."""
    if tuple(map(int, re.findall("[0-9]+", version)[:2])) < MIN_SPARK_VERSION:
        oldest = ".".join(map(str, MIN_SPARK_VERSION))
        raise HistoryError(f"Spark {version} is too old: Triplewire needs Spark {oldest} or newer")
