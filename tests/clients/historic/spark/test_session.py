"""Tests of the settings of the Spark session."""

from __future__ import annotations

import os
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from triplewire.clients.historic.errors import HistoryError
from triplewire.clients.historic.spark.failures import check_master
from triplewire.clients.historic.spark.java import set_java_home
from triplewire.clients.historic.spark.session import build_session_settings


def test_session_uses_utc_and_ansi_mode(spark):
    assert spark.conf.get("spark.sql.session.timeZone") == "UTC"
    assert spark.conf.get("spark.sql.ansi.enabled") == "true"
    assert spark.sql("SELECT 1 + 1 AS two").collect()[0].two == 2


def test_local_session_listens_only_on_loopback(spark):
    assert spark.conf.get("spark.driver.bindAddress") == "127.0.0.1"
    assert spark.sparkContext.uiWebUrl is None


def test_user_settings_override_defaults_but_not_required_settings():
    user_settings = {"spark.driver.memory": "7g", "spark.sql.session.timeZone": "Asia/Tokyo"}
    merged = build_session_settings("local[*]", user_settings)
    assert merged["spark.driver.memory"] == "7g"
    assert merged["spark.sql.session.timeZone"] == "UTC"


def test_cluster_session_gets_no_default_driver_host_or_memory():
    """Remote executors must be able to reach the driver."""
    assert "spark.driver.host" not in build_session_settings("spark://master:7077", {})
    assert "spark.driver.memory" not in build_session_settings("", {})


def test_user_java_options_are_appended_to_the_defaults():
    chosen = build_session_settings("local[1]", {"spark.driver.extraJavaOptions": "-Xss4m"})
    options = chosen["spark.driver.extraJavaOptions"].split()
    assert options[0] == "-Dfile.encoding=UTF-8"
    assert options[-1] == "-Xss4m"


@pytest.mark.slow
def test_spark_starts_without_log_output(tmp_path):
    """No option silences Java's one line about incubator modules."""
    program = tmp_path / "program.py"
    program.write_text(
        "from triplewire.clients.historic.spark.session import spark_session\n"
        "print(spark_session('local[1]', 'quiet', value_count=0).range(3).count())\n"
    )
    process = subprocess.run(
        [sys.executable, "-P", str(program)], capture_output=True, text=True, timeout=300, check=True
    )
    assert process.stdout == "3\n"
    assert [line for line in process.stderr.splitlines() if "incubator" not in line] == []


@pytest.mark.slow
@pytest.mark.parametrize("launcher", ["python", "spark-submit"])
def test_settings_of_the_site_are_kept(tmp_path, launcher):
    (tmp_path / "spark-defaults.conf").write_text(
        "spark.driver.extraJavaOptions  -XX:+UseG1GC -XX:TieredStopAtLevel=1 \\\n  -Dsite=driver\n"
        "spark.executor.extraJavaOptions=-Dsite=executor\n"
        "spark.driver.memory 900m \nspark.sql.shuffle.partitions 7\nspark.sql.session.timeZone Asia/Tokyo\n"
    )
    (tmp_path / "program.py").write_text(
        "from triplewire.clients.historic.spark.session import spark_session\n"
        "spark = spark_session('local[1]', 'site', value_count=10**6)\n"
        "for key in 'driver.memory', 'sql.shuffle.partitions', 'sql.session.timeZone':\n"
        "    print(spark.conf.get(f'spark.{key}'))\n"
        "print(spark._jvm.System.getProperty('site'), end=' ')\n"
        "print(spark.sparkContext.getConf().get('spark.executor.extraJavaOptions'))"
    )
    environment = os.environ | {
        "SPARK_CONF_DIR": str(tmp_path),
        "PYSPARK_PYTHON": sys.executable,
        "SPARK_LOCAL_IP": "127.0.0.1",
    }
    set_java_home(environment)
    command = [Path(sys.executable).with_name(launcher), tmp_path / "program.py"]
    output = subprocess.check_output(command, env=environment, text=True, timeout=300)
    assert {"900m", "7", "UTC", "driver", "-XX:-DontCompileHugeMethods", "-Dsite=executor"} <= set(output.split())


def test_small_input_disables_spark_code_generation_only_for_local_master():
    chosen = build_session_settings("local[*]", {"spark.sql.shuffle.partitions": "7"}, value_count=0)
    assert chosen["spark.sql.codegen.wholeStage"] == "false"
    assert chosen["spark.sql.shuffle.partitions"] == "7"
    assert "-XX:TieredStopAtLevel=1" in chosen["spark.driver.extraJavaOptions"]
    assert build_session_settings("yarn", {}, value_count=0) == build_session_settings("yarn", {})


@pytest.mark.parametrize(
    ("size", "is_interpreted", "has_only_c1"),
    [(10**3, True, True), (10**5, False, True), (10**6, False, False), (10**9, False, False)],
)
def test_local_session_is_tuned_by_the_number_of_values(size, is_interpreted, has_only_c1):
    chosen = build_session_settings("local[*]", {}, value_count=size)
    assert ("spark.sql.codegen.wholeStage" in chosen) == is_interpreted
    assert ("TieredStopAtLevel" in chosen["spark.driver.extraJavaOptions"]) == has_only_c1


def test_cluster_session_keeps_its_ui_and_warnings():
    chosen = build_session_settings("yarn", {})
    assert "spark.ui.enabled" not in chosen
    assert chosen["spark.log.level"] == "WARN"


@pytest.mark.parametrize("master", ["sc://%s", "spark://%s", "%s"])
def test_unusable_master_is_refused_before_java_starts(master):
    with socket.socket() as not_listening:
        not_listening.bind(("127.0.0.1", 0))
        with pytest.raises(HistoryError, match="master"):
            check_master(master % f"127.0.0.1:{not_listening.getsockname()[1]}")
