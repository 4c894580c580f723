"""Tests of sources that only Spark can reach: a Hadoop file system, S3, Delta, and a Spark Connect server."""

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
from foreign.installs import FOREIGN, conda_program, install, run
from support.spark import SMALL_JOBS, s3_settings

from triplewire.clients import cli
from triplewire.clients.historic.spark.failures import find_hadoop_version
from triplewire.clients.historic.spark.internals import get_hadoop_configuration

MAPPING = """
base = "http://e/"
sensor = "s"  # guess: the report must mention this
source = { path = "a.csv" }
time = { column = "at", zone = "America/New_York" }
observation = [{ property = "t", value = "t" }, { property = "u", value = "u" }]
"""
READINGS = "at,t,u\n2024-03-31 02:30:00,1.5,2\n"
DELTA_PACKAGE = "io.delta:delta-spark_4.3_2.13:4.5.0"
DELTA_PROGRAM = """
import json, os, sys
from triplewire.clients.historic.spark.session import spark_session

spark = spark_session("local[1]", "delta", json.loads(sys.argv[1]), value_count=0)
rows = spark.read.csv("a.csv", "at timestamp_ntz, t double, u int", header=True)
for version in (rows.withColumn("t", rows.t + 1), rows):
    version.write.save(os.path.abspath("table"), "delta", "overwrite")
"""
CONNECT_PROGRAM = """
import json, os, sys
from pyspark.sql.connect.session import SparkSession
from triplewire.clients.historic import load_quads, map_to_quads, read_points
from triplewire.clients.historic.sources import files
from triplewire.clients.historic.spark.session import spark_session

settings, broker = json.loads(sys.argv[1]), sys.argv[2]
server = spark_session("local[1]", "server", settings, value_count=0)
expected = set(map_to_quads(server, "m.toml").quads.collect())
os.environ["SPARK_CONNECT_MODE_ENABLED"] = "1"
spark = SparkSession.builder.remote("sc://127.0.0.1:" + settings["spark.connect.grpc.binding.port"]).create()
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
points = read_points(spark, "observations", sys.argv[3], key="http://example.org/a")
assert tuple(points.selectExpr("count(value)", "unix_seconds(min(time))").first()) == (72, 1585353600)
assert spark.conf.getAll == before
"""


def find_free_ports(count):
    with ExitStack() as stack:
        return [stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(count)]


@pytest.fixture
def folder(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    (tmp_path / "m.toml").write_text(MAPPING)
    (tmp_path / "a.csv").write_text(READINGS)
    return tmp_path


@pytest.mark.usefixtures("commands_share_session")
def test_parts_of_a_remote_source_are_reused_only_while_its_files_are_unchanged(spark, folder, capsys):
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
    assert "# guess:" in capsys.readouterr().err
    for name in ("b.csv", "a.csv"):
        (folder / name).write_text(READINGS.replace("1.5", "2.5"))
        assert cli.run(command) != 0
        assert "--restart" in capsys.readouterr().err
        (folder / name).unlink()


@pytest.mark.interop
def test_dataframe_and_file_over_spark_connect_give_the_quads_of_a_classic_session(folder, fake, recording):
    packages = ["grpcio", "grpcio-status", "zstandard"]
    libraries = install(
        "spark-connect",
        " ".join(packages),
        lambda target: run([sys.executable, "-m", "pip", "install", "-q", "--target", str(target), *packages]),
    )
    (folder / "a.csv").write_text(f"{READINGS},3,4\n")
    settings = {
        "spark.plugins": "org.apache.spark.sql.connect.SparkConnectPlugin",
        "spark.connect.grpc.binding.address": "127.0.0.1",
        "spark.connect.grpc.binding.port": str(*find_free_ports(1)),
    }
    process = subprocess.run(
        [sys.executable, "-c", CONNECT_PROGRAM, json.dumps(settings), fake.http, recording.leader],
        cwd=folder,
        env=os.environ | {"PYTHONPATH": str(libraries)},
        capture_output=True,
        text=True,
        timeout=500,
        check=False,
    )
    assert process.returncode == 0, process.stderr
    assert len(fake.store) == 10


def package_settings(folder, coordinates):
    """Return the settings with which Spark downloads a package from Maven Central into build/."""
    # By default Spark also asks another repository, and fails on incomplete entries of Maven's local cache.
    (folder / "ivy.xml").write_text(
        '<ivysettings><settings defaultResolver="central"/>'
        '<resolvers><ibiblio name="central" m2compatible="true"/></resolvers></ivysettings>'
    )
    return {
        "spark.jars.packages": coordinates,
        "spark.jars.ivySettings": str(folder / "ivy.xml"),
        "spark.jars.ivy": str(FOREIGN / "ivy"),
    }


def run_import(folder, settings, *arguments):
    command = [str(Path(sys.executable).with_name("triplewire")), "import", "--mapping=m.toml", *arguments]
    command += [f"--spark-conf={key}={value}" for key, value in (SMALL_JOBS | settings).items()]
    return subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)


@pytest.mark.interop
def test_import_reads_the_current_version_of_a_delta_table(folder, fake):
    settings = package_settings(folder, DELTA_PACKAGE) | {
        # A table in a folder needs no Unity Catalog.
        "spark.jars.excludes": "io.unitycatalog:unitycatalog-client,io.unitycatalog:unitycatalog-hadoop",
        "spark.sql.extensions": "io.delta.sql.DeltaSparkSessionExtension",
        "spark.sql.catalog.spark_catalog": "org.apache.spark.sql.delta.catalog.DeltaCatalog",
    }
    subprocess.run([sys.executable, "-c", DELTA_PROGRAM, json.dumps(settings)], cwd=folder, check=True)
    (folder / "m.toml").write_text(MAPPING.replace('path = "a.csv"', 'format = "delta", path = "table"'))
    process = run_import(folder, settings, f"--url={fake.http}")
    assert (process.returncode, len(fake.store)) == (0, 10), process.stderr
    assert {"2024-03-31T06:30:00Z", "1.5"} < {quad.object.value for quad in fake.store}


@contextmanager
def run_seaweedfs(folder):
    """Start SeaweedFS with `a.csv` in the bucket `lake`. Yield its S3 endpoint, and the bucket's URL for uploads."""
    names = [f"{service}.{port}" for service in ("master", "volume", "filer", "s3") for port in ("port", "port.grpc")]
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
    with run_seaweedfs(folder) as (endpoint, bucket):
        settings = {f"spark.hadoop.{key}": value for key, value in s3_settings(endpoint).items()}
        settings |= package_settings(folder, f"org.apache.hadoop:hadoop-aws:{find_hadoop_version()}")
        arguments = ["s3a://lake/in/*.csv", "--out=s3a://lake/parts", f"--url={fake.http}"]
        first = run_import(folder, settings, *arguments)
        assert (first.returncode, len(fake.store)) == (0, 10), first.stderr
        httpx.put(f"{bucket}/in/b.csv", content=READINGS).raise_for_status()
        second = run_import(folder, settings, *arguments)
        assert second.returncode != 0
        assert "--restart" in second.stderr
