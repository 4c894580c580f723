"""Compatibility of the stream port with Ztreamy's unmodified clients.

They need Python 2.7 and pycurl, which is built with `curl-config` from libcurl's development package.
TRIPLEWIRE_ZTREAMY_PYTHON may name an interpreter that has them already.
"""

from __future__ import annotations

import os
import shutil
import time
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, Any

import httpx
import psutil
import pytest
from foreign.driver_process import DriverProcess
from foreign.installs import HERE, environment, install, python2, run
from support.requirements import missing
from support.running import RunningBroker, free_port

from triplewire.broker.errors import ConnectionLost
from triplewire.broker.wire.items import Item
from triplewire.clients.streams import StreamConsumer, StreamPublisher

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

pytestmark = [pytest.mark.interop, pytest.mark.timeout(300)]

PACKAGES = ("ztreamy==0.5", "tornado==4.5.3", "pycurl==7.43.0.5", "requests<2.28", "rdflib-jsonld<0.6")
INTERPRETER_VARIABLE = "TRIPLEWIRE_ZTREAMY_PYTHON"
BODY = '<urn:ñ> <urn:p> "a\n\nb" .\n'


@pytest.fixture(scope="module")
def command() -> tuple[list[str], dict[str, str]]:
    """Command and environment that start the driver."""
    driver = str(HERE / "ztreamy_driver.py")
    if interpreter := os.environ.get(INTERPRETER_VARIABLE):
        return [interpreter, driver], environment()
    python = str(python2())
    if "PYCURL_CURL_CONFIG" not in os.environ and shutil.which("curl-config") is None:
        missing("curl-config (libcurl's development package), to build pycurl")

    def make(folder: Path) -> None:
        pip = [python, "-m", "pip", "install", "--quiet", "--disable-pip-version-check"]
        run([*pip, "--target", str(folder), *PACKAGES])

    folder = install("ztreamy", " ".join(PACKAGES), make)
    start = f"import sys; sys.path.insert(0, {str(folder)!r}); execfile({driver!r})"
    return [python, "-c", start], environment()


@pytest.fixture
def ztreamy(command: tuple[list[str], dict[str, str]]) -> Iterator[DriverProcess]:
    """Ztreamy driver process."""
    driver = DriverProcess(*command)
    yield driver
    driver.close()


@contextmanager
def run_broker(*settings: str, data: Path | None = None, port: int = 0) -> Iterator[tuple[RunningBroker, str]]:
    """Run a broker, and yield it with the URL of its stream."""
    arguments = [each for setting in settings for each in ("--set", setting)]
    arguments += ["--stream-port", str(port)] + (["--data", str(data)] if data is not None else [])
    broker = RunningBroker.start(*arguments, memory=data is None)
    try:
        yield broker, f"{broker.streams}/events"
        assert "Traceback" not in broker.log, broker.log[-3000:]
    finally:
        broker.stop()


def make_event(number: object, **more: Any) -> Item:
    """Build an event for our publisher."""
    return Item(f"e{number}", "src-1", more.pop("syntax", "text/turtle"), BODY.encode(), **more)


def make_driver_event(number: object, **more: Any) -> dict[str, Any]:
    """Build the description of an event for Ztreamy to publish."""
    return {"id": f"e{number}", "source": "src-1", "body": BODY, **more}


def next_event_ids(ztreamy: DriverProcess, name: str, count: int) -> list[str]:
    """Return the IDs of the next events that a Ztreamy consumer receives."""
    return [ztreamy.event(name, "item")["id"] for _ in range(count)]


@pytest.mark.parametrize("kind", ["async", "client"])
@pytest.mark.parametrize("plain", [False, True])
@pytest.mark.parametrize("path", ["stream", "compressed", "priority"])
def test_ztreamy_consumers_get_every_event_in_order(ztreamy: DriverProcess, path: str, plain: bool, kind: str) -> None:
    window = [f"streams.events.{name}=0.1" for name in ("window_s", "max_window_s")]
    with run_broker(*window, "stream.heartbeat_s=0.4") as (broker, url), StreamPublisher(url) as publisher:
        ztreamy.do("follow", name="one", url=f"{url}/{path}", kind=kind, disable_compression=plain)
        await_consumers(broker, 1)
        extra = {
            "event_type": "T",
            "headers": (("X-Foo", "bar:baz"),),
            "timestamp": "2026-01-01T00:00:00Z",
        }
        publisher.publish(make_event(0, **extra))
        received = ztreamy.event("one", "item")
        assert (received["id"], received["source"], received["type"], received["body"]) == (
            "e0",
            "src-1",
            "T",
            BODY,
        )
        assert received["more"] == {"X-Foo": "bar:baz"}
        assert len(received["aggregators"]) == 1
        ztreamy.do("follow", name="two", url=f"{url}/{path}", kind=kind, disable_compression=plain)
        await_consumers(broker, 2)
        wait_for_heartbeat()
        for number in range(1, 200):  # 40 KB: the window of deflate, so that the two converge
            publisher.publish(make_event(number))
        expected = [f"e{number}" for number in range(1, 200)]
        assert next_event_ids(ztreamy, "one", 199) == next_event_ids(ztreamy, "two", 199) == expected
        assert ztreamy.seen("one", "error") == 0
        ztreamy.do("stop", name="one")


@pytest.mark.parametrize("syntax", ["text/n3", "application/json", "application/ld+json", "text/plain"])
def test_ztreamy_consumer_parses_event_bodies_in_n3_json_json_ld_and_plain_text(
    ztreamy: DriverProcess, syntax: str
) -> None:
    body = b'{"@id": "urn:a", "urn:p": "1"}' if "json" in syntax else b'<urn:a> <urn:p> "1" .'
    with run_broker() as (broker, url), StreamPublisher(url) as publisher:
        ztreamy.do("follow", name="one", url=f"{url}/stream", kind="async")
        await_consumers(broker, 1)
        publisher.publish(Item("e1", "src-1", syntax, body))
        received = ztreamy.event("one", "item")
        assert received["syntax"] == syntax
        assert "urn:a" in received["body"]


def test_ztreamy_long_polling_returns_events_after_last_seen(ztreamy: DriverProcess) -> None:
    with run_broker() as (_, url), StreamPublisher(url) as publisher:
        publisher.publish(make_event(1), make_event(2))
        polled = ztreamy.do("poll", url=f"{url}/long-polling", last_seen="e1")
        assert [each["id"] for each in polled] == ["e2"]
        assert polled[0]["body"] == BODY
        assert [each["id"] for each in ztreamy.do("poll", url=f"{url}/long-polling", last_seen="?")] == [
            "e1",
            "e2",
        ]


def test_events_of_each_ztreamy_publisher_arrive_once_and_unchanged(ztreamy: DriverProcess) -> None:
    with run_broker() as (_, url), StreamConsumer(url, last_seen="none") as consumer:
        more = {"more": {"X-Foo": "ñ:1"}}
        assert (
            ztreamy.do("publish", url=url, items=[make_driver_event(1, type="T", **more), make_driver_event(2)]) == 200
        )
        assert ztreamy.do("publish_now", url=url, items=[make_driver_event(3)]) is True
        ztreamy.do("publish_on", name="on", url=url, items=[make_driver_event(4), make_driver_event(5)])
        events = read_events(consumer, 5)
        ztreamy.do("publish_on", name="on", url=url, items=[make_driver_event(6)])
        events += read_events(consumer, 1)
        ztreamy.do("stop", name="on")
        assert [each.event_id for each in events] == [f"e{number}" for number in range(1, 7)]
        assert {(each.source_id, each.syntax, each.body) for each in events} == {
            ("src-1", "text/turtle", BODY.encode())
        }
        assert (events[0].event_type, events[0].headers) == ("T", (("X-Foo", "ñ:1"),))
        assert ztreamy.do("publish_now", url=url, items=[make_driver_event(7, syntax="nonsense")]) is False
        assert ztreamy.do("publish", url=f"{url}-nowhere", items=[make_driver_event(8)]) == 404


def test_ztreamy_clients_resume_after_a_broker_restart(ztreamy: DriverProcess, tmp_path: Path) -> None:
    port = free_port()
    keep = ["streams.events.keep=true"]
    with run_broker(*keep, data=tmp_path, port=port) as (broker, url), StreamPublisher(url) as publisher:
        for name, path in {"plain": "stream", "deflate": "compressed"}.items():
            ztreamy.do("follow", name=name, url=f"{url}/{path}", kind="async", disable_compression=name == "plain")
        await_consumers(broker, 2)
        ztreamy.do("publish_on", name="on", url=url, items=[make_driver_event(0)])
        publisher.publish(make_event(1), make_event(2))
        for name in ("plain", "deflate"):
            assert sorted(next_event_ids(ztreamy, name, 3)) == ["e0", "e1", "e2"]
    for number in (3, 4):
        with run_broker(*keep, data=tmp_path, port=port) as (broker, url), StreamPublisher(url) as publisher:
            publisher.publish(make_event(number))
            for name in ("plain", "deflate"):
                assert next_event_ids(ztreamy, name, 1) == [f"e{number}"]
            await_consumers(broker, 2)
            ztreamy.do("publish_on", name="on", url=url, items=[make_driver_event(f"on{number}")])
            for name in ("plain", "deflate"):
                assert next_event_ids(ztreamy, name, 1) == [f"eon{number}"]


def test_ztreamy_consumers_resume_after_a_worker_is_killed(ztreamy: DriverProcess) -> None:
    with run_broker("stream.workers=2") as (broker, url), StreamPublisher(url) as publisher:
        names = [f"follower {number}" for number in range(4)]
        for name in names:
            ztreamy.do("follow", name=name, url=f"{url}/compressed", kind="async")
        await_consumers(broker, 4)
        for number in range(3):
            publish_with_retry(publisher, make_event(number))
            for name in names:
                assert next_event_ids(ztreamy, name, 1) == [f"e{number}"]
            for worker in broker.list_children("triplewire.gates.stream.workers.worker")[:1]:
                with suppress(psutil.NoSuchProcess):  # the previous round may have killed it
                    worker.kill()


def test_event_relayed_between_two_brokers_by_a_ztreamy_server_keeps_its_body(ztreamy: DriverProcess) -> None:
    port = free_port()
    with run_broker() as (broker, url), StreamPublisher(url) as publisher:
        ztreamy.do("relay", name="relay", url=f"{url}/priority", port=port)
        await_consumers(broker, 1)
        relayed = f"http://127.0.0.1:{port}/relay"
        relay_settings = ["streams.events.kind=relay", f"streams.events.url={relayed}"]
        publisher.publish(make_event(1))
        with run_broker(*relay_settings) as (_, last), StreamConsumer(last, last_seen="none") as consumer:
            # Ztreamy's server has no history and does not report connections, so publish until an event arrives.
            with ThreadPoolExecutor(1) as pool:
                reading = pool.submit(read_events, consumer, 1)
                for number in range(2, 120):
                    publisher.publish(make_event(number))
                    if wait([reading], 0.5).done:
                        break
                consumer.close()
            (events,) = reading.result()
            assert events.body == BODY.encode()
            assert len(events.aggregator_ids) == 3


def publish_with_retry(publisher: StreamPublisher, each: Item) -> None:
    """Publish an event, and retry while the connection fails."""
    deadline = time.monotonic() + 30
    while time.monotonic() < deadline:
        try:
            publisher.publish(each)
        except ConnectionLost:
            time.sleep(0.1)
        else:
            return
    raise AssertionError("publishing timed out")


def read_events(consumer: StreamConsumer, count: int, wanted: Any = lambda _: True) -> list[Item]:
    """Return the next `count` events that match the predicate."""
    events: list[Item] = []
    for each in consumer:
        events += [each] if wanted(each) else []
        if len(events) == count:
            consumer.done()
            return events
    raise AssertionError(events)


def await_consumers(broker: RunningBroker, count: int) -> None:
    """Wait until the stream has exactly `count` consumers."""
    deadline = time.monotonic() + 30
    while (now := httpx.get(f"{broker.http}/health").json()["streams"]["consumers"]) != count:
        assert time.monotonic() < deadline, now
        time.sleep(0.02)


def wait_for_heartbeat() -> None:
    """Sleep longer than the heartbeat interval."""
    time.sleep(0.6)
