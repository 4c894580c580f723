"""Tests for brokers that share a journal on a Kafka that requires TLS and a login."""

from __future__ import annotations

import time

import pytest
from support.certificates import LocalAuthority
from support.following import following, rows, update
from support.kafka import PASSWORD, USER, RunningKafka
from support.sharing import SharedDatasetCluster

from triplewire.clients.historic.journal.options import JournalSourceOptions
from triplewire.clients.historic.journal.origin import JournalPosition, JournalReadError

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]


def test_brokers_log_in_to_kafka_over_tls_with_the_default_sasl_mechanism_or_scram(tmp_path):
    authority, secret = LocalAuthority(tmp_path), tmp_path / "secret"
    secret.write_text(f"{PASSWORD}\r\n", encoding="utf-8-sig")
    kafka = RunningKafka.start(tmp_path / "kafka", authority)
    url = f"kafka+ssl://{USER}@{kafka.address}"
    sharing = SharedDatasetCluster(
        kafka,
        f"journal.kafka={url}",
        f"journal.secret={secret}",
        f"journal.ca={authority.ca}",
        "journal.snapshot_bytes=1",
    )
    try:
        first = sharing.start()
        update(first, "INSERT DATA { :a :p 1 }")
        deadline = time.monotonic() + 60
        while following(first)["snapshots"] < 1:
            assert time.monotonic() < deadline, first.log
            time.sleep(0.1)
        sharing.settings.append("--set=journal.sasl=SCRAM-SHA-512")
        second = sharing.start()
        assert first.stop() == 0
        update(second, "INSERT DATA { :a :p 2 }")
        assert rows(second, "SELECT ?o { :a :p ?o }") == ["1", "2"]
        assert PASSWORD not in second.log
        options = JournalSourceOptions(url=f"{url}/{sharing.topic}", secret=str(secret), ca=str(authority.ca))
        assert options.create_journal_source().find_batch_end(JournalPosition(0, ""), 1 << 30).sequence == 2
        secret.write_text("wrong")
        with pytest.raises(JournalReadError, match=r"login|Authentication"):
            options.create_journal_source().find_oldest_state()
    finally:
        sharing.stop()
        kafka.kill()
