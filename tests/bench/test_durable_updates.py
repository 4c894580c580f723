"""The rate of durable updates with one subscriber, beside PostgreSQL with a trigger and LISTEN.

Each update replaces one of 1,000 values, and is synced before its response. The clients are wrk and pgbench.
`TRIPLEWIRE_BENCH_BASELINE` may name the `triplewire` script of another installation, which is then measured too.
"""

from __future__ import annotations

import json
import os
import socket
import statistics
import threading
from contextlib import ExitStack, contextmanager, suppress

import httpx
import pytest
from bench.postgres import run_postgres
from bench.test_round_trip import REQUESTS, SENSORS
from support.running import RunningBroker
from support.wrk import DURATION_S, load
from websockets.client import ClientProtocol
from websockets.uri import parse_uri

RUNS = int(os.environ.get("TRIPLEWIRE_RUNS", "5"))  # of each server, in turns; the median is reported
SCHEMA = """
CREATE TABLE readings (sensor int PRIMARY KEY, value int);
INSERT INTO readings SELECT n, n FROM generate_series(0, 999) AS n;
CREATE FUNCTION announce() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
  PERFORM pg_notify('changes', json_build_object('removed', OLD, 'added', NEW)::text); RETURN NULL;
END $$;
CREATE TRIGGER announce AFTER UPDATE ON readings FOR EACH ROW EXECUTE FUNCTION announce();
"""
REPLACE_ROW = """\\set sensor random(0, 999)
\\set value random(1, 1000000)
UPDATE readings SET value = :value WHERE sensor = :sensor;
"""


@contextmanager
def drain(connection):
    """Read and discard the notifications on a socket during the block, and assert that there were some."""
    chunk_count = 0

    def read():
        nonlocal chunk_count
        with suppress(ConnectionResetError):  # a notification can arrive after the shutdown
            while connection.recv(1 << 20):
                chunk_count += 1

    connection.settimeout(None)
    reader = threading.Thread(target=read)
    reader.start()
    try:
        yield
    finally:
        connection.shutdown(socket.SHUT_RDWR)
        reader.join()
        connection.close()
    assert chunk_count > 100


def subscribe(broker):
    protocol = ClientProtocol(parse_uri(broker.ws))
    connection = socket.create_connection(("127.0.0.1", protocol.uri.port), 30)
    protocol.send_request(protocol.connect())
    connection.sendall(b"".join(protocol.data_to_send()))
    protocol.receive_data(connection.recv(65536))
    protocol.send_text(json.dumps({"subscribe": {"sparql": "SELECT * { ?sensor <http://e/value> ?value }"}}).encode())
    connection.sendall(b"".join(protocol.data_to_send()))
    assert b"notification" in connection.recv(65536)
    return connection


def start_broker(stack, folder, engine, executable=None):
    """Start a broker with a subscriber, and return a function that measures its rate."""
    settings = f"store.engine={engine}", "journal.fsync=always", "websocket.ping_interval_s=0"
    arguments = f"--data={folder}", *(f"--set={setting}" for setting in settings)
    broker = RunningBroker.start(*arguments, memory=False, executable=executable)
    stack.callback(broker.stop)
    httpx.post(f"{broker.http}/update", data={"update": f"INSERT DATA {{ {SENSORS} }}"}, timeout=30).raise_for_status()
    stack.enter_context(drain(subscribe(broker)))
    return lambda client_count, seed: load(broker.http, *REQUESTS["replace a value"], client_count, seed).rate


def start_postgres(stack):
    """Start PostgreSQL with a listener, and return a function that measures its rate."""
    server = stack.enter_context(run_postgres())
    server.execute(SCHEMA)
    stack.enter_context(drain(server.listen("changes")))
    return lambda client_count, _seed: server.measure_rate(REPLACE_ROW, client_count, DURATION_S)


@pytest.mark.parametrize("engine", ["memory", "disk"])
def test_reports_rates_of_durable_updates_compared_with_postgresql(engine, tmp_path):
    with ExitStack() as stack:
        servers = {"Triplewire": start_broker(stack, tmp_path / "ours", engine), "PostgreSQL": start_postgres(stack)}
        if baseline := os.environ.get("TRIPLEWIRE_BENCH_BASELINE"):
            servers["baseline"] = start_broker(stack, tmp_path / "baseline", engine, baseline)
        print()
        for client_count in (1, 16):
            rates = {name: [] for name in servers}
            for run in range(RUNS):
                for name, measure in servers.items():
                    rates[name].append(measure(client_count, 100 * client_count + run))
            medians = {name: statistics.median(values) for name, values in rates.items()}
            cells = [f"{name} {rate:.0f}/s ({medians['Triplewire'] / rate:.2f})" for name, rate in medians.items()]
            print(f"{engine} engine, {client_count} clients: {', '.join(cells)}")
