"""The disk fills up: the broker warns in time, starts on the full disk, makes room as the manual says, and recovers."""

from __future__ import annotations

import contextlib
import secrets
import shutil
import sqlite3

import httpx
import pytest
from support.faults import fill_disk, logged_tracebacks, small_disk
from support.numbered_readings import format_overrides
from support.secured import PERMISSIONS
from support.value_histories import HTTP, get_history, parse_rows, read_health, update
from support.waiting import wait_until
from support.webhooks import WebhookServer

from triplewire.broker.errors import ConfigError
from triplewire.broker.runtime.owner_file import OwnerFile
from triplewire.broker.wire.items import encode_event
from triplewire.broker.wire.subscribe import decode_broker_message

from .rows.streams import create_event
from .site import Site

pytestmark = pytest.mark.slow

READING_QUERY = "SELECT ?s ?n { ?s <urn:reading> ?n }"
SMALL_SEGMENTS = ("journal.segment_bytes=200000", "journal.snapshot_bytes=400000")


@pytest.fixture
def site(tmp_path):
    with small_disk(tmp_path / "disk", 32), Site(tmp_path, None) as site:
        yield site


class Plant:
    """A secure broker on a small disk. Its input gets numbers, which reach a history and an output."""

    def __init__(self, site, *settings, data="disk/data"):
        self.site = site
        self.disk = site.folder / "disk"
        self.data = site.folder / data
        self.accepted = []
        self.receiver = WebhookServer().start()
        site.callback(self.receiver.stop)
        permissions = site.folder / "permissions.toml"
        permissions.write_text(PERMISSIONS)
        input_ = {
            "receive": True,
            "update": "DELETE { <urn:a> <urn:reading> ?old } INSERT { <urn:a> <urn:reading> ?n } "
            "WHERE { OPTIONAL { <urn:a> <urn:reading> ?old } }",
            "bindings": {"n": "n"},
        }
        output = {"url": f"http://127.0.0.1:{self.receiver.port}/", "query": READING_QUERY}
        self.settings = [
            *("security.enabled=true", "security.secret_kib=1024", f"security.permissions={permissions}"),
            "inference.rules=rdfs-plus",
            *format_overrides("inputs", {"a": input_}),
            *format_overrides("outputs", {"a": output}),
            *format_overrides("history", {"a": {"query": READING_QUERY, "key": "s", "value": "n"}}),
            *format_overrides("streams", {"events": {"keep": True, "store_graph": "urn:g"}}),
            *settings,
        ]
        self._secret = None
        self.start()

    def start(self, *settings):
        """Start the broker, and log in."""
        self.broker = self.site.start_broker(*self.settings, *settings, data=self.data)
        self.http = self.site.enter_context(httpx.Client(base_url=self.broker.http))
        if self._secret is None:
            registration = {"register": {"client_identity": "admin", "grant_types": ["client_credentials"]}}
            response = self.http.post("/oauth/register", json=registration).raise_for_status()
            self._secret = response.json()["credentials"]["client_secret"]
        form = {"grant_type": "client_credentials"}
        response = self.http.post("/oauth/token", data=form, auth=("admin", self._secret)).raise_for_status()
        self.http.headers["Authorization"] = f"Bearer {response.json()['access_token']}"

    def fill_disk(self):
        """Take all free space, including any that the broker has released since the last call."""
        with contextlib.suppress(OSError), (self.disk / "filler").open("ab", buffering=0) as filler:
            while True:
                filler.write(bytes(65536))

    def send(self):
        """Post the next number, and return whether it was accepted."""
        number = len(self.accepted) + 1
        is_accepted = self.http.post("/inputs/a", json={"n": number}).is_success
        if is_accepted:
            self.accepted.append(number)
        return is_accepted

    def grow_journal(self):
        """Replace a large value, and return whether that was accepted."""
        text = (
            f'DELETE WHERE {{ <urn:b> <urn:p> ?o }} ; INSERT DATA {{ <urn:b> <urn:p> "{secrets.token_hex(20_000)}" }}'
        )
        return self.http.post("/update", data={"update": text}).is_success

    def publish(self, number):
        headers = {"Content-Type": "application/ztreamy-event", "Authorization": self.http.headers["Authorization"]}
        body = encode_event(create_event(number))
        HTTP.post(f"{self.broker.streams}/events/publish", content=body, headers=headers).raise_for_status()

    def select_numbers(self, query):
        response = self.http.get("/query", params={"query": query}, headers={"Accept": "text/csv"})
        return sorted(int(row[-1]) for row in parse_rows(response))

    def read_health(self):
        return self.http.get("/health").raise_for_status().json()

    def read_reason(self, part):
        return self.read_health()["problems"].get(part, {}).get("reason", "")

    def expect_recovery(self, tolerated_problems=()):
        """Check that a further number is accepted, and that the history and the output have each number once."""
        wait_until(self.send, message=self.read_health)
        wait_until(lambda: self.read_health()["problems"].keys() <= set(tolerated_problems), message=self.read_health)
        history = self.http.get("/history/a", headers={"Accept": "text/csv"})
        assert [int(row[-1]) for row in parse_rows(history)] == self.accepted
        assert "Triplewire-Missing" not in history.headers
        wait_until(lambda: self.accepted[-1] in self.read_output())
        assert self.read_output() == self.accepted
        assert not logged_tracebacks(self.broker)

    def read_output(self):
        bodies = {request.id: request.body for request in list(self.receiver.came)}.values()
        return [int(row[-1].value) for body in bodies for row in decode_broker_message(body).delta.added.elements()]


def is_published(data):
    with contextlib.suppress(ConfigError):
        return OwnerFile.find_running_broker(data)


def test_nearly_full_disk_is_a_problem_that_names_what_takes_the_space(site):
    plant = Plant(site)
    assert plant.read_health()["status"] == "ok"
    filler = fill_disk(plant.disk, left=2_000_000)
    reason = wait_until(lambda: plant.read_reason("disk"))
    assert all(text in reason for text in (str(plant.data), "history/a.sqlite", "other files"))
    probe = HTTP.get(f"{plant.broker.http}/health")
    assert (probe.status_code, probe.json()) == (200, {"status": "degraded"})
    assert plant.send()
    filler.unlink()
    plant.expect_recovery()


def test_warning_can_be_turned_off(site):
    fill_disk(site.folder / "disk", left=2_000_000)
    assert Plant(site, "store.min_free_bytes=0").read_health()["status"] == "ok"


@pytest.mark.parametrize("end", ["stop", "kill"])
@pytest.mark.parametrize("engine", ["memory", "disk"])
@pytest.mark.parametrize("was_full", [False, True])
def test_broker_starts_on_a_full_disk_and_recovers_without_another_restart(site, was_full, engine, end):
    plant = Plant(site, f"store.engine={engine}")
    plant.publish(1)
    plant.expect_recovery()
    wait_until(lambda: plant.read_health()["streams"]["stored"])
    assert plant.send()
    if was_full:
        plant.fill_disk()
        wait_until(lambda: not plant.grow_journal())
    getattr(plant.broker, end)()
    plant.fill_disk()

    plant.start()
    assert plant.select_numbers(READING_QUERY) == plant.accepted[-1:]
    assert plant.select_numbers("SELECT ?n { GRAPH <urn:g> { ?s <urn:n> ?n } }") == [1]
    assert plant.http.get("/history/a").status_code in {200, 503}
    assert plant.read_reason("disk")
    assert not plant.grow_journal()
    assert plant.read_reason("updates")

    (plant.disk / "filler").unlink()
    plant.expect_recovery()
    plant.publish(2)
    wait_until(lambda: is_published(plant.data))
    assert plant.broker.stop() == 0
    plant.start()
    assert plant.select_numbers("SELECT ?n { GRAPH <urn:g> { ?s <urn:n> ?n } }") == [1, 2]
    plant.expect_recovery()


@pytest.mark.parametrize("engine", ["memory", "disk"])
def test_lower_keep_bytes_and_a_restart_free_a_disk_that_the_journal_has_filled(site, engine):
    """This is the remedy in the manual. Until the operator applies it, the settings keep every record."""
    plant = Plant(site, f"store.engine={engine}", *SMALL_SEGMENTS)
    plant.expect_recovery()
    while plant.read_health()["journal"]["size"] < 6_000_000:
        assert plant.grow_journal(), plant.read_health()
    # A history saves its position at a stop and every few seconds, and the journal keeps all records after that.
    # Unlike a real journal, this one may have been written entirely within those seconds.
    plant.broker.stop()
    plant.start()
    assert plant.send()
    plant.fill_disk()
    wait_until(lambda: not plant.grow_journal())
    plant.broker.stop()
    plant.fill_disk()
    plant.start()
    assert not plant.grow_journal()
    plant.broker.stop()
    assert (plant.data / "journal").joinpath(f"{1:020}.twj").exists()
    plant.fill_disk()

    plant.start("journal.keep_bytes=1000000")
    # The freed space is enough for updates, but not always for a rewrite of the disk engine's files.
    plant.expect_recovery(tolerated_problems=["rewrites"])
    assert shutil.disk_usage(plant.disk).free > 3_000_000


def test_pruning_spares_the_records_of_a_history_that_waits_for_space(site):
    plant = Plant(site, *SMALL_SEGMENTS)
    history = plant.data / "history" / "a.sqlite"

    def write_until_two_more_snapshots():
        while plant.read_health()["journal"]["snapshots"] < 2:
            assert plant.send()
            assert plant.grow_journal()
        plant.broker.stop()

    write_until_two_more_snapshots()
    outdated_file = history.read_bytes()
    plant.start()
    write_until_two_more_snapshots()
    history.write_bytes(outdated_file)
    plant.fill_disk()

    plant.start("journal.keep_bytes=0")
    wait_until(lambda: plant.read_health()["journal"]["first_sequence"] > 1)
    (plant.disk / "filler").unlink()
    plant.expect_recovery()


def test_output_gets_each_change_that_arrives_while_its_queue_has_no_space(site):
    plant = Plant(site, f"outputs.a.directory={site.folder / 'disk'}", data="data")
    plant.expect_recovery()
    plant.fill_disk()
    assert plant.send()
    wait_until(lambda: plant.read_reason("outputs"))
    assert plant.send()
    assert plant.send()
    (plant.disk / "filler").unlink()
    plant.expect_recovery()


def test_follower_starts_while_the_disk_of_its_history_is_full(site):
    history = format_overrides("history", {"a": {"query": READING_QUERY, "key": "s", "value": "n"}})
    leader = site.start_broker(*history)
    disk = site.folder / "disk"
    filler = fill_disk(disk)
    follower = site.start_broker(*history, f"follow.url={leader.http}", f"store.history_directory={disk}", data=None)
    update(follower, "INSERT DATA { <urn:a> <urn:reading> 1 }")
    assert read_health(follower)["problems"].keys() == {"disk", "history"}
    assert get_history(follower, "a").status_code == 503
    filler.unlink()
    wait_until(lambda: read_health(follower)["status"] == "ok")
    assert [row[-1] for row in parse_rows(get_history(follower, "a"))] == ["1"]


def test_history_continues_after_its_file_was_shrunk_as_the_manual_says(site):
    plant = Plant(site)
    plant.expect_recovery()
    plant.broker.stop()
    with contextlib.closing(sqlite3.connect(plant.data / "history" / "a.sqlite")) as history:
        history.execute("VACUUM")
    plant.start()
    plant.expect_recovery()


def test_first_start_on_a_full_disk_fails_with_an_exit_code_after_which_systemd_retries(site):
    fill_disk(site.folder / "disk")
    with pytest.raises(RuntimeError, match="ended with 1"):
        Plant(site)
