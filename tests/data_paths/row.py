"""The columns of the table, and the base class of its rows."""

from __future__ import annotations

import hashlib
import itertools
import re
from abc import ABC, abstractmethod
from typing import NamedTuple

import httpx
from support.value_histories import HTTP
from support.waiting import wait_until

from .link import HOST

COLUMNS = (
    "down_at_start",  # the peer refuses connections when the broker starts
    "dies_later",  # the peer closes its connections and refuses new ones
    "is_silent",  # the peer accepts connections and data, but never responds
    "refuses_one",  # one message can never be accepted, and must not hold up the others
    "lost_position",  # the peer no longer has the session, the offset or the records from which to continue
    "no_effect",  # messages arrive, but none of them takes effect
    "loses_power",  # the broker is killed just before a sync, the sender retries, and then the power fails
)
TIMEOUT_S = 2  # for the settings that decide when a peer counts as silent


def update_once(broker, text):
    """Apply an update under an idempotency key, so that it can be retried."""
    headers = {"Idempotency-Key": hashlib.sha256(text.encode()).hexdigest()}
    HTTP.post(f"{broker.http}/update", data={"update": text}, headers=headers).raise_for_status()


def format_reading(number, note=""):
    """Return an update that inserts a number. Its subject is a blank node, so that a repetition shows."""
    return f'INSERT DATA {{ [] <urn:n> {number} ; <urn:note> "{note}" }}'


class CannotOccur(NamedTuple):
    """The content of a cell whose fault does not exist for its row."""

    reason: str


class Row(ABC):
    """A path on which numbered data moves between a broker and a peer. Each cell gets a new instance.

    A subclass starts the peer in `__init__`, and sets `link` to the `Link` by which the broker reaches it. It has a
    method or a `CannotOccur` for each column. The first three columns need only the link, and are inherited.
    So is the last one.

    Attributes:
        covers: The kinds that the row stands for, from `list_kinds` in `test_table.py`.
        part: The component under which `/health` reports the path's problems.
        outage_cause: A text that the problem must have while the peer is unreachable.
        first_sync: A pattern for the file that the broker syncs for each number, before it confirms that.
        broker: The program whose `/health` is watched.
        expected: The numbers that must arrive, each once.
    """

    covers = ()
    part = ""
    outage_cause = HOST
    first_sync = "*.twj"

    def __init__(self, site):
        self.site = site
        self.link = self.broker = None
        self.expected = []
        self._numbers = itertools.count(1)

    @abstractmethod
    def start(self):
        """Start the broker, and set `broker`."""

    @abstractmethod
    def send(self, numbers):
        """Put numbers into the near end of the path. This must also work while the link is down."""

    @abstractmethod
    def read(self):
        """Return the numbers at the far end of the path, with any repetitions."""

    def wait_until_connected(self):
        """Wait until the path has made its first contact, if data that is sent earlier is not meant to arrive."""
        self.expect_health()

    def read_health(self):
        return HTTP.get(f"{self.broker.http}/health").json()

    # --- steps --------------------------------------------------------------------------------------------------

    def take_numbers(self, count=3):
        """Return unused numbers, without expecting them."""
        return list(itertools.islice(self._numbers, count))

    def send_more(self, count=3):
        """Send further numbers, which must arrive."""
        numbers = self.take_numbers(count)
        self.expected += numbers
        self.send(numbers)

    def start_working(self):
        """Start the broker, and check that the path works."""
        self.start()
        self.wait_until_connected()
        self.expect_recovery()

    def expect_delivery(self):
        """Wait until the expected numbers have arrived, and check that each did so once, and no other."""
        wait_until(lambda: set(self.read()) >= set(self.expected), message=self.describe)
        assert sorted(self.read()) == self.expected, self.describe()

    def expect_problem(self, *causes, part=None):
        """Wait until `/health` reports the part, with a reason that has each of `causes`."""

        def is_reported():
            problem = self.read_health()["problems"].get(part or self.part)
            return problem is not None and all(cause in problem["reason"] for cause in causes)

        wait_until(is_reported, message=lambda: f"no problem with {causes}; {self.describe()}")

    def expect_loss(self, *causes, part=None):
        """Check that `/health` and the metric of the alert report a loss, also after further numbers have arrived."""
        part = part or self.part
        self.expect_problem(*causes, part=part)
        self.send_more()
        self.expect_delivery()
        assert part in self.read_health()["problems"]
        metrics = HTTP.get(f"{self.broker.http}/metrics").text
        assert float(re.search(rf'^triplewire_losses_total{{part="{part}"}} (.+)', metrics, re.MULTILINE)[1]) > 0

    def expect_health(self):
        wait_until(lambda: self.read_health()["status"] == "ok", message=self.describe)

    def expect_recovery(self):
        """Check that further numbers arrive after all earlier ones, and that `/health` has no problem."""
        self.send_more()
        self.expect_delivery()
        self.expect_health()

    def describe(self):
        return f"expected {self.expected}, read {self.read()}, problems {self.read_health()['problems']}"

    # --- cells --------------------------------------------------------------------------------------------------

    def down_at_start(self):
        self.link.cut()
        self.start()
        self.send_before_first_contact()
        self.expect_problem(self.outage_cause)
        self.link.restore()
        self.wait_until_connected()
        self.expect_recovery()

    def send_before_first_contact(self):
        self.send_more()

    def dies_later(self):
        self._survive(self.link.cut)

    def is_silent(self):
        self._survive(self.link.silence)

    def loses_power(self):
        self.start_working()
        self.send_across_kill()
        self.expect_confirmation()
        self.restart_after_power_loss()
        self.expect_delivery()
        self.expect_recovery()

    def send_across_kill(self):
        """Send a number whose sync a kill prevents. If its sender notices that, it retries after the restart."""
        self.site.disk.kill_before_sync(self.first_sync)
        unconfirmed = []
        try:
            self.send_more(1)
        except httpx.TransportError:
            unconfirmed = self.expected[-1:]
        self.restart_after_kill()
        if unconfirmed:
            self.send(unconfirmed)

    def restart_after_kill(self):
        wait_until(lambda: not self.broker.alive)
        self.start()

    def expect_confirmation(self):
        """Wait until the senders have been told that all numbers are safe."""
        self.expect_delivery()

    def restart_after_power_loss(self):
        self.site.lose_power([self.broker], ["data"])
        self.start()

    def _survive(self, begin_outage):
        self.start_working()
        begin_outage()
        self.send_more()
        self.expect_problem(self.outage_cause)
        self.link.restore()
        self.expect_delivery()  # without further data to push it
        self.expect_recovery()
