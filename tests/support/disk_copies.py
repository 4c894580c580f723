"""Helpers for followers and brokers on Kafka that keep their dataset on disk."""

from __future__ import annotations

import contextlib
import json
import re

import httpx

from triplewire.broker.dataset.copies.copy_evidence import CopyWatermark

from .following import dataset, following
from .running import RunningBroker
from .waiting import TIMEOUT_S


def list_disk_options(directory):
    return [f"--data={directory}", "--set=store.engine=disk"]


def read_marked_sequence(directory):
    return CopyWatermark.decode((directory / "journal-copy/mark").read_bytes()).sequence


def read_store(store):
    """Return the bytes of a store's files, even while they are being merged or exchanged."""
    while True:
        with contextlib.suppress(FileNotFoundError):
            return b"".join(file.read_bytes() for file in store.iterdir() if not file.is_dir())


def pretend_reboot(directory, position_file="journal-copy/store.json"):
    """Make the files of a stopped broker look as if the system had been restarted since."""
    path = directory / position_file
    path.write_text(json.dumps(json.loads(path.read_text()) | {"boot": "an earlier boot"}))


def assert_continued(broker):
    assert "rebuilding" not in broker.log
    assert following(broker)["snapshots"] == 0


def assert_rebuilt(broker, reason, source, *, is_set_aside=False):
    """Assert that a broker has logged why it rebuilt its files, and that it started with the dataset of `source`."""
    assert re.search(f"rebuilding .*{reason}", broker.log), broker.log
    assert dataset(broker) == dataset(source)
    assert ("storage" in read_problems(broker)) == is_set_aside


def read_problems(broker):
    return httpx.get(f"{broker.http}/health", timeout=TIMEOUT_S).json()["problems"]


def read_aside_dataset(directory):
    """Start a broker on the only store that was set aside in a directory, and return its dataset."""
    (folder,) = directory.glob("*.aside")
    broker = RunningBroker.start(f"--data={folder}", memory=False)
    try:
        return dataset(broker)
    finally:
        broker.stop()
