"""The files of clients have what a call has accepted, even if the power fails right after it."""

import subprocess
import sys
from contextlib import closing

import pytest
from support.running import RunningBroker, free_port
from support.simulated_disk import SimulatedDisk

from triplewire.clients.connections.outbox import UpdateOutbox
from triplewire.clients.streams import StreamPublisher, new_item
from triplewire.clients.streams.last_seen import LastSeenPositionFile

pytestmark = pytest.mark.slow


def run_until_power_fails(root, script, url):
    """Run a script that has `url` and `file`, and return the path of that file."""
    disk = SimulatedDisk(root)
    file = root / "client" / "file"
    prelude = "import os, sys; _, url, root, file = sys.argv; os.mkdir(os.path.dirname(file))"
    program = f"{prelude}; os.fsync(os.open(root, os.O_RDONLY))\n{script}\nos._exit(0)"
    subprocess.run([sys.executable, "-P", "-c", program, url, root, file], env=disk.env, check=True)
    disk.lose_power("client")
    return file


def test_outbox_file_keeps_the_updates_of_send(tmp_path):
    script = """from triplewire.clients import Connection
app = Connection(url, outbox=file)
for number in range(3): app.send(f"CLEAR GRAPH <urn:{number}>")"""
    file = run_until_power_fails(tmp_path, script, f"http://127.0.0.1:{free_port()}")
    with closing(UpdateOutbox(file, 1000)) as outbox:
        assert [queued.update.operation.sparql for queued in outbox] == [f"CLEAR GRAPH <urn:{n}>" for n in range(3)]


def test_state_file_keeps_the_position_of_done(tmp_path):
    script = """from triplewire.clients.streams import StreamConsumer
consumer = StreamConsumer(url, state=file, last_seen="none")
events = iter(consumer); next(events); consumer.done()"""
    event = new_item("cellar", "text/plain", b"12")
    broker = RunningBroker.start()
    try:
        with StreamPublisher(f"{broker.streams}/events") as publisher:
            publisher.publish(event)
        file = run_until_power_fails(tmp_path, script, f"{broker.streams}/events")
    finally:
        broker.stop()
    assert LastSeenPositionFile(file).read().last_event_id == event.event_id
