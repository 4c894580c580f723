"""Publishing the files with which the option `--data` of a command finds a running broker."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator
from functools import partial
from pathlib import Path

from triplewire.broker.config import Config
from triplewire.broker.runtime.owner_file import OwnerFile
from triplewire.broker.runtime.supervisor import Supervisor

log = logging.getLogger("triplewire.broker.app")

_LOOPBACK_BY_WILDCARD_HOST = {"": "127.0.0.1", "0.0.0.0": "127.0.0.1", "[::]": "[::1]"}  # noqa: S104 - nothing is bound
_RETRY_INTERVAL_S = 1.0


@contextlib.asynccontextmanager
async def publish_owner_files(
    config: Config, http_address: str, key: str, supervisor: Supervisor
) -> AsyncIterator[None]:
    """Publish the address of the HTTP port and the owner's key while the block runs. The key may be empty."""
    async with contextlib.AsyncExitStack() as stack:
        for directory, file in _build_files(config, http_address, key).items():
            try:
                stack.enter_context(file.publish(directory))
            except OSError as error:  # a full or read-only disk must not prevent the start
                log.warning("commands such as `triplewire status --data` cannot find this broker yet: %s", error)
                retry = partial(_publish_when_possible, file, directory)
                await stack.enter_async_context(supervisor.running(f"writing to {directory}", retry))
        yield


def _build_files(config: Config, http_address: str, key: str) -> dict[Path, OwnerFile]:
    host, _, port = http_address.rpartition(":")
    url = f"http://{_LOOPBACK_BY_WILDCARD_HOST.get(host, host)}:{port}"
    files = {}
    if key_directory := (key and config.security.directory) or config.store.data:
        key_path = Path(key_directory).resolve()
        files[key_path] = OwnerFile(url, key)
        if config.store.data:
            files.setdefault(Path(config.store.data).resolve(), OwnerFile(url, "", str(key_path)))
    return files


async def _publish_when_possible(file: OwnerFile, directory: Path) -> None:
    """Publish a file as soon as it can be written, and keep it until the task is canceled."""
    while True:
        await asyncio.sleep(_RETRY_INTERVAL_S)
        with contextlib.suppress(OSError), file.publish(directory):
            await asyncio.Event().wait()
