"""A broker on Kafka reports the sections in which it differs from the writer."""

from __future__ import annotations

import re
import signal

import pytest
from support.sharing import send_update
from support.waiting import wait_until

from triplewire.clients import cli

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

RULE = "CONSTRUCT {{ ?s a <urn:{}> }} WHERE {{ ?s <urn:t> ?t }}"
TRIGGER = "triggers.warm.update=INSERT {{ ?s a <urn:Warm> }} WHERE {{ ?s <urn:t> ?t FILTER(?t > {}) }}"


def list_differences(cluster, broker):
    problem = cluster.health(broker)["problems"].get("settings", "")
    return re.findall(r"\b(?:inference|validation|(?:triggers|retention|inputs|outputs|history)\.\w+)", str(problem))


def test_replica_names_differing_sections_but_not_paths_secrets_or_histories(sharing, tmp_path):
    common_settings = list(sharing.settings)

    def start(machine, *settings):
        folder = tmp_path / machine
        folder.mkdir()
        (folder / "rules.rq").write_text(RULE.format("Sensor"))
        (folder / "secret").write_text(machine * 44)
        sharing.settings = list(common_settings)
        sharing.configure(f"inference.rules={folder}/rules.rq", f"outputs.pager.secret={folder}/secret")
        sharing.configure("outputs.pager.url=http://127.0.0.1:1/", "outputs.pager.query=SELECT * { ?s a <urn:None> }")
        sharing.configure(*settings)
        return sharing.start()

    first = start("a", TRIGGER.format(30))
    assert send_update(first, "INSERT DATA { :a <urn:t> 1 }").status_code == 200
    history = ["query=SELECT * { ?s <urn:t> ?t }", "key=s", "value=t"]
    equal = start(
        "b", TRIGGER.format(30), f"store.history_directory={tmp_path}/b", *(f"history.t.{each}" for each in history)
    )
    policy = ["retention.old.time_property=urn:at", "retention.old.max_age=P1D"]
    other = start("c", TRIGGER.format(31), "inference.rules=", *policy)
    assert cli.run(["reload", "--yes", "--url", other.http]) == 0  # its start has held the policy back
    differences = ["inference", "retention.old", "triggers.warm"]
    wait_until(lambda: list_differences(sharing, other) == differences)
    assert list_differences(sharing, first) == list_differences(sharing, equal) == []

    def reload_rules(machine, broker, class_name):
        (tmp_path / machine / "rules.rq").write_text(RULE.format(class_name))
        broker.process.send_signal(signal.SIGHUP)

    reload_rules("b", equal, "Probe")
    wait_until(lambda: list_differences(sharing, equal) == ["inference"])
    reload_rules("a", first, "Probe")
    wait_until(lambda: list_differences(sharing, equal) == [])
    reload_rules("a", first, "Sensor")
    wait_until(lambda: list_differences(sharing, equal) == ["inference"])

    for broker in (equal, first):
        sharing.brokers.remove(broker)
        assert broker.stop() == 0
    assert send_update(other, "INSERT DATA { :a <urn:t> 2 }").status_code == 200
    assert list_differences(sharing, other) == []
    wait_until(lambda: all(name in other.log.partition("taken over")[2] for name in differences))
    returned = start("d", TRIGGER.format(30))
    wait_until(lambda: list_differences(sharing, returned) == differences)
