"""Imports on a standalone master and worker. The worker has no Triplewire, and not the driver's temporary folder."""

from __future__ import annotations

import json
import os
import signal
import socket
import subprocess
import sys
import venv
from contextlib import contextmanager
from pathlib import Path

import pyspark
import pytest
from support.histories import environment
from support.spark import FAST_JVM_START, SMALL_JOBS
from support.spreadsheets import write_spreadsheet
from support.waiting import wait_until

from triplewire.clients.historic.mappings import read_mapping
from triplewire.clients.historic.plain.preview import map_all_rows
from triplewire.clients.historic.spark.java import set_java_home

from .test_remote_sources import find_free_ports
from .test_submit import read_parts

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

MAPPING = """
base = "http://e/"
sensor = {{ column = "station" }}
source = {{ path = "a.{suffix}" }}
time = {{ column = "at", zone = "Europe/Berlin" }}
observation = [{{ property = "t", value = "t" }}]
description = [{{ sensor = {{ column = "station" }}, geometry = "place" }}]
"""
EVENTS_MAPPING = """
base = "http://e/"
sensor = "s"
source = { path = "a.items", format = "items" }
time = { column = "timestamp" }
observation = [{ property = "t", value = "body" }]
"""
ROWS = [
    ["station", "at", "t", "place"],
    *(["s", f"2024-10-27 0{hour}:00:00", value, "POINT (8 50)"] for hour, value in enumerate(["1.5", "bad", "2.5"])),
    ["s", "2024-10-27 02:00:00", "3.5", "POINT (8 50)"],
]
# The commands share a session, because each start of Spark and of an executor takes many seconds.
DRIVER_PROGRAM = """
import contextlib, io, json, sys
from triplewire.clients import cli
from triplewire.clients.historic import map_to_quads
from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.spark.session import spark_session

master, settings, commands = json.loads(sys.argv[1])
spark = spark_session(master, "test", settings)
results = {}
for name, command in commands.items():
    with contextlib.redirect_stderr(io.StringIO()) as messages:
        results[name] = cli.run([*command, "--master", master]), messages.getvalue()
try:
    map_to_quads(spark, "xlsx.toml")
except SourceError as error:
    results["function"] = str(error)
print(json.dumps(results))
"""


@contextmanager
def run_daemon(folder, variables, name, *arguments):
    command = [f"{variables['SPARK_HOME']}/bin/spark-class", f"org.apache.spark.deploy.{name.lower()}.{name}"]
    command += ["--host", "127.0.0.1", "--webui-port", "0", *map(str, arguments)]
    with subprocess.Popen(command, cwd=folder, env=variables, start_new_session=True) as process:
        try:
            yield
        finally:
            os.killpg(process.pid, signal.SIGKILL)


def is_listening(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def run_on_cluster(folder, commands):
    """Run each command in `folder`, and return its exit code and its messages."""
    venv.create(folder / "python", symlinks=True)
    (folder / "tmp").mkdir()
    variables = environment(folder) | {
        "SPARK_HOME": str(Path(pyspark.__file__).parent),
        "SPARK_LOCAL_IP": "127.0.0.1",
        "SPARK_DAEMON_JAVA_OPTS": f"{FAST_JVM_START} -Dspark.master.rest.enabled=false",
        "PYSPARK_PYTHON": str(folder / "python" / "bin" / "python"),
    }
    set_java_home(variables)
    (port,) = find_free_ports(1)
    master = f"spark://127.0.0.1:{port}"
    settings = SMALL_JOBS | {"spark.driver.host": "127.0.0.1", "spark.task.maxFailures": "1"}
    with run_daemon(folder, variables, "Master", "--port", port):
        wait_until(lambda: is_listening(port), 120)
        with run_daemon(folder, variables, "Worker", "--cores", 1, "--memory", "1g", "--work-dir", "work", master):
            output = subprocess.check_output(
                [sys.executable, "-c", DRIVER_PROGRAM, json.dumps([master, settings, commands])],
                cwd=folder,
                # An executor has another working directory, so for it this folder does not exist.
                env=variables | {"TMPDIR": "/proc/self/cwd/tmp"},
                timeout=500,
            )
    return json.loads(output.splitlines()[-1])


def test_csv_and_xlsx_are_imported_and_other_jobs_say_what_the_executors_lack(tmp_path):
    (tmp_path / "a.csv").write_text("".join(",".join(row) + "\n" for row in ROWS))
    write_spreadsheet(tmp_path / "a.xlsx", ROWS)
    (tmp_path / "a.items").write_text("The executors fail before they parse this.")
    (tmp_path / "items.toml").write_text(EVENTS_MAPPING)
    for suffix in ("csv", "xlsx"):
        (tmp_path / f"{suffix}.toml").write_text(MAPPING.format(suffix=suffix))
    quads = map_all_rows(read_mapping(tmp_path / "csv.toml")).quads
    commands = {
        name: ["import", f"--mapping={name}.toml", f"--out=file://{tmp_path}/{name}", "--max-rejected=1"]
        for name in ("csv", "xlsx", "items")
    }
    commands["xlsx"].append("--quarantine=/proc/self/cwd/rejected")  # a folder that only the driver has

    results = run_on_cluster(tmp_path, commands)

    for name in ("csv", "xlsx"):
        code, messages = results[name]
        assert code == 0, messages
        assert f"a.{name}:3:" in messages
        assert read_parts(tmp_path / name) == sorted(f"{' '.join(quad[:3])} .\n".encode() for quad in quads)
        assert not list((tmp_path / name).glob("unpacked-*"))
    code, messages = results["items"]
    assert (code, messages.count("\n")) == (1, 1), messages
    assert "triplewire[spark]" in messages
    assert "shared_folder" in results["function"]
