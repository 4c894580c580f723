"""Followers, and brokers on Kafka. The numbers are written at one broker, and read from another's dataset."""

from __future__ import annotations

import secrets
import sys
from concurrent.futures import ThreadPoolExecutor

import httpx
from support import preloaded
from support.kafka_topics import create_journal_topics, delete_records, produce
from support.numbered_readings import fetch_readings
from support.running import free_port, is_listening
from support.sharing import send_update
from support.value_histories import read_health
from support.waiting import wait_until

from data_paths.row import TIMEOUT_S, CannotOccur, Row, format_reading

_MAX_RECORD_BYTES = 50_000
SMALL_JOURNAL = ("journal.segment_bytes=2000", "journal.keep_bytes=0", "journal.snapshot_bytes=4000")


def create_incompressible_text(size):
    """Return a text that needs more than `size` bytes, even in a compressed record."""
    return secrets.token_hex(size)


def write_until_pruned(broker, write):
    """Call `write` with long texts until a `SMALL_JOURNAL` has deleted the first record that this has caused."""
    sequence = read_health(broker)["journal"]["last_sequence"]

    def write_and_check():
        write(create_incompressible_text(1000))
        return read_health(broker)["journal"]["first_sequence"] > sequence + 1

    wait_until(write_and_check)


class Copy(Row):
    """A broker that copies a dataset. `source` is the broker that takes the updates."""

    part = "leader"
    no_effect = CannotOccur("A record is a delta, which is applied as it is or not at all.")

    def __init__(self, site):
        super().__init__(site)
        self.source = None
        self.port = free_port()

    def start_copy(self, *settings):
        if self.site.optional_data:
            settings += ("store.engine=disk", "store.flush_s=0.2")
        self.broker = self.site.start_broker(f"http.port={self.port}", *settings, data=self.site.optional_data)

    def build_update(self, number, note=""):
        return format_reading(number, note)

    def write(self, number, note=""):
        return send_update(self.source, self.build_update(number, note), {"Idempotency-Key": f"number {number}"})

    def send(self, numbers, note=""):
        for number in numbers:
            wait_until(lambda number=number: self.write(number, note).is_success)

    def send_with_note(self, note):
        self.expected += (numbers := self.take_numbers(1))
        self.send(numbers, note)

    def read(self):
        return fetch_readings(self.broker)

    def down_at_start(self):
        """The broker has no data yet. It keeps its ports closed, so that no client takes it for a copy."""
        self.link.silence()
        with ThreadPoolExecutor(1) as pool:
            start = pool.submit(self.start)
            try:
                wait_until(lambda: self.link.connection_count or start.done())
                self.link.cut()
                self.send_before_first_contact()
                assert not is_listening(self.port)
            finally:
                self.link.restore()
            start.result()
        self.expect_recovery()


class Follower(Copy):
    covers = (("copy", "follower"),)
    folders = ("leader", "data")
    settings = ()  # further ones of the follower

    def __init__(self, site):
        super().__init__(site)
        self.link = site.link_to(free_port())
        self.start_leader()

    def start_leader(self):
        self.source = self.site.start_broker(*SMALL_JOURNAL, f"http.port={self.link.peer_port}", data="leader")

    def restart_after_kill(self):
        """The leader has been killed."""
        wait_until(lambda: not self.source.alive)
        self.start_leader()

    def restart_after_power_loss(self):
        self.site.lose_power([self.source, self.broker], self.folders)
        self.start_leader()
        self.start()

    def start(self, record_bytes=_MAX_RECORD_BYTES):
        self.start_copy(
            *self.settings,
            f"follow.url=http://{self.link.address}",
            f"follow.silence_s={TIMEOUT_S}",
            f"follow.record_bytes={record_bytes}",
        )

    def refuses_one(self):
        """A copy cannot leave a record out, so the follower stops there."""
        self.start_working()
        self.send_with_note(create_incompressible_text(_MAX_RECORD_BYTES))
        self.expect_problem("follow.record_bytes", part="leader")
        self.broker.stop()
        self.start(2 * _MAX_RECORD_BYTES)
        self.expect_recovery()

    def lost_position(self):
        self.start_working()
        self.link.cut()
        write_until_pruned(self.source, self.send_with_note)
        self.link.restore()
        self.expect_recovery()
        assert self.read_health()["following"]["snapshots"] > 1


class KafkaBroker(Copy):
    first_sync = "*/journal-copy/mark"

    def __init__(self, site):
        super().__init__(site)
        create_journal_topics(site.kafka, site.name, {"max.message.bytes": str(_MAX_RECORD_BYTES)})
        self.link = site.link_to_kafka()

    def list_settings(self, address):
        return (
            f"journal.kafka={address}",
            f"journal.topic={self.site.name}",
            "journal.snapshot_bytes=20000",
            "journal.keep_s=0",
        )

    def republish(self):
        command = [sys.executable, "-P", "-m", "triplewire.clients", "journal", "republish", "--url", self.source.http]
        result = preloaded.run(command, capture_output=True, text=True)
        assert result.returncode == 0, result.stderr


class Replica(KafkaBroker):
    covers = (("copy", "replica"),)

    def __init__(self, site):
        super().__init__(site)
        self.source = site.start_broker(*self.list_settings(site.kafka.address), data=None)
        self.send_more()  # which makes it the writer

    def start(self):
        self.start_copy(*self.list_settings(self.link.address))

    def refuses_one(self):
        """Another program writes to the topic. A copy cannot leave a message out, so the replica stops there."""
        self.start_working()
        produce(self.site.kafka, self.site.name, [{"value": b"no record"}])
        self.send_more()
        self.expect_problem(self.site.name, "republish", part="updates")
        self.republish()
        self.expect_recovery()

    def lost_position(self):
        self.start_working()
        self.link.cut()
        own_count, writer_count = (read_health(each)["following"]["snapshots"] for each in (self.broker, self.source))

        def write_and_check_deletion():
            self.send_with_note(create_incompressible_text(5000))
            return read_health(self.source)["following"]["snapshots"] > writer_count + 2

        wait_until(write_and_check_deletion)
        self.link.restore()
        self.expect_recovery()
        assert self.read_health()["following"]["snapshots"] > own_count


class Writer(KafkaBroker):
    """The only broker of a topic. Its clients repeat each update until it is acknowledged."""

    covers = (("copy", "writer"),)

    def __init__(self, site):
        super().__init__(site)
        self._clients = site.enter_context(ThreadPoolExecutor(1))
        self._requests = []

    def start(self):
        self.start_copy(*self.list_settings(self.link.address))
        self.source = self.broker

    def send(self, numbers, note=""):
        self._requests.append(self._clients.submit(super().send, numbers, note))

    def send_across_kill(self):
        """Send the number without the pool of clients, so that its failure is seen."""
        self.send = super().send
        super().send_across_kill()
        del self.send

    def send_before_first_contact(self):
        """Send nothing, because the broker's ports are closed."""

    def expect_delivery(self):
        """Also check what has reached Kafka, by the dataset of a new broker."""
        for request in self._requests:
            request.result()
        super().expect_delivery()
        newcomer = self.site.start_broker(*self.list_settings(self.site.kafka.address), data=None)
        wait_until(lambda: fetch_readings(newcomer) == self.expected)
        newcomer.stop()

    def refuses_one(self):
        self.start_working()
        response = self.write(*self.take_numbers(1), note=create_incompressible_text(_MAX_RECORD_BYTES))
        assert response.status_code == httpx.codes.REQUEST_ENTITY_TOO_LARGE, response.text
        self.expect_recovery()

    def lost_position(self):
        self.start_working()
        delete_records(self.site.kafka, self.site.name)
        self.expect_problem(self.site.name, "republish", part="updates")
        self.republish()
        self.expect_recovery()
