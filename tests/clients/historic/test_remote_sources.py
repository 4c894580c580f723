"""Tests of sources that only Spark can reach: a Hadoop file system, S3, and a Spark Connect server."""

from __future__ import annotations

import json
import os
import socket
import subprocess
import sys
import time
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import httpx
import pytest
from foreign.installs import conda_program, install, run
from support.requirements import program
from support.spark import SMALL_JOBS, s3_settings

from triplewire.clients import cli
from triplewire.clients.historic.spark.failures import find_hadoop_version
from triplewire.clients.historic.spark.internals import get_hadoop_configuration

MAPPING = """
base = "http://e/"
sensor = "s"
source = { path = "a.csv" }
time = { column = "at", zone = "America/New_York" }
observation = [{ property = "t", value = "t" }, { property = "u", value = "u" }]
"""
READINGS = "at,t,u\n2024-03-31 02:30:00,1.5,2\n"
CONNECT_PROGRAM = """
import json, os, sys
from pyspark.sql.connect.session import SparkSession
from triplewire.clients.historic import load_quads, map_to_quads
from triplewire.clients.historic.sources import files
from triplewire.clients.historic.spark.session import spark_session

settings, broker = json.loads(sys.argv[1]), sys.argv[2]
server = spark_session("local[1]", "server", settings, is_short=True)
expected = set(map_to_quads(server, "m.toml").quads.collect())
os.environ["SPARK_CONNECT_MODE_ENABLED"] = "1"
spark = SparkSession("sc://127.0.0.1:" + settings["spark.connect.grpc.binding.port"])
spark.conf.set("spark.sql.session.timeZone", "Europe/Berlin")
before = spark.conf.getAll
frame = spark.read.csv("a.csv", "at timestamp_ntz, t double, u int", header=True)
result = map_to_quads(spark, "m.toml", frame)
assert set(result.quads.collect()) == expected
assert [row.reasons for row in result.rejected.collect()] == [["missing value"]]
assert set(map_to_quads(spark, "m.toml").quads.collect()) == expected
(uri,) = files.list_files(spark, "a.csv")
assert dict(files.read_file_heads(spark, {uri: 10**9})) == {uri: open("a.csv", "rb").read()}
load_quads(result.quads, broker)
assert spark.conf.getAll == before
"""


def find_free_ports(count):
    with ExitStack() as stack:
        return [
            stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(count)
        ]


@pytest.fixture
def folder(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    (tmp_path / "m.toml").write_text(MAPPING)
    (tmp_path / "a.csv").write_text(READINGS)
    return tmp_path


def test_parts_of_a_remote_source_are_reused_only_while_its_files_are_unchanged(
    spark, folder, capsys, monkeypatch
):
    monkeypatch.setattr("triplewire.clients.historic.spark.session.spark_session", lambda *_, **__: spark)
    get_hadoop_configuration(spark).set("fs.viewfs.mounttable.lake.link./in", folder.as_uri())
    command = [
        "import",
        "viewfs://lake/in/*.csv",
        "--mapping",
        str(folder / "m.toml"),
        "--out",
        str(folder / "out"),
    ]
    assert (cli.run(command), cli.run(command)) == (0, 0)
    for name in ("b.csv", "a.csv"):
        (folder / name).write_text(READINGS.replace("1.5", "2.5"))
        assert cli.run(command) != 0
        assert "--restart" in capsys.readouterr().err
        (folder / name).unlink()


@pytest.mark.interop
def test_dataframe_and_file_over_spark_connect_give_the_quads_of_a_classic_session(folder, fake):
    packages = ["grpcio", "grpcio-status", "zstandard"]
    libraries = install(
        "spark-connect",
        " ".join(packages),
        lambda target: run(
            [sys.executable, "-m", "pip", "install", "-q", "--target", str(target), *packages]
        ),
    )
    (folder / "a.csv").write_text(f"{READINGS},3,4\n")
    settings = {
        "spark.plugins": "org.apache.spark.sql.connect.SparkConnectPlugin",
        "spark.connect.grpc.binding.address": "127.0.0.1",
        "spark.connect.grpc.binding.port": str(*find_free_ports(1)),
    }
    process = subprocess.run(
        [sys.executable, "-c", CONNECT_PROGRAM, json.dumps(settings), fake.http],
        cwd=folder,
        env=os.environ | {"PYTHONPATH": str(libraries)},
        capture_output=True,
        text=True,
        timeout=500,
        check=False,
    )
    assert process.returncode == 0, process.stderr
    assert len(fake.store) == 10


def download_s3_jars(target):
    (target / "pom.xml").write_text(
        "<project><modelVersion>4.0.0</modelVersion><groupId>t</groupId><artifactId>t</artifactId><version>1</version>"
        "<dependencies><dependency><groupId>org.apache.hadoop</groupId><artifactId>hadoop-aws</artifactId>"
        f"<version>{find_hadoop_version()}</version></dependency></dependencies></project>"
    )
    run([program("mvn"), "-q", "-B", "dependency:copy-dependencies", "-DoutputDirectory=."], cwd=target)


@contextmanager
def run_seaweedfs(folder):
    """Start SeaweedFS with `a.csv` in the bucket `lake`. Yield its S3 endpoint, and the bucket's URL for uploads."""
    names = [
        f"{service}.{port}"
        for service in ("master", "volume", "filer", "s3")
        for port in ("port", "port.grpc")
    ]
    ports = dict(zip(names, find_free_ports(len(names)), strict=True))
    endpoint, bucket = (
        f"http://127.0.0.1:{ports['s3.port']}",
        f"http://127.0.0.1:{ports['filer.port']}/buckets/lake",
    )
    settings = s3_settings(endpoint)
    command = [
        str(Path(conda_program("seaweedfs")).with_name("weed")),
        "server",
        "-s3",
        f"-dir={folder}",
        "-ip=127.0.0.1",
        "-ip.bind=127.0.0.1",
        "-s3.port.iceberg=0",
        "-master.telemetry=false",
        "-master.volumeSizeLimitMB=16",
        "-volume.max=30",
        *(f"-{name}={port}" for name, port in ports.items()),
    ]
    credentials = {
        "AWS_ACCESS_KEY_ID": settings["fs.s3a.access.key"],
        "AWS_SECRET_ACCESS_KEY": settings["fs.s3a.secret.key"],
    }
    with subprocess.Popen(command, cwd=folder, env=credentials) as server:
        try:
            while True:
                assert server.poll() is None
                with suppress(httpx.HTTPError):
                    httpx.get(endpoint)
                    httpx.put(f"{bucket}/in/a.csv", content=READINGS).raise_for_status()
                    break
                time.sleep(0.5)
            yield endpoint, bucket
        finally:
            server.kill()


@pytest.mark.interop
def test_import_reads_and_writes_s3_and_notices_a_new_file(folder, fake):
    jars = install("hadoop-aws", find_hadoop_version(), download_s3_jars)
    with run_seaweedfs(folder) as (endpoint, bucket):
        settings = {f"spark.hadoop.{key}": value for key, value in s3_settings(endpoint).items()}
        settings |= SMALL_JOBS | {"spark.jars": ",".join(map(str, jars.glob("*.jar")))}
        command = [
            str(Path(sys.executable).with_name("triplewire")),
            "import",
            "s3a://lake/in/*.csv",
            "--mapping=m.toml",
            "--out=s3a://lake/parts",
            f"--url={fake.http}",
        ]
        command += [f"--spark-conf={key}={value}" for key, value in settings.items()]
        first = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
        assert (first.returncode, len(fake.store)) == (0, 10), first.stderr
        httpx.put(f"{bucket}/in/b.csv", content=READINGS).raise_for_status()
        second = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
        assert second.returncode != 0
        assert "--restart" in second.stderr
