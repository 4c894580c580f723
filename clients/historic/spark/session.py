"""The Spark session, with the settings that this package needs: UTC, ANSI mode, and locally quiet logs and loopback."""

from __future__ import annotations

import math
import os
import re
import sys
import warnings
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from importlib import import_module, resources
from pathlib import Path
from types import MappingProxyType
from typing import TYPE_CHECKING, Final, TypeAlias

from py4j.protocol import Py4JJavaError
from pyspark.errors import PySparkException
from pyspark.sql import DataFrame, SparkSession

from triplewire.clients.historic.errors import HistoryError

from .failures import check_master, describe_spark_failure
from .internals import cache_java_function_lookups, is_jvm_running, is_spark_running, read_submitted_settings
from .java import set_java_home

if TYPE_CHECKING:
    import pyarrow as pa

Session: TypeAlias = SparkSession  # For modules that must not import pyspark.


NO_SETTINGS: Final[Mapping[str, str]] = MappingProxyType({})
_REQUIRED_SETTINGS: Final = {
    # The mapping converts times with a zone explicitly. All other times are parsed and shown in UTC.
    "spark.sql.session.timeZone": "UTC",
    # A failed cast is an error unless the plan uses a try_ function, so no value is lost silently.
    "spark.sql.ansi.enabled": "true",
    # A file may have both the columns `Time` and `time`.
    "spark.sql.caseSensitive": "true",
    # By default Spark decodes only seven charsets, and invalid bytes fail the job instead of rejecting their row.
    "spark.sql.legacy.javaCharsets": "true",
    "spark.sql.legacy.codingErrorAction": "true",
}
_DEFAULT_SETTINGS: Final = {
    "spark.ui.showConsoleProgress": "false",
    "spark.log.level": "WARN",
    # Recording the call site of each expression takes two thirds of the time to build it.
    "spark.python.sql.dataFrameDebugging.enabled": "false",
}
_LOCAL_MODE_SETTINGS: Final = {
    "spark.ui.enabled": "false",
    # The command reports the cause of a failure. Spark would log it too, with hundreds of lines of stack.
    "spark.log.level": "OFF",
    "spark.driver.memory": "2g",
}
# The addresses in `spark-defaults.conf` are meant for a cluster, and do not replace these.
_LOOPBACK_SETTINGS: Final = {
    "spark.driver.bindAddress": "127.0.0.1",
    "spark.driver.host": "127.0.0.1",
}
_DRIVER_JAVA_OPTIONS_KEY: Final = "spark.driver.extraJavaOptions"
_EXECUTOR_JAVA_OPTIONS_KEY: Final = "spark.executor.extraJavaOptions"
# A mapping with many rules becomes one long method, and by default Java never compiles a method of over 8,000
# bytes.
_JIT_HUGE_METHODS_JVM_OPTION: Final = "-XX:-DontCompileHugeMethods"
# The default collector keeps pauses short, which a batch job does not need, and is a tenth slower.
_THROUGHPUT_GC_JVM_OPTION: Final = "-XX:+UseParallelGC"
# A local job is tuned by its number of values (`input_size.py`). Below the first number, generating code costs more
# than it saves. Below the second, so does Java's optimizing compiler.
_MAX_INTERPRETED_VALUES: Final = 15_000
_MAX_QUICK_COMPILER_VALUES: Final = 250_000
# Without the optimizing compiler, Java shrinks its code cache to 48 MB. Spark overflows that, and is compiled again and
# again.
_QUICK_COMPILER_JVM_OPTIONS: Final = "-XX:TieredStopAtLevel=1 -XX:ReservedCodeCacheSize=240m"
# By default, the optimizing compiler spends most of its time on Spark's planner. With ten times the thresholds and less
# inlining, it takes a third of that time, and the tasks are as fast.
_SELECTIVE_COMPILER_JVM_OPTIONS: Final = (
    "-XX:Tier4InvocationThreshold=50000 -XX:Tier4MinInvocationThreshold=20000 -XX:Tier4CompileThreshold=150000"
    " -XX:Tier4BackEdgeThreshold=400000 -XX:MaxInlineLevel=6 -XX:FreqInlineSize=100 -XX:InlineSmallCode=1000"
)
# Below this number, starting, planning and compiling are a large part of the job.
_MAX_SMALL_JOB_VALUES: Final = 10_000_000
_INTERPRETER_SETTINGS: Final = {
    "spark.sql.codegen.wholeStage": "false",
    "spark.sql.codegen.factoryMode": "NO_CODEGEN",
    "spark.sql.shuffle.partitions": "1",
    "spark.sql.subexpressionElimination.enabled": "false",
}
_SMALL_JOB_SETTINGS: Final = {
    "spark.sql.shuffle.partitions": "2",
    # Adaptive execution plans again after each stage.
    "spark.sql.adaptive.enabled": "false",
    "spark.sql.constraintPropagation.enabled": "false",
    # The plan texts are only for Spark's web UI, which is disabled.
    "spark.sql.maxPlanStringLength": "0",
    "spark.sql.ui.explainMode": "simple",
    "spark.sql.artifact.isolation.enabled": "false",
    # Spark's only built-in extension spends two seconds registering MLlib's functions. Extensions in
    # spark.sql.extensions are still loaded.
    "spark.sql.extensions.test.loadFromCp": "false",
}
# Skipping bytecode verification speeds up the loading of Spark's classes. A large initial metaspace avoids a full
# garbage collection each time that it grows. The default symbol table is far too small for the names in 18,000 classes.
_SMALL_JOB_JVM_OPTIONS: Final = (
    "-XX:+IgnoreUnrecognizedVMOptions -XX:+UnlockDiagnosticVMOptions"
    " -XX:-BytecodeVerificationRemote -XX:MetaspaceSize=256m"
    " -XX:+UnlockExperimentalVMOptions -XX:SymbolTableSize=524288"
)
_SMALL_JOB_GC_JVM_OPTION: Final = "-XX:+UseSerialGC"
_GC_JVM_OPTION_REGEX: Final = re.compile(r"-XX:\+Use\w+GC")
# Before Java 18, the default charset depends on the locale.
_UTF_8_JVM_OPTION: Final = "-Dfile.encoding=UTF-8"


def spark_session(
    master: str,
    name: str,
    settings: Mapping[str, str] = NO_SETTINGS,
    *,
    value_count: float = math.inf,
) -> SparkSession:
    """Start a Spark session, or return the existing session of this process.

    Args:
        master: Spark's master URL, such as `local[*]`, `spark://host:7077` or `yarn`. If empty,
            spark-submit's is used.
        name: Name of the Spark application.
        settings: Spark settings, which override `spark-defaults.conf`. A local driver has 2g of memory by default.
        value_count: Number of values in the input, for which a local session is tuned.

    Raises:
        JavaNotFound: There is no Java 17 or newer. The message explains how to get one.
        HistoryError: The master is wrong, or Spark does not start.
    """
    if master and not is_spark_running():
        check_master(master)
    if not is_jvm_running():
        _set_launcher_environment(master)
    settings = {**_read_site_settings(), **settings}
    builder = SparkSession.builder.appName(name)
    if master:
        builder = builder.master(master)
    for key, value in build_session_settings(master, settings, value_count=value_count).items():
        builder = builder.config(key, value)
    with warnings.catch_warnings(), ThreadPoolExecutor(1) as executor:
        # This PySpark module is imported on the first use of NumPy and warns about pandas 3, which is not used
        # here.
        warnings.simplefilter("ignore", FutureWarning)
        executor.submit(import_module, "pyspark.testing.utils")
        try:
            session = builder.getOrCreate()
        except (PySparkException, Py4JJavaError) as error:
            raise HistoryError(
                f"Spark did not start; check its master and settings: {describe_spark_failure(error)}"
            ) from error
    cache_java_function_lookups(session)
    return session


def build_session_settings(
    master: str, settings: Mapping[str, str], *, value_count: float = math.inf
) -> dict[str, str]:
    """Merge the defaults, the caller's `settings` and the required settings, in increasing order of priority."""
    is_local = master.startswith("local")
    is_interpreted = is_local and value_count < _MAX_INTERPRETED_VALUES
    is_small = is_local and value_count < _MAX_SMALL_JOB_VALUES
    merged = {
        **_DEFAULT_SETTINGS,
        **(_LOCAL_MODE_SETTINGS | _LOOPBACK_SETTINGS if is_local else {}),
        **(_SMALL_JOB_SETTINGS if is_small else {}),
        **(_INTERPRETER_SETTINGS if is_interpreted else {}),
        **settings,
        **_REQUIRED_SETTINGS,
    }
    if is_local:
        user_options = merged.get(_DRIVER_JAVA_OPTIONS_KEY, "")
        default_collector = _SMALL_JOB_GC_JVM_OPTION if is_interpreted else _THROUGHPUT_GC_JVM_OPTION
        collector = () if _GC_JVM_OPTION_REGEX.search(user_options) else (default_collector,)
        compiler_options = [_JIT_HUGE_METHODS_JVM_OPTION, *([_SMALL_JOB_JVM_OPTIONS] if is_small else [])]
        if value_count < _MAX_QUICK_COMPILER_VALUES:
            compiler_options.append(_QUICK_COMPILER_JVM_OPTIONS)
        elif is_small:
            compiler_options.append(_SELECTIVE_COMPILER_JVM_OPTIONS)
        default_options = " ".join((_UTF_8_JVM_OPTION, *compiler_options, *collector, *_quiet_startup_jvm_options()))
        merged[_DRIVER_JAVA_OPTIONS_KEY] = f"{default_options} {user_options}".strip()
    merged[_EXECUTOR_JAVA_OPTIONS_KEY] = (
        f"{_JIT_HUGE_METHODS_JVM_OPTION} {merged.get(_EXECUTOR_JAVA_OPTIONS_KEY, '')}".strip()
    )
    return merged


def _read_site_settings() -> dict[str, str]:
    """Return the settings from spark-submit or `spark-defaults.conf` that this module's defaults would replace."""
    settings = read_submitted_settings() if is_jvm_running() else _read_defaults_file()
    defaults = _DEFAULT_SETTINGS | _LOCAL_MODE_SETTINGS | _SMALL_JOB_SETTINGS | _INTERPRETER_SETTINGS
    keys = (*defaults, _DRIVER_JAVA_OPTIONS_KEY, _EXECUTOR_JAVA_OPTIONS_KEY)
    return {key: settings[key].strip() for key in keys if key in settings}


def _read_defaults_file() -> dict[str, str]:
    home = os.environ.get("SPARK_HOME") or str(resources.files("pyspark"))
    file = Path(os.environ.get("SPARK_CONF_DIR") or f"{home}/conf", "spark-defaults.conf")
    if not file.is_file():
        return {}
    # In Java's properties, a backslash continues a line or escapes the next character.
    text = re.sub(r"\\(?:\n[ \t]*|(.))", r"\1", file.read_text(encoding="utf-8", errors="replace"))
    return dict(re.findall(r"(?m)^[ \t]*([\w.]+)[ \t]*[=:]?[ \t]*(.*)", text))


def _set_launcher_environment(master: str) -> None:
    """Choose Java and Python through environment variables, which are the only settings that Spark's launcher reads."""
    set_java_home()
    # The launcher is a JVM of its own, which only prints the driver's command line.
    os.environ.setdefault("SPARK_LAUNCHER_OPTS", _QUICK_COMPILER_JVM_OPTIONS)
    if master.startswith("local"):
        os.environ.setdefault("PYSPARK_PYTHON", sys.executable)
        # Otherwise Spark resolves the machine's host name and warns about the result.
        os.environ.setdefault("SPARK_LOCAL_IP", _LOOPBACK_SETTINGS["spark.driver.bindAddress"])


def _quiet_startup_jvm_options() -> list[str]:
    """Return the Java options that silence Spark's startup logs with a bundled log4j configuration file.

    Return no options if that file is missing or its path has a space.
    """
    config_file = resources.files("triplewire.conf") / "spark-logging.conf"
    if not isinstance(config_file, Path) or not config_file.is_file() or " " in str(config_file):
        return []
    return [f"-Dlog4j2.configurationFile={config_file.as_uri()}"]


def read_setting(spark: SparkSession, key: str) -> str | None:
    """Return the value of a setting, or None if the session does not reveal it, as managed services may not."""
    try:
        return spark.conf.get(key)
    except (PySparkException, Py4JJavaError):
        return None


def map_in_arrow(
    frame: DataFrame, transform: Callable[[Iterator[pa.RecordBatch]], Iterator[pa.RecordBatch]], schema: str
) -> DataFrame:
    """Apply `transform` to the Arrow batches of a frame. `schema` describes the output in SQL syntax."""
    with warnings.catch_warnings():
        # PySpark warns about pandas 3, which is not used here.
        warnings.simplefilter("ignore", FutureWarning)
        return frame.mapInArrow(transform, schema)
