"""The only module that uses private attributes of PySpark and Py4J.

PySpark has no public access to Hadoop's file systems, to Java's classes, or to the state of its JVM. A new release of
PySpark may remove any attribute that is used here, so `pyproject.toml` limits the version, and `test_internals.py`
checks each attribute.
"""

from __future__ import annotations

import os
from typing import Any, Final

from pyspark import SparkConf, SparkContext
from pyspark.sql import DataFrame, SparkSession

# ruff: noqa: SLF001

_CACHED_JAVA_CLASSES: Final = ("org.apache.spark.sql.functions", "functions", "PythonUtils")


def is_spark_running() -> bool:
    """Return whether this process has a Spark context that has not been stopped."""
    return SparkContext._active_spark_context is not None


def is_jvm_running() -> bool:
    """Return whether this process already has a JVM, from an earlier session or from spark-submit."""
    return SparkContext._gateway is not None or "PYSPARK_GATEWAY_PORT" in os.environ


def read_submitted_settings() -> dict[str, str]:
    """Return the settings with which the running JVM was started, by spark-submit or an earlier session."""
    SparkContext._ensure_initialized()
    return dict(SparkConf().getAll())


def has_jvm(spark: SparkSession) -> bool:
    """Return whether the driver's JVM can be called, which is not so over Spark Connect."""
    return "_jvm" in vars(spark)


def get_jvm(spark: SparkSession) -> Any:
    """Return Py4J's view of the driver's JVM, whose attributes are the Java packages."""
    return spark._jvm


def get_hadoop_configuration(spark: SparkSession) -> Any:
    """Return the Hadoop `Configuration` object of a session."""
    return spark._jsc.hadoopConfiguration()


def create_dataframe_from_lines(spark: SparkSession, lines: list[str]) -> DataFrame:
    """Create a data frame of `lines`, in the column `value`, that Spark can evaluate without running a task.

    `createDataFrame` would need a task, because its rows come from Python. No line may contain a line feed.
    """
    jvm = get_jvm(spark)
    # Java splits the text, because one call to Java takes longer than splitting many lines.
    java_lines = jvm.java.util.regex.Pattern.compile("\n").splitAsStream("\n".join(lines)).toList()
    dataset = spark._jsparkSession.createDataset(java_lines, jvm.org.apache.spark.sql.Encoders.STRING())
    return DataFrame(dataset.toDF(), spark)


def pin_partitions(frame: DataFrame) -> DataFrame:
    """Plan a frame now, and return a frame whose queries all read these partitions. No data is read or cached."""
    spark = frame.sparkSession
    dataset: Any = frame._jdf
    rows = dataset.queryExecution().toRdd()
    return DataFrame(spark._jsparkSession.internalCreateDataFrame(rows, dataset.schema(), False), spark)


def cache_java_function_lookups(spark: SparkSession) -> None:
    """Cache the Java methods behind `pyspark.sql.functions`.

    PySpark looks up the class and the method at every call, which is half of all calls to Java while a plan is built.
    """
    jvm = get_jvm(spark)
    for name in _CACHED_JAVA_CLASSES:
        if jvm is not None and name not in vars(jvm):
            setattr(jvm, name, _CachedJavaClass(getattr(jvm, name)))


class _CachedJavaClass:
    """Proxy of a Java class that looks up each member only once."""

    def __init__(self, java_class: object) -> None:
        self._java_class = java_class

    def __getattr__(self, name: str) -> object:
        member = vars(self)[name] = getattr(self._java_class, name)
        return member
