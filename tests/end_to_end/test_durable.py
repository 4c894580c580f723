"""Persistence of a running broker: concurrent updates, and starting with a damaged journal."""

from __future__ import annotations

import threading

import httpx
import pytest
from support.running import RunningBroker

from triplewire.broker.journal.segment import list_segment_start_sequences, segment_path

CLIENTS, INCREMENTS = 8, 20
INCREMENT = """PREFIX : <http://example.org/>
DELETE { :counter :is ?old } INSERT { :counter :is ?new } WHERE { :counter :is ?old BIND(?old + 1 AS ?new) }"""
MODES = {
    "journal": ["--data", "{data}"],
    "journal-fsync": ["--data", "{data}", "--set=journal.fsync=always"],
    "disk": ["--data", "{data}", "--set=store.engine=disk"],
}


def start_broker(mode, tmp_path, *more):
    arguments = [argument.format(data=tmp_path / "data") for argument in MODES[mode]]
    return RunningBroker.start(*arguments, *more, memory=False)


def update(broker, text):
    return httpx.post(f"{broker.http}/update", data={"update": text})


def query_rows(broker, query):
    response = httpx.post(f"{broker.http}/query", data={"query": query}, headers={"Accept": "text/csv"})
    response.raise_for_status()
    return response.text.split("\r\n")[1:-1]


@pytest.mark.parametrize("mode", MODES)
@pytest.mark.slow
def test_concurrent_increments_are_all_applied(tmp_path, mode):
    broker = start_broker(mode, tmp_path)
    try:
        update(broker, "INSERT DATA { <http://example.org/counter> <http://example.org/is> 0 }")

        def increment():
            with httpx.Client() as client:
                for _ in range(INCREMENTS):
                    client.post(f"{broker.http}/update", data={"update": INCREMENT}).raise_for_status()

        threads = [threading.Thread(target=increment) for _ in range(CLIENTS)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        assert query_rows(broker, "SELECT ?n { ?s ?p ?n }") == [str(CLIENTS * INCREMENTS)]
    finally:
        broker.stop()


@pytest.mark.parametrize("mode", ["journal", "disk"])
@pytest.mark.slow
def test_damaged_journal_prevents_start_until_repaired(tmp_path, mode):
    broker = start_broker(mode, tmp_path, "--set=journal.segment_bytes=2000")
    for number in range(60):
        update(broker, f"INSERT DATA {{ <urn:s> <urn:p> {number} }}").raise_for_status()
    broker.kill()
    first = list_segment_start_sequences(tmp_path / "data")[1]
    path = segment_path(tmp_path / "data", first)
    content = bytearray(path.read_bytes())
    content[len(content) // 2] ^= 32
    path.write_bytes(content)
    (tmp_path / "data" / "store.json").unlink(missing_ok=True)
    with pytest.raises(RuntimeError, match=f"{path.name}.*damaged"):
        start_broker(mode, tmp_path)
    broker = start_broker(mode, tmp_path, "--repair")
    try:
        assert "aside" in broker.log
        stored_numbers = sorted(map(int, query_rows(broker, "SELECT ?n { ?s ?p ?n }")))
        assert stored_numbers == list(range(len(stored_numbers)))
        assert first - 1 <= len(stored_numbers) < 60
        assert update(broker, "INSERT DATA { <urn:s> <urn:p> 'again' }").status_code == 200
    finally:
        broker.stop()
    start_broker(mode, tmp_path).stop()
