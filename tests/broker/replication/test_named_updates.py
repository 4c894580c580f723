"""Named updates at brokers that share a journal on a real Kafka."""

import secrets

import httpx
import pytest
from support.cluster_clients import PERMISSIONS
from support.named_updates import BOOKING_SETTINGS, race_for_slot

from triplewire.clients import connect
from triplewire.clients.cli import run

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]
RUNNER_PERMISSIONS = '[clients.ann]\nscopes = ["query"]\nread = ["default"]\nrun = ["count"]\n'
# The counter is in a hidden graph, and each call copies its value into the readable one.
COUNT = """
DELETE { GRAPH <urn:hidden> { ?me <urn:n> ?old } } INSERT { GRAPH <urn:hidden> { ?me <urn:n> ?new } ?me <urn:had> ?new }
WHERE { OPTIONAL { GRAPH <urn:hidden> { ?me <urn:n> ?old } } BIND(COALESCE(?old, 0) + 1 AS ?new) }"""


def test_replica_forwards_calls_and_applies_them_after_a_takeover(sharing, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    (tmp_path / "permissions.toml").write_text(PERMISSIONS + RUNNER_PERMISSIONS)
    (tmp_path / "cluster.key").write_text(secrets.token_hex(32))
    sharing.configure(
        "security.enabled=true",
        f"security.permissions={tmp_path}/permissions.toml",
        f"security.cluster_key={tmp_path}/cluster.key",
        f"updates.count.update={COUNT}",
        "updates.count.caller=me",
    )
    writer = sharing.start()
    assert run(["register", "--url", writer.http, "--identity", "ann"]) == 0
    replica = sharing.start()
    with connect(f"{replica.http},{writer.http}", identity="ann") as app:
        assert [app.run("count") for _ in range(2)] == [(1, 0), (1, 0)]
        sharing.kill(writer)
        assert app.run("count") == (1, 0)
        rows = app.query("SELECT ?me ?n { ?me <urn:had> ?n } ORDER BY ?n")
        assert [(row["me"], row["n"]) for row in rows] == [("urn:triplewire:user:client:ann", n) for n in (1, 2, 3)]


def test_writer_evaluates_the_refusals_and_its_successor_recognizes_a_retry(sharing, tmp_path):
    (tmp_path / "broker.toml").write_text(BOOKING_SETTINGS)
    sharing.settings += ["--config", str(tmp_path / "broker.toml")]
    writer, replica = sharing.start(), sharing.start()
    assert race_for_slot([replica.http], "book", 1) == {None: 1, "Taken": 49}
    assert race_for_slot([replica.http, writer.http], "book_range", 2) == {None: 1, "Taken": 49}

    def book(key):
        url = f"{replica.http}/updates/book"
        return httpx.post(url, json={"slot": 3}, headers={"Idempotency-Key": key}).status_code

    assert book("first") == 200
    sharing.kill(writer)
    assert [book("first"), book("second")] == [200, 409]
