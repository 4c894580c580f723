"""Complete backups of a running broker, with a real Mosquitto and a webhook."""

from __future__ import annotations

import itertools
import shutil
import stat
import threading
from contextlib import closing
from pathlib import PurePath

import httpx
import pytest
from paho.mqtt import publish
from support.backups import (
    LossyLink,
    format_reading,
    invite_viewer,
    list_pages,
    list_settings,
    read_counts,
    read_recorded_readings,
    renew_session,
)
from support.cluster_clients import log_in, register
from support.running import RunningBroker
from support.waiting import wait_until
from support.webhooks import WebhookServer

from triplewire.broker.backup.directory import BrokerFileCopier
from triplewire.broker.journal.backup import back_up
from triplewire.clients import cli
from triplewire.gates.connectors.message import InputMessage
from triplewire.gates.connectors.state.input_state import InputConnectorStateFile

pytestmark = pytest.mark.timeout(300)


@pytest.fixture
def pager():
    server = WebhookServer().start()
    yield server
    server.stop()


@pytest.fixture
def start():
    """Return a function that starts a broker on a directory. All brokers stop when the test ends."""
    brokers = []

    def start_broker(directory, settings):
        brokers.append(RunningBroker.start("--data", str(directory), *as_options(settings), memory=False))
        return brokers[-1]

    yield start_broker
    for broker in brokers:
        if broker.alive:
            broker.stop()


def as_options(settings):
    return [f"--set={setting}" for setting in settings]


def send_readings(mosquitto, numbers):
    publish.multiple([("rooms", format_reading(number), 1) for number in numbers], "127.0.0.1", mosquitto.port)


def wait_for_subscription(mosquitto):
    wait_until(lambda: "SUBACK" in mosquitto.log.read_text())


def read_health(broker, headers):
    return httpx.get(f"{broker.http}/health", headers=headers).json()


@pytest.mark.slow
def test_backup_under_load_replaces_a_killed_broker(start, mosquitto, pager, tmp_path):
    settings = [*list_settings(tmp_path, mosquitto.port, pager.url), "journal.snapshot_bytes=20000"]
    broker = start(tmp_path / "data", settings)
    credentials = register(broker, "operator")
    operator = log_in(broker, credentials)
    cookie = invite_viewer(broker, operator)
    wait_for_subscription(mosquitto)
    numbers, is_killed = itertools.count(), threading.Event()

    def send_until_killed():
        while not is_killed.wait(0.01):
            send_readings(mosquitto, itertools.islice(numbers, 3))

    sensors = threading.Thread(target=send_until_killed)
    sensors.start()
    try:
        wait_until(lambda: len(list_pages(pager.came)) > 15)
        paged_before = list_pages(pager.came)
        applied_before = read_counts(broker, operator)
        command = ["backup", "--data", str(tmp_path / "data"), str(tmp_path / "backup")]
        assert cli.run([*command, *as_options(settings)]) == 0
        broker.kill()
    finally:
        is_killed.set()
        sensors.join()
    waiting = list(itertools.islice(numbers, 50))
    send_readings(mosquitto, waiting)
    shutil.rmtree(tmp_path / "data")
    assert cli.run(["verify", str(tmp_path / "backup")]) == 0
    shutil.copytree(tmp_path / "backup", tmp_path / "restored")

    broker = start(tmp_path / "restored", settings)

    wait_until(lambda: waiting[-1] in read_counts(broker, operator))
    counts = read_counts(broker, log_in(broker, credentials))
    assert counts.keys() >= {*applied_before, *waiting}
    assert set(counts.values()) == {1}
    assert read_counts(broker, renew_session(broker, cookie)) == counts
    assert read_recorded_readings(broker, operator) == sorted(counts)
    wait_until(lambda: set(list_pages(pager.came)) >= {number for number in counts if number % 10 == 0})
    assert [number for number in list_pages(pager.came) if number <= paged_before[-1]] == paged_before
    wait_until(lambda: read_health(broker, operator)["status"] == "ok")


@pytest.mark.slow
def test_updates_between_the_steps_are_not_doubled_and_cause_no_all_clear(start, mosquitto, pager, tmp_path):
    alarms = []

    def raise_alarm():
        alarms.append(10 * len(alarms))
        send_readings(mosquitto, alarms[-1:])
        wait_until(lambda: list_pages(pager.came) == alarms)
        assert read_recorded_readings(broker, operator) == alarms  # reading a history commits its points

    def between_alarms(step):
        def run(out):
            raise_alarm()
            result = step(out)
            raise_alarm()
            return result

        return run

    with LossyLink(mosquitto.port) as link:
        settings = list_settings(tmp_path, link.port, pager.url)
        broker = start(tmp_path / "data", settings)
        operator = log_in(broker, register(broker, "operator"))
        wait_for_subscription(mosquitto)
        link.drops_requests = True  # so that Mosquitto delivers every reading again
        raise_alarm()
        copier = BrokerFileCopier(tmp_path / "data", None, complete=True)
        for step in ("copy_first", "copy_before_cut", "copy_after_cut"):
            setattr(copier, step, between_alarms(getattr(copier, step)))
        back_up(tmp_path / "data", tmp_path / "backup", copier)
        broker.kill()
        link.drops_requests = False
        assert not copier.failures
        paged_before_copy, only_in_dataset = alarms[:4], alarms[4]

        # Without the input, nothing can make up for an output that is ahead of the dataset.
        broker = start(tmp_path / "backup", [setting for setting in settings if not setting.startswith("inputs.")])
        assert read_counts(broker, operator) == dict.fromkeys([*paged_before_copy, only_in_dataset], 1)
        wait_until(lambda: list_pages(pager.came) == sorted([*alarms, only_in_dataset]))
        assert broker.stop() == 0

        broker = start(tmp_path / "backup", settings)
        send_readings(mosquitto, [1])
        wait_until(lambda: 1 in read_counts(broker, operator))
        assert read_counts(broker, operator) == dict.fromkeys([1, *alarms], 1)
        assert read_recorded_readings(broker, operator) == sorted([1, *alarms])
        assert broker.stop() == 0


def test_input_is_copied_with_the_keys_that_it_assigns_until_the_cut(tmp_path):
    original, copy = (tmp_path / name / "inputs" / "a.db" for name in ("data", "backup"))
    original.parent.mkdir(parents=True)
    (tmp_path / "backup").mkdir()
    InputConnectorStateFile(original).close()

    def deliver(path):
        with closing(InputConnectorStateFile(path)) as state:
            return state.assign_idempotency_keys([InputMessage("rooms", b"1", None, delivery_id="rooms 1")])[0].text

    copier = BrokerFileCopier(tmp_path / "data", None, complete=True)
    copier.copy_first(tmp_path / "backup")
    copier.copy_before_cut(tmp_path / "backup")
    key = deliver(original)
    copier.copy_after_cut(tmp_path / "backup")
    assert (deliver(copy), copier.failures) == (key, [])


# What a complete backup may lack, in addition to the segments and snapshots that a start does not need.
NOT_NEEDED = (
    "dataset-id",
    "lock",
    "history/lock",
    "journal/lock",
    "keys/.lock",
    "owner.json",
    "epochs.json",
    "count.json",
    "dead-terms.json",
    "journal/inference.json",
    "journal/inference.ranks",
    "journal/validation.json",
)
STORE_FOLDERS = ("store", "store.json", "readers")


@pytest.mark.parametrize("engine", ["memory", "disk"])
@pytest.mark.slow
def test_complete_backup_has_every_file_of_a_broker_with_all_features(start, mosquitto, pager, tmp_path, engine):
    data, out = tmp_path / "data", tmp_path / "backup"
    (tmp_path / "shapes.ttl").write_text(
        "PREFIX sh: <http://www.w3.org/ns/shacl#> <urn:shape> sh:targetNode <urn:a> ; sh:nodeKind sh:IRI ."
    )
    pager.answer = lambda _: 422
    settings = [
        *list_settings(tmp_path, mosquitto.port, pager.url),
        *(f"store.engine={engine}", "streams.events.keep=true", "outputs.pager.rejections=1"),
        *("inference.rules=rdfs-plus", f"validation.shapes={tmp_path}/shapes.ttl", "journal.snapshot_bytes=1"),
        *("retention.old.time_property=urn:at", "retention.old.max_age=PT1H", "history.rooms.max_age=P1D"),
    ]
    broker = start(data, settings)
    operator = log_in(broker, register(broker, "operator"))
    invite_viewer(broker, operator)
    wait_for_subscription(mosquitto)
    publish.single("rooms", "no JSON", 1, hostname="127.0.0.1", port=mosquitto.port)
    send_readings(mosquitto, [0])
    wait_until(lambda: read_counts(broker, operator) and read_health(broker, operator)["outputs"]["set_aside"])
    wait_until(lambda: list(data.glob("snapshots/*[0-9]/manifest.json")))

    assert cli.run(["backup", "--data", str(data), str(out)]) == 0
    assert cli.run(["verify", str(data)]) == 0

    originals, copies = list_modes(data), list_modes(out)
    del copies[PurePath("BACKUP-MANIFEST.json")]
    assert {name: originals.get(name) for name in copies} == copies
    assert copies[PurePath("clients.db")] == 0o600
    assert stat.S_IMODE(out.stat().st_mode) == 0o700
    unexpected = [
        name
        for name in originals.keys() - copies.keys()
        if str(name) not in NOT_NEEDED and not name.name.endswith(("-wal", "-shm"))
    ]
    assert not unexpected


def list_modes(directory):
    """Return the mode of each file and folder below `directory` except those that come and go."""
    paths = {PurePath(path.relative_to(directory)): path for path in directory.rglob("*")}
    return {
        name: stat.S_IMODE(path.stat().st_mode)
        for name, path in paths.items()
        if name.parts[0] not in (*STORE_FOLDERS, "snapshots") and path.suffix != ".draft"
    }
