"""Cost of a request with a name and a secret, against one with a token.

Both kinds alternate in rounds on one broker, so a busy machine affects them alike. The cost is the broker's CPU time.
"""

from __future__ import annotations

import base64
import os
import statistics

import psutil
import pytest
from support.benchmarks import BenchmarkTable
from support.raw import RawHttpConnection
from support.secured import SecuredBroker

REQUESTS = int(os.environ.get("TRIPLEWIRE_MESSAGES", "5000"))
ROUNDS = 7
UPDATE = "DELETE WHERE {{ <urn:s> <urn:p> ?o }} ; INSERT DATA {{ <urn:s> <urn:p> {} }}"
# The path, the media type and the text of each kind of request. A form at /sparql never takes the fast path.
KINDS = {
    "update, fast path": ("/update", "application/sparql-update", UPDATE),
    "query, fast path": ("/query", "application/sparql-query", "SELECT ?o {{ <urn:s> <urn:p> ?o }}"),
    "update, general path": ("/sparql", "application/x-www-form-urlencoded", f"update={UPDATE}"),
}


def measure_cpu_us(process, connection, kind, login):
    path, media_type, template = KINDS[kind]
    started_s = sum(process.cpu_times()[:2])
    for number in range(REQUESTS):
        body = template.format(1000 + number % 1000)
        head = f"POST {path} HTTP/1.1\r\nHost: localhost\r\nAuthorization: {login}\r\nContent-Type: {media_type}\r\n"
        connection.send(f"{head}Content-Length: {len(body)}\r\n\r\n{body}")
        assert connection.response("POST")[0] == 200
    return (sum(process.cpu_times()[:2]) - started_s) / REQUESTS * 1e6


@pytest.mark.timeout(900)
def test_reports_cpu_time_of_basic_authentication_against_a_token(tmp_path):
    table = BenchmarkTable(
        f"CPU us of the broker for a request, medians of {ROUNDS} rounds of {REQUESTS:,}",
        *("request", "token", "Basic", "Basic : token"),
    )
    with SecuredBroker(tmp_path, "log.level=WARNING", "limits.client_requests_per_s=1000000") as secured:
        process = psutil.Process(secured.running.process.pid)
        password = base64.b64encode(f"all:{secured.secret('all')}".encode()).decode()
        logins = f"Bearer {secured.token()}", f"Basic {password}"
        for kind in KINDS:
            with RawHttpConnection(secured.running.http) as connection:
                _warm_up, *rounds = (
                    [measure_cpu_us(process, connection, kind, login) for login in logins] for _ in range(ROUNDS + 1)
                )
            ratio = statistics.median(basic_us / token_us for token_us, basic_us in rounds)
            table.add(kind, *map(statistics.median, zip(*rounds, strict=True)), ratio)
    table.print()
