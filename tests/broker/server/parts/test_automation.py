"""Which retention policies need a confirmation, at a reload, a start and a takeover."""

from __future__ import annotations

import time

import pytest
from support.following import rows
from support.value_histories import observe
from support.waiting import wait_until

pytestmark = pytest.mark.slow


def policy(max_age="P36500D", **settings):
    return {"old": {"time_property": ":at", "max_age": max_age, **settings}}


def is_holding(broker):
    return "--yes" in broker.health()["problems"].get("settings", {}).get("reason", "")


def has_reading(broker):
    return bool(rows(broker, "SELECT ?o { ?o :at ?t }"))


def test_policy_needs_a_confirmation_exactly_if_it_may_delete_more(reloadable):
    broker = reloadable(retention=policy(graphs=["default", ":a"]))
    for wider in (
        policy(graphs=["default", ":a", ":b"]),
        policy(),
        policy("P1D", graphs=[":a"]),
        policy(time_property=":since", graphs=[":a"]),
    ):
        assert "--yes" in broker.refuse(retention=wider)
    broker.reload(retention={"renamed": policy("P40000D", graphs=[":a"])["old"]})
    broker.reload("--yes", retention=policy())
    assert "--yes" in broker.refuse(retention=policy(graphs=["urn:triplewire:dashboards"]))
    broker.reload(retention=policy(graphs=[":b"]))


def test_start_holds_a_shorter_age_until_it_is_confirmed_or_corrected(reloadable, tmp_path):
    def restart():
        broker.running.kill()
        broker.start()

    broker = reloadable("--data", tmp_path / "data", retention=policy())
    observe(broker, ("a", "2020-01-01T00:00:00Z", 1))
    broker.refuse(retention=policy("P1D"))
    for _ in range(2):
        restart()
        assert (is_holding(broker), has_reading(broker)) == (True, True)
    broker.reload(retention=policy())
    assert broker.health()["status"] == "ok"
    broker.write(retention=policy("P1D"))
    restart()
    broker.reload("--yes", retention=policy("P1D"))
    wait_until(lambda: not has_reading(broker))
    restart()
    assert broker.health()["status"] == "ok"


@pytest.mark.parametrize("is_damaged", [False, True])
def test_directory_of_an_earlier_version_is_trusted_but_a_damaged_record_is_not(reloadable, tmp_path, is_damaged):
    broker = reloadable("--data", tmp_path / "data")
    observe(broker, ("a", "2020-01-01T00:00:00Z", 1))
    broker.running.stop()
    (tmp_path / "data/ages.json").unlink()
    if is_damaged:
        (tmp_path / "data/ages.json").write_text("[")
    broker.write(retention=policy("P1D"))
    broker.start()
    assert (is_holding(broker), has_reading(broker)) == (is_damaged, is_damaged)


@pytest.mark.timeout(300)
def test_replica_that_takes_over_holds_an_age_that_the_cluster_has_not_confirmed(reloadable, kafka):
    journal = [f"--set=journal.kafka={kafka.address}", f"--set=journal.topic=ages-{time.time_ns()}"]
    writer = reloadable(*journal, retention=policy())
    wait_until(lambda: writer.health()["following"]["leader"] == writer.http, 120)
    observe(writer, ("a", "2020-01-01T00:00:00Z", 1))
    replica = reloadable(*journal, retention=policy("P1D"))
    writer.running.stop()
    wait_until(lambda: replica.health()["following"]["leader"] == replica.http, 120)
    observe(replica, ("b", "2020-01-01T00:00:00Z", 1))
    assert (is_holding(replica), len(rows(replica, "SELECT ?o { ?o :at ?t }"))) == (True, 2)
    replica.reload("--yes", retention=policy("P1D"))
    wait_until(lambda: not has_reading(replica))
    assert not is_holding(reloadable(*journal, retention=policy("P1D")))
