"""Tests of reading the journal's topic with Spark's own Kafka source."""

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

from triplewire.broker.journal.quad_lines import WRITER_VERSION
from triplewire.broker.journal.record import JournalRecord, encode_record
from triplewire.broker.model import QuadDelta
from triplewire.broker.replication.topic import STATE_KEY
from triplewire.clients.historic.journal.change_rows import iter_change_rows

pytestmark = [pytest.mark.interop, pytest.mark.timeout(600)]

SOURCE = f"org.apache.spark:spark-sql-kafka-0-10_2.13:{pyspark.__version__}"
PROGRAM = """
import json, sys
from triplewire.clients.historic.journal.topic import READ, changes_of
from triplewire.clients.historic.spark.session import spark_session

server, topic, jars, folder = sys.argv[1:]
spark = spark_session("local[1]", "topic", {"spark.jars": jars, "spark.sql.shuffle.partitions": "1"}, value_count=0)
place = {"kafka.bootstrap.servers": server, "subscribe": topic}
rows = changes_of(spark.read.format("kafka").options(**READ).options(**place).load())
stream = changes_of(spark.readStream.format("kafka").options(**READ).options(**place).load())
writer = stream.writeStream.format("parquet").option("checkpointLocation", f"{folder}/checkpoint")
writer.trigger(availableNow=True).start(f"{folder}/rows").awaitTermination()
streamed = spark.read.schema(rows.schema).parquet(f"{folder}/rows")
for found in (rows, streamed):
    changes = found.selectExpr("sequence", "unix_millis(time)", "client", "added", "graph", "subject", "predicate",
      "object")
    print(json.dumps(sorted(map(list, changes.collect()), key=str)))
"""


def install_kafka_source_jars():
    """Install Spark's Kafka source and its dependencies, and return their paths."""

    def download(place):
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

    folder = install("spark-kafka", SOURCE, download) / "jars"
    needed = ("spark-sql-kafka", "spark-token-provider-kafka", "kafka-clients", "commons-pool2")
    return ",".join(str(path) for path in sorted(folder.iterdir()) if path.name.startswith(needed))


def two_records():
    """Yield a record that adds a quad, and a record that replaces that quad."""
    old, new = (
        Quad(NamedNode("urn:a"), NamedNode("urn:t"), Literal(text), NamedNode("urn:g")) for text in ("é\n1", "2")
    )
    yield JournalRecord.from_delta(QuadDelta(frozenset([old]), frozenset()), 1, 1_700_000_000_000, "me")
    yield JournalRecord.from_delta(QuadDelta(frozenset([new]), frozenset([old])), 2, 1_700_000_000_500, "")


async def test_kafka_source_yields_committed_changes_in_batch_and_streaming_mode(tmp_path, monkeypatch):
    monkeypatch.setenv("PYSPARK_PYTHON", write_worker_launcher(tmp_path))
    jars = install_kafka_source_jars()
    kafka = RunningKafka.start(tmp_path / "kafka")
    try:
        producer = AIOKafkaProducer(bootstrap_servers=kafka.address, transactional_id="dataset")
        await producer.start()
        first, second = two_records()
        for record, is_committed in ((first, True), (second, False), (second, True)):
            await producer.begin_transaction()
            headers = [("writer", WRITER_VERSION.encode())]
            await producer.send_and_wait("dataset", encode_record(record), headers=headers)
            await producer.send_and_wait("dataset", b"{}", key=STATE_KEY)
            await (producer.commit_transaction() if is_committed else producer.abort_transaction())
        await producer.stop()
        arguments = [kafka.address, "dataset", jars, str(tmp_path)]
        command = [sys.executable, "-P", "-c", PROGRAM, *arguments]
        process = await asyncio.to_thread(subprocess.run, command, capture_output=True, text=True, check=False)
    finally:
        kafka.kill()
    assert process.returncode == 0, process.stderr[-3000:]
    expected = [
        [row.sequence_number, row.time_ms, row.client_id, row.is_addition, *row.quad]
        for record in (first, second)
        for row in iter_change_rows(record)
    ]
    batch_rows, streamed = map(json.loads, process.stdout.splitlines()[-2:])
    assert batch_rows == streamed == sorted(expected, key=str)
