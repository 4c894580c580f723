"""A program that runs one broker after another, with a clock that the test sets. `processes.py` controls it.

Each line of standard input is a call of a method of `Host`, and each line of output its result, both in JSON. Starting
a broker in a running process is much cheaper than starting a process, so only a kill needs a new one.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import signal
import sys
from pathlib import Path
from types import SimpleNamespace
from unittest import mock

import uvloop
from support.reloading import write_settings

from triplewire.broker.model import ClockTick
from triplewire.broker.rights import UNRESTRICTED_ACCESS, Access, Rights
from triplewire.broker.security.authority import AllowAllAuthority
from triplewire.broker.server import app, ports, routes
from triplewire.broker.server.access.access_control import AccessControl
from triplewire.broker.server.settings.source import SettingsSource

_MAX_TICKS = 1000


class NamedClients(AllowAllAuthority):
    """An authority for which a token is the name of a client. A follower has no token, and may do anything."""

    def __init__(self, rights_by_name):
        self._access_by_name = {
            name: Access(name, rights=Rights(*(None if graphs is None else frozenset(graphs) for graphs in rights)))
            for name, rights in rights_by_name.items()
        }

    def get_cached_token_access(self, token):
        return self._access_by_name[token]

    async def verify_token(self, token):
        return UNRESTRICTED_ACCESS if token is None else self._access_by_name[token]


class Host:
    """The commands of the test."""

    def __init__(self):
        self._now_ns = self._uptime_s = 0
        self._broker = self._source = None
        self._stack = contextlib.AsyncExitStack()
        self._connection_count = 0

    async def start(self, path, settings, rights_by_name, now_s, clock_error_s):
        """Write a settings file, start a broker with it, and return its HTTP port."""
        self._set_clocks(now_s, clock_error_s)
        self._connection_count = 0
        self._source = SettingsSource(Path(path))
        write_settings(self._source.path, settings)
        access_control = contextlib.nullcontext(AccessControl(NamedClients(rights_by_name)))
        with mock.patch.object(app, "open_access_control", return_value=access_control):
            serving = app.serve_broker(
                self._source.load(),
                self._open_ports,
                source=self._source,
                clock=lambda: self._now_ns,
                monotonic_clock=lambda: self._uptime_s,
            )
            server = await self._stack.enter_async_context(serving)
        return int(server.addresses.http.rpartition(":")[2])

    async def reload(self, settings, is_confirmed):
        """Replace the settings file, and return the report of a reload."""
        write_settings(self._source.path, settings)
        return await self._broker.reloader.reload(is_dry_run=False, is_confirmed=is_confirmed)

    def _set_clocks(self, now_s, clock_error_s):
        self._now_ns, self._uptime_s = now_s * 10**9, now_s - clock_error_s

    @contextlib.asynccontextmanager
    async def _open_ports(self, broker, _):
        self._broker = broker
        config = broker.config
        async with (
            ports.bind_http_sockets(config, None) as sockets,
            ports.open_websocket_ports(config, routes.create_websocket_gate(broker), None) as websockets,
            ports.open_http_ports(
                config, routes.create_router(broker), websockets, None, broker.quotas, sockets=sockets
            ) as addresses,
        ):
            yield addresses

    async def stop(self):
        await self._stack.aclose()
        self._broker = None

    async def settle(self, now_s, clock_error_s):
        """Set the clock, wait until the broker has done all work that is due, and return its health report."""
        broker = self._broker
        now_ns = now_s * 10**9
        is_set_back = now_ns < self._now_ns
        self._set_clocks(now_s, clock_error_s)
        if is_set_back:
            await broker.engine.scheduler.submit(ClockTick(clock_moved_back=True))
        for _ in range(_MAX_TICKS):
            # The first tick is unconditional, because one of the broker's own timer may be in progress.
            await broker.engine.scheduler.submit(ClockTick())
            due_at_ns = broker.engine.executor.next_clock_tick_at_ns
            if due_at_ns is None or due_at_ns > now_ns:
                health = broker.status.health()
                if not health.get("validation", {}).get("queries_pending"):
                    return health
                await asyncio.sleep(0.02)  # for a background evaluation
        raise AssertionError("the broker does not settle")

    async def catch_up(self, sequence, has_leader_restarted):
        """Wait until a follower has exactly the records of its leader, whose last one is `sequence`."""
        state = self._broker.replication.follower.replication_state
        min_connections = self._connection_count + has_leader_restarted
        async with asyncio.timeout(60):
            while not (
                state.connected
                and state.connection_count >= min_connections
                and state.applied_sequence_number == sequence
            ):
                await asyncio.sleep(0.002)
        self._connection_count = state.connection_count

    async def count_snapshots(self):
        """Return the number of snapshots that a follower has fetched since its start."""
        return self._broker.replication.follower.replication_state.snapshot_count

    async def die_after(self, write_count):
        """Kill this process after `write_count` further writes, before the last write is acknowledged."""
        remaining = iter(range(write_count - 1, -1, -1))
        self._broker.engine.store.dataset.add_change_listener(
            lambda _: next(remaining) or os.kill(os.getpid(), signal.SIGKILL)
        )


async def _serve_commands():
    host = Host()
    commands = asyncio.StreamReader()
    await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(commands), sys.stdin)
    async for line in commands:
        name, *arguments = json.loads(line)
        print(json.dumps(await getattr(host, name)(*arguments)), flush=True)
    await host.stop()


if __name__ == "__main__":
    # Otherwise an example would mostly wait: for uvicorn to shut down, and for the follower to reconnect.
    _IMPATIENT_ASYNCIO = SimpleNamespace(**vars(asyncio) | {"sleep": lambda _: asyncio.sleep(0.002)})
    with (
        mock.patch("uvicorn.server.asyncio", _IMPATIENT_ASYNCIO),
        mock.patch("triplewire.broker.replication.follower.MAX_RETRY_DELAY_S", 0.03),
        mock.patch("triplewire.broker.replication.held_records.MAX_WAIT_FOR_RULES_S", 0),
    ):
        uvloop.run(_serve_commands())
