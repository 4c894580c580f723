"""Tests of the settings of the Spark session."""

from __future__ import annotations

import subprocess
import sys

import pytest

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
        "print(spark_session('local[1]', 'quiet', is_short=True).range(3).count())\n"
    )
    process = subprocess.run(
        [sys.executable, "-P", str(program)], capture_output=True, text=True, timeout=300, check=True
    )
    assert process.stdout == "3\n"
    assert [line for line in process.stderr.splitlines() if "incubator" not in line] == []


def test_short_job_flag_disables_spark_code_generation_only_for_local_master():
    chosen = build_session_settings("local[*]", {"spark.sql.shuffle.partitions": "7"}, is_short=True)
    assert chosen["spark.sql.codegen.wholeStage"] == "false"
    assert chosen["spark.sql.shuffle.partitions"] == "7"
    assert "-XX:TieredStopAtLevel=1" in chosen["spark.driver.extraJavaOptions"]
    assert build_session_settings("yarn", {}, is_short=True) == build_session_settings("yarn", {})
