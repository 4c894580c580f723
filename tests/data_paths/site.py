"""The brokers, servers and links of one cell of the table."""

from __future__ import annotations

import contextlib

from support.applications import MOSQUITTO, Mosquitto
from support.requirements import missing
from support.running import RunningBroker
from support.simulated_disk import SimulatedDisk

from .link import KafkaLink, Link


class Site(contextlib.ExitStack):
    """The owner of all that a cell starts. `name` is unique, and can name a topic in Kafka.

    Attributes:
        disk: The `SimulatedDisk` of all brokers, in a cell that has one.
        optional_data: The data directory for a broker that needs one only in such a cell.
    """

    def __init__(self, folder, shared_kafka):
        super().__init__()
        self.folder = folder
        self.name = folder.name
        self._shared_kafka = shared_kafka
        self._programs = []
        self.disk = self.optional_data = None
        self.env = {}

    def simulate_disk(self):
        self.disk = SimulatedDisk(self.folder)
        self.optional_data = "data"
        self.env = self.disk.env

    def lose_power(self, programs, folders):
        """Kill programs, and discard what they have not synced in some folders. Later programs get the real disk."""
        for program in programs:
            program.kill()
        self.disk.lose_power(*folders)
        self.env = {}

    @property
    def kafka(self):
        return self._shared_kafka.get()

    def start_broker(self, *settings, data="data", env=None):
        """Start a broker with `KEY=VALUE` settings, on the data directory named `data` unless that is None."""
        arguments = [f"--set={setting}" for setting in ("log.level=WARNING", *settings)]
        if data is not None:
            arguments += ["--data", str(self.folder / data)]
        return self.adopt(RunningBroker.start(*arguments, memory=False, env=self.env | (env or {})))

    def adopt(self, program):
        """Return a `RunningProgram`, which is killed when the cell ends."""
        self._programs.append(program)
        self.callback(program.kill)
        return program

    def start_mosquitto(self, *settings):
        if MOSQUITTO is None:
            missing("the program mosquitto")
        mosquitto = Mosquitto(self.folder, *settings)
        self.callback(mosquitto.stop)
        return mosquitto

    def link_to(self, port, link_class=Link):
        link = link_class(port)
        self.callback(link.cut)
        return link

    def link_to_kafka(self):
        return self.link_to(int(self.kafka.address.rpartition(":")[2]), KafkaLink)

    def read_logs(self):
        """Return the end of the log of each program that has not been stopped."""
        return "\n".join(f"--- log\n{each.log[-3000:]}" for each in self._programs if each.log_path.exists())
