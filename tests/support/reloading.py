"""A broker with a settings file that a test edits and reloads."""

from __future__ import annotations

import os
import signal

from click.testing import CliRunner

from triplewire.broker.config import Config, build_section
from triplewire.broker.config.toml import as_toml
from triplewire.clients.commands.reload import reload

from .running import RunningBroker
from .value_histories import EX, read_health
from .waiting import wait_until


def write_settings(path, sections):
    """Write a settings file without the defaults, some of which an earlier release would not know."""
    lines = as_toml(build_section(Config, sections), Config(), with_secrets=True).splitlines(keepends=True)
    path.write_text("".join(line for line in lines if line.startswith("[") or "  # default: " in line))
    os.utime(path, (0, 0))  # a reload would wait for a new file to stop changing


class ReloadableBroker:
    """A broker process whose file has the prefix `:` and the given sections. `running` is the `RunningBroker`."""

    def __init__(self, path, *arguments, **sections):
        self.path = path
        self._arguments = ["--config", str(path), *map(str, arguments)]
        self.write(**sections)
        self.start()

    def start(self):
        self.running = RunningBroker.start(*self._arguments, memory=False)
        self.http = self.running.http

    def write(self, **sections):
        """Replace the settings file."""
        write_settings(self.path, {"sparql": {"prefixes": {"": EX}}, **sections})

    def run_command(self, *options):
        """Run `triplewire reload`, and return click's result."""
        return CliRunner().invoke(reload, ["--url", self.http, *options])

    def reload(self, *options, **sections):
        """Replace the settings, assert that the broker applies them, and return its report."""
        self.write(**sections)
        result = self.run_command(*options)
        assert result.exit_code == 0, result.output
        return self.health()["last_reload"]

    def refuse(self, *options, **sections):
        """Replace the settings, assert that the broker refuses them and says so, and return the command's output."""
        self.write(**sections)
        result = self.run_command(*options)
        assert result.exit_code == 1, result.output
        assert "settings" in self.health()["problems"]
        return result.output

    def send_sighup(self):
        """Send SIGHUP, wait for a report that differs from the last one, and return it."""
        earlier = self.health().get("last_reload")
        self.running.process.send_signal(signal.SIGHUP)
        wait_until(lambda: self.health().get("last_reload") != earlier)
        return self.health()["last_reload"]

    def health(self):
        return read_health(self)
