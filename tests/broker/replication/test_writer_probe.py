"""A replica reports that it cannot reach the writer, with the URL and the setting."""

from __future__ import annotations

import asyncio
import contextlib
from types import SimpleNamespace

import pytest
from support.running import free_port
from support.sharing import send_update
from support.streams import run_background_task
from support.waiting import until, wait_until

from triplewire.broker.config import FollowConfig, PathsConfig
from triplewire.broker.replication.applied_records import AppliedRecordTracker
from triplewire.broker.replication.forwarder import UpdateForwarder
from triplewire.broker.replication.writer_probe import WriterProbe
from triplewire.broker.wire.peers import PROTOCOL, PROTOCOL_HEADER

INSERT = "INSERT DATA { :a :p 1 }"


async def test_failure_names_the_url_and_ends_with_the_election_of_a_reachable_writer():
    async def respond_as_writer(reader, writer):
        with contextlib.closing(writer):
            await reader.readuntil(b"\r\n\r\n")
            writer.write(f"HTTP/1.1 200 OK\r\n{PROTOCOL_HEADER}: {PROTOCOL}\r\nConnection: close\r\n\r\n".encode())

    url = f"http://127.0.0.1:{free_port()}"
    election = SimpleNamespace(writer_url=url, is_elected=False, writer_changed_event=asyncio.Event())
    forwarder = UpdateForwarder(FollowConfig(), PathsConfig(), None, AppliedRecordTracker())
    requested_urls, set_leader = [], forwarder.set_leader
    forwarder.set_leader = lambda url: (requested_urls.append(url), set_leader(url))
    probe = WriterProbe(election, forwarder, lambda: True)
    server = await asyncio.start_server(respond_as_writer, "127.0.0.1", 0)
    async with server, run_background_task(probe.run()):
        failure = await until(probe.describe_failure)
        assert url in failure
        assert "journal.url" in failure
        election.writer_url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
        election.writer_changed_event.set()
        await until(lambda: requested_urls.count(election.writer_url) > 1)
        assert not probe.describe_failure()
    await forwarder.close()


@pytest.mark.slow
@pytest.mark.timeout(600)
@pytest.mark.parametrize("leads_to_replica", [True, False])
def test_replica_reports_a_wrong_url_before_any_update(sharing, leads_to_replica):
    port, common_settings = free_port(), list(sharing.settings)
    url = f"http://127.0.0.1:{port if leads_to_replica else free_port()}"
    sharing.configure(f"journal.url={url}")
    writer = sharing.start()
    assert send_update(writer, INSERT).status_code == 200
    sharing.settings = common_settings
    sharing.configure("follow.timeout_s=2")
    replica = sharing.start(port=port)
    problem = wait_until(lambda: sharing.health(replica)["problems"].get("updates"))["reason"]
    error = send_update(replica, INSERT).json()
    assert error["error"] == "not_the_writer"
    for text in problem, error["error_description"]:
        assert url in text
        assert "journal.url" in text
    sharing.brokers.remove(writer)
    assert writer.stop() == 0
    wait_until(lambda: sharing.health(replica)["status"] == "ok")
    returned = sharing.start()
    wait_until(lambda: send_update(returned, INSERT).status_code == 200)
    assert sharing.health(returned)["status"] == "ok"
