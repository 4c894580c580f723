"""Simulated sites on one machine: Linux network namespaces joined by a bridge, which a test can partition.

This requires root and `ip` (iproute2). Code in a site runs on a dedicated thread and sees only that site's network, as
do the processes it starts. A partition drops packets silently.
"""

from __future__ import annotations

import asyncio
import ctypes
import os
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractAsyncContextManager, ExitStack, asynccontextmanager
from typing import TYPE_CHECKING, Self, TypeVar

from support.requirements import not_permitted, program

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable, Coroutine
    from typing import Any

T = TypeVar("T")

_NEW_NETWORK = 0x40000000  # CLONE_NEWNET (sched.h)
_BRIDGE = "lan"
_THREADS = 8


def require_network_namespaces() -> None:
    """Check that the current test can create network namespaces."""
    program("ip")
    name = f"tw-{os.getpid()}-try"
    try:
        _run_ip("netns", "add", name)
    except subprocess.CalledProcessError:
        not_permitted("permission to create network namespaces")
    _run_ip("netns", "del", name)


def _run_ip(*arguments: str) -> None:
    subprocess.run(["ip", *arguments], check=True, capture_output=True, text=True)


def _enter_namespace(namespace: str) -> None:
    """Move the calling thread, and the processes it starts later, into a network namespace."""
    libc = ctypes.CDLL(None, use_errno=True)
    file = os.open(f"/run/netns/{namespace}", os.O_RDONLY)
    try:
        if libc.setns(file, _NEW_NETWORK):
            raise OSError(ctypes.get_errno(), f"setns {namespace}")
    finally:
        os.close(file)


class Site:
    """Network namespace whose address on the shared bridge is `address`."""

    def __init__(self, namespace: str, address: str) -> None:
        self.address = address
        self._pool = ThreadPoolExecutor(_THREADS, initializer=_enter_namespace, initargs=(namespace,))
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._run, args=(namespace,))
        self._thread.start()

    def _run(self, namespace: str) -> None:
        _enter_namespace(namespace)
        self._loop.run_forever()
        self._loop.run_until_complete(self._loop.shutdown_default_executor())
        self._loop.close()

    async def call(self, function: Callable[..., T], *arguments: Any) -> T:
        """Call a function inside the site, and return its result."""
        return await asyncio.wrap_future(self._pool.submit(function, *arguments))

    async def run(self, work: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine inside the site, and return its result."""
        return await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(work, self._loop))

    @asynccontextmanager
    async def within(self, context: AbstractAsyncContextManager[T]) -> AsyncIterator[T]:
        """Enter and exit an async context manager inside the site."""
        entered = await self.run(context.__aenter__())  # type: ignore[arg-type]
        try:
            yield entered
        finally:
            await self.run(context.__aexit__(None, None, None))  # type: ignore[arg-type]

    def close(self) -> None:
        """Stop everything that runs in the site."""
        self._pool.shutdown()
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()


class Sites:
    """Group of sites named by letters. `cut` disconnects a site from the network, and `heal` reconnects it."""

    def __init__(self, letters: str = "ab") -> None:
        self._prefix = f"tw-{os.getpid()}"
        self._letters = letters
        self._stack = ExitStack()
        self.sites: dict[str, Site] = {}

    def __enter__(self) -> Self:
        try:
            self._make()
        except BaseException:
            self._stack.close()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self._stack.close()

    def __getitem__(self, letter: str) -> Site:
        return self.sites[letter]

    def _make(self) -> None:
        lan = self._namespace(_BRIDGE)
        _run_ip("-n", lan, "link", "add", "name", _BRIDGE, "type", "bridge")
        _run_ip("-n", lan, "link", "set", "dev", _BRIDGE, "up")
        for number, letter in enumerate(self._letters, 1):
            name, address = self._namespace(letter), f"10.77.0.{number}"
            pair = ("link", "add", "name", letter, "type", "veth", "peer", "name", "eth0", "netns", name)
            _run_ip("-n", lan, *pair)
            _run_ip("-n", lan, "link", "set", "dev", letter, "master", _BRIDGE, "up")
            _run_ip("-n", name, "link", "set", "dev", "lo", "up")
            _run_ip("-n", name, "address", "add", f"{address}/24", "dev", "eth0")
            _run_ip("-n", name, "link", "set", "dev", "eth0", "up")
            self.sites[letter] = site = Site(name, address)
            self._stack.callback(site.close)

    def _namespace(self, letter: str) -> str:
        name = f"{self._prefix}-{letter}"
        _run_ip("netns", "add", name)
        self._stack.callback(_run_ip, "netns", "del", name)
        return name

    def cut(self, letter: str) -> None:
        """Drop all traffic to and from a site."""
        _run_ip("-n", f"{self._prefix}-{_BRIDGE}", "link", "set", "dev", letter, "nomaster")

    def heal(self, letter: str) -> None:
        """Restore a site's network connection."""
        _run_ip("-n", f"{self._prefix}-{_BRIDGE}", "link", "set", "dev", letter, "master", _BRIDGE)
