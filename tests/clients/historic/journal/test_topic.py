"""The journal's topic, read with Spark's own Kafka source."""

from __future__ import annotations

import asyncio
import json
import subprocess
import sys

import pyspark
import pytest
from aiokafka import AIOKafkaProducer
from foreign.installs import install, run
from pyoxigraph import Literal, NamedNode, Quad
from support.kafka import RunningKafka
from support.requirements import program
from support.spark import write_worker_launcher

from triplewire.broker.journal.quad_lines import WRITER
from triplewire.broker.journal.record import Record, encode
from triplewire.broker.model import QuadDelta
from triplewire.clients.historic.journal.change_rows import rows_of

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

SOURCE = f"org.apache.spark:spark-sql-kafka-0-10_2.13:{pyspark.__version__}"
PROGRAM = """
import json, sys
from triplewire.clients.historic.journal.topic import READ, changes_of
from triplewire.clients.historic.spark.session import spark_session

server, topic, jars, folder = sys.argv[1:]
spark = spark_session("local[1]", "topic", {"spark.jars": jars, "spark.sql.shuffle.partitions": "1"}, is_short=True)
place = {"kafka.bootstrap.servers": server, "subscribe": topic}
rows = changes_of(spark.read.format("kafka").options(**READ).options(**place).load())
stream = changes_of(spark.readStream.format("kafka").options(**READ).options(**place).load())
writer = stream.writeStream.format("parquet").option("checkpointLocation", f"{folder}/checkpoint")
writer.trigger(availableNow=True).start(f"{folder}/rows").awaitTermination()
streamed = spark.read.schema(rows.schema).parquet(f"{folder}/rows")
for found in (rows, streamed):
    told = found.selectExpr("sequence", "unix_millis(time)", "client", "added", "graph", "subject", "predicate", "object")
    print(json.dumps(sorted(map(list, told.collect()), key=str)))
"""


def source_jars():
    """Spark's source and what it needs besides Spark."""

    def make(place):
        group, name, version = SOURCE.split(":")
        (place / "pom.xml").write_text(
            '<project xmlns="http://maven.apache.org/POM/4.0.0"><modelVersion>4.0.0</modelVersion><groupId>t</groupId>'
            f"<artifactId>t</artifactId><version>1</version><dependencies><dependency><groupId>{group}</groupId>"
            f"<artifactId>{name}</artifactId><version>{version}</version></dependency></dependencies></project>"
        )
        run(
            [
                program("mvn"),
                "-q",
                "-B",
                "dependency:copy-dependencies",
                f"-DoutputDirectory={place / 'jars'}",
            ],
            place,
        )

    folder = install("spark-kafka", SOURCE, make) / "jars"
    needed = ("spark-sql-kafka", "spark-token-provider-kafka", "kafka-clients", "commons-pool2")
    return ",".join(str(path) for path in sorted(folder.iterdir()) if path.name.startswith(needed))


def records():
    """Two changes that were made, and the second time what the first brought is gone."""
    old, new = (
        Quad(NamedNode("urn:a"), NamedNode("urn:t"), Literal(text), NamedNode("urn:g"))
        for text in ("é\n1", "2")
    )
    yield Record.of(QuadDelta(frozenset([old]), frozenset()), 1, 1_700_000_000_000, "me")
    yield Record.of(QuadDelta(frozenset([new]), frozenset([old])), 2, 1_700_000_000_500, "")


async def test_spark_reads_what_brokers_wrote(tmp_path, monkeypatch):
    """At once and as a stream, the rows are those of the journal's own source; what was given up is not there."""
    monkeypatch.setenv("PYSPARK_PYTHON", write_worker_launcher(tmp_path))
    jars = source_jars()
    kafka = RunningKafka.start(tmp_path / "kafka")
    try:
        producer = AIOKafkaProducer(bootstrap_servers=kafka.address, transactional_id="dataset")
        await producer.start()
        first, second = records()
        for record, is_made in ((first, True), (second, False), (second, True)):
            await producer.begin_transaction()
            headers = [("writer", WRITER.encode())]
            await producer.send_and_wait("dataset", encode(record), headers=headers)
            await (producer.commit_transaction() if is_made else producer.abort_transaction())
        await producer.stop()
        arguments = [kafka.address, "dataset", jars, str(tmp_path)]
        command = [sys.executable, "-P", "-c", PROGRAM, *arguments]
        done = await asyncio.to_thread(subprocess.run, command, capture_output=True, text=True, check=False)
    finally:
        kafka.stop()
    assert done.returncode == 0, done.stderr[-3000:]
    expected = [
        [row.sequence, row.time_ms, row.client, row.added, *row.quad]
        for record in (first, second)
        for row in rows_of(record)
    ]
    at_once, streamed = map(json.loads, done.stdout.splitlines()[-2:])
    assert at_once == streamed == sorted(expected, key=str)
