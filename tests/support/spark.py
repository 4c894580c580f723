"""The Spark session that all tests of a process share, and the settings for tests that start their own."""

from __future__ import annotations

import os
import shlex
import sys
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from pathlib import Path

    from pyspark.sql import DataFrame, SparkSession

# Short runs spend much of their time in Java's optimizing compiler, in verifying classes, and in growing the metaspace.
FAST_JVM_START = (
    "-XX:TieredStopAtLevel=1 -XX:+UnlockDiagnosticVMOptions -XX:-BytecodeVerificationRemote"
    " -XX:MetaspaceSize=256m -XX:ReservedCodeCacheSize=240m -XX:+UseSerialGC"
)
# For a few rows, generating and optimizing code takes longer than running it.
INTERPRETED = {
    "spark.sql.adaptive.enabled": "false",
    "spark.sql.codegen.factoryMode": "NO_CODEGEN",
    "spark.sql.codegen.wholeStage": "false",
    "spark.sql.constraintPropagation.enabled": "false",
    "spark.sql.subexpressionElimination.enabled": "false",
}
SMALL_JOBS = {
    **INTERPRETED,
    "spark.sql.artifact.isolation.enabled": "false",
    "spark.sql.maxPlanStringLength": "0",
    "spark.sql.ui.explainMode": "simple",
    "spark.sql.shuffle.partitions": "2",
    "spark.default.parallelism": "2",
    "spark.sql.extensions.test.loadFromCp": "false",  # skips registering MLlib's functions
    "spark.ui.enabled": "false",
    "spark.driver.memory": "1g",
    "spark.driver.extraJavaOptions": FAST_JVM_START,
    "spark.executor.extraJavaOptions": FAST_JVM_START,
}

_session: SparkSession | None = None


def write_worker_launcher(folder: Path) -> str:
    """Write a script for PYSPARK_PYTHON that starts Spark's Python workers twice as fast, and return its path.

    Spark puts a zip file of PySpark's sources on PYTHONPATH, which each worker compiles again. Without it, workers
    import the installed package. Spark gives a streaming worker a fixed ten seconds to start, which a busy machine can
    exceed.
    """
    launcher = folder / "worker-python"
    path = shlex.quote(os.environ.get("PYTHONPATH", ""))
    launcher.write_text(
        f'#!/bin/sh\nexport PYTHONPATH={path} OMP_NUM_THREADS=1\nexec {shlex.quote(sys.executable)} "$@"\n'
    )
    launcher.chmod(0o755)
    return str(launcher)


def shared_session(tmp_path_factory: pytest.TempPathFactory) -> SparkSession:
    """Return the session of this process, and start it on the first call.

    A process has only one Spark context, so no test may stop the session. Java exits with the process.
    The session interprets expressions, as the command line does for small inputs.
    """
    global _session  # noqa: PLW0603 - one for the process
    if _session is None:
        from triplewire.clients.historic.spark.session import spark_session

        folder = tmp_path_factory.mktemp("spark")
        settings = {
            **SMALL_JOBS,
            "spark.local.dir": str(folder),
            "spark.sql.warehouse.dir": str(folder / "tables"),
            "spark.sql.adaptive.coalescePartitions.enabled": "false",
            "spark.driver.extraJavaOptions": f"{FAST_JVM_START} -Xms1g -XX:+UseTransparentHugePages",
            "spark.sql.dataFrameQueryContext.enabled": "false",  # takes a stack trace for each expression
        }
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("PYSPARK_PYTHON", write_worker_launcher(folder))
            _session = spark_session("local[2]", "tests", settings, value_count=0)
    return _session


def describe_plans(frame: DataFrame) -> str:
    """Return the text of a frame's plans, which the shared session otherwise leaves out."""
    key = "spark.sql.maxPlanStringLength"
    frame.sparkSession.conf.unset(key)
    try:
        return frame._jdf.queryExecution().toString()
    finally:
        frame.sparkSession.conf.set(key, SMALL_JOBS[key])


def s3_settings(endpoint: str) -> dict[str, str]:
    """Return Hadoop's settings for a local S3 server, with which it looks nowhere else for credentials or a region."""
    return {
        "fs.s3a.endpoint": endpoint,
        "fs.s3a.endpoint.region": "us-east-1",
        "fs.s3a.path.style.access": "true",
        "fs.s3a.aws.credentials.provider": "org.apache.hadoop.fs.s3a.SimpleAWSCredentialsProvider",
        "fs.s3a.access.key": "test-key",
        "fs.s3a.secret.key": "test-secret",
    }
