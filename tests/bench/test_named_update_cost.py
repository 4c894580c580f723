"""The processor time of a named update, beside that of the same text sent to /update.

Both go to the same broker, in short alternating rounds, so that other load affects both alike. Each has the fast path,
a token, and new values in each request.
"""

from __future__ import annotations

import json
import os
import socket
import statistics
import time
from urllib.parse import urlsplit

import pytest
from support.benchmarks import BenchmarkTable
from support.secured import PERMISSIONS, SecuredBroker

ROUNDS = int(os.environ.get("TRIPLEWIRE_RUNS", "100"))
REQUESTS_PER_ROUND = 50
CARDS = 5000  # more than the caches of values hold
PREFIX = "PREFIX ex: <http://example.org/> "
ME = "<urn:triplewire:user:client:ann>"
TEXTS = {
    "move": "DELETE { ?card ex:position ?old } INSERT { ?card ex:position ?to ; ex:movedBy ?me } "
    "WHERE { ?card ex:owner ?me ; ex:position ?old }",
    "insert": "INSERT DATA { ?card ex:visited ?to ; ex:visitedBy ?me }",
}
SETTINGS = "".join(
    f'[updates.{name}]\nupdate = "{PREFIX}{text}"\ntypes = {{card = "iri", to = "xsd:decimal"}}\ncaller = "me"\n'
    for name, text in TEXTS.items()
)


def encode_request(path, media_type, token, body):
    head = f"POST {path} HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer {token}\r\nContent-Type: {media_type}\r\n"
    return f"{head}Content-Length: {len(body)}\r\n\r\n{body}".encode()


def measure_us(connection, pid, requests):
    """Send requests one after another, and return the broker's processor time for each."""
    clock = (~pid << 3) | 2  # Linux's clock for the processor time of a process
    started_at = time.clock_gettime(clock)
    for request in requests:
        connection.sendall(request)
        assert connection.recv(4096).startswith(b"HTTP/1.1 200")
    return (time.clock_gettime(clock) - started_at) / len(requests) * 1e6


@pytest.mark.parametrize("store", ["memory", "journal"])
def test_reports_cost_of_named_update_relative_to_its_text(tmp_path, store):
    (tmp_path / "broker.toml").write_text(SETTINGS)
    settings = ["log.level=WARNING", *([f"store.data={tmp_path / 'data'}"] if store == "journal" else [])]
    permissions = f'{PERMISSIONS}\n[clients.ann]\nscopes = ["query"]\nread = ["default"]\nrun = ["*"]\n'
    for name, right in (("move", "write"), ("insert", "append")):  # the least that each text needs
        permissions += f'[clients.{name}]\nscopes = ["update"]\nread = ["default"]\n{right} = ["default"]\n'
    table = BenchmarkTable(f"{store}: processor time of the broker, us", "update", "as text", "by name", "ratio")
    with SecuredBroker(tmp_path, *settings, permissions=permissions, config=tmp_path / "broker.toml") as broker:
        cards = " ".join(f"ex:card{number} ex:owner {ME} ; ex:position 0 ." for number in range(CARDS))
        broker.update(f"{PREFIX} INSERT DATA {{ {cards} }}").raise_for_status()
        tokens = {name: broker.token(name) for name in ("ann", *TEXTS)}
        address = urlsplit(broker.running.http)
        numbers = iter(range(100_000, 1_000_000))

        def build_request(name, *, by_name):
            number = next(numbers)
            card = f"http://example.org/card{number % CARDS}"
            if by_name:
                body = json.dumps({"card": card, "to": number + 0.5})
                return encode_request(f"/updates/{name}", "application/json", tokens["ann"], body)
            text = TEXTS[name].replace("?card", f"<{card}>").replace("?to", f"{number}.5").replace("?me", ME)
            return encode_request("/update", "application/sparql-update", tokens[name], PREFIX + text)

        with socket.create_connection((address.hostname, address.port)) as connection:
            for name in TEXTS:
                rounds = [
                    [
                        measure_us(
                            connection,
                            broker.running.process.pid,
                            [build_request(name, by_name=by_name) for _ in range(REQUESTS_PER_ROUND)],
                        )
                        for by_name in (False, True)
                    ]
                    for _ in range(ROUNDS)
                ]
                medians = (statistics.median(times) for times in zip(*rounds, strict=True))
                table.add(name, *medians, statistics.median(named / text for text, named in rounds))
    table.print()
