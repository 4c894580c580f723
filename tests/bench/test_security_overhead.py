"""Cost of tokens and TLS in the chat example.

Messages alternate between an open, a token-protected and a TLS broker.
"""

from __future__ import annotations

import asyncio
import json
import os
import time
from urllib.parse import urlencode, urlsplit

import psutil
import websockets
from pyoxigraph import NamedNode
from support.applications import chat_profile
from support.benchmarks import BenchmarkTable, quantile
from support.running import RunningBroker
from support.secured import SecuredBroker

MESSAGES = int(os.environ.get("TRIPLEWIRE_MESSAGES", "2000"))
WARM_UP = 50
ALICE, BOB = (NamedNode(f"http://example.org/chat/user/{name}") for name in ("alice", "bob"))


class ChatSession:
    """Sender on one HTTP connection and receiver on one WebSocket."""

    def __init__(self, broker, web, socket, token=None, trust=None):
        self.process = psutil.Process(broker.process.pid)
        self.profile = chat_profile(broker)
        self._web, self._socket_url, self._token, self._trust = urlsplit(web), socket, token, trust
        self.delivery_times, self.completion_times = [], []

    async def open(self):
        web = self._web
        self._reader, self._writer = await asyncio.open_connection(web.hostname, web.port, ssl=self._trust)
        for name in ("alice", "bob"):
            await self._update("REGISTER_USER", userName=name)
        self._socket = await websockets.connect(
            self._socket_url, compression=None, **({"ssl": self._trust} if self._trust else {})
        )
        query = self.profile.query("SENT", receiver=BOB)
        request = {"sparql": query.sparql, "named-graph-uri": list(query.named_graphs)}
        if self._token:
            request["authorization"] = f"Bearer {self._token}"
        await self._socket.send(json.dumps({"subscribe": request}))
        assert "notification" in json.loads(await self._socket.recv())

    async def send_message(self, text):
        request = self._request("SEND", sender=ALICE, receiver=BOB, text=text)
        started_at = time.perf_counter()
        self._writer.write(request)
        notification = await self._socket.recv()
        self.delivery_times.append(time.perf_counter() - started_at)
        await self._read_response()
        self.completion_times.append(time.perf_counter() - started_at)
        (row,) = json.loads(notification)["notification"]["addedResults"]["results"]["bindings"]
        assert row["text"]["value"] == text

    async def close(self):
        await self._socket.close()
        self._writer.close()

    async def _update(self, name, **values):
        self._writer.write(self._request(name, **values))
        await self._read_response()

    def _request(self, name, **values):
        form = self.profile.update(name, **values)
        fields = {"update": form.sparql, "using-named-graph-uri": form.using_named_graphs}
        body = urlencode(fields, doseq=True).encode()
        bearer = f"Authorization: Bearer {self._token}\r\n" if self._token else ""
        head = (
            f"POST /update HTTP/1.1\r\nHost: {self._web.netloc}\r\nContent-Length: {len(body)}\r\n"
            f"Content-Type: application/x-www-form-urlencoded\r\n{bearer}\r\n"
        )
        return head.encode() + body

    async def _read_response(self):
        head = await self._reader.readuntil(b"\r\n\r\n")
        assert head.startswith(b"HTTP/1.1 200"), head
        length = next(line for line in head.split(b"\r\n") if line.lower().startswith(b"content-length"))
        await self._reader.readexactly(int(length.split(b":")[1]))


async def test_reports_latency_and_cpu_time_that_tokens_and_tls_add_to_a_chat_message(tmp_path):
    quiet = ("log.level=WARNING",)
    plain = RunningBroker.start("--set", *quiet)
    try:
        with (
            SecuredBroker(tmp_path, *quiet) as secured,
            SecuredBroker(_folder(tmp_path, "tls"), *quiet) as tls,
        ):
            trust = tls.authority.context()
            sessions = {
                "open": ChatSession(plain, plain.http, plain.ws),
                "tokens": ChatSession(secured.running, secured.running.http, secured.running.ws, secured.token()),
                "tokens, TLS": ChatSession(tls.running, tls.running.https, tls.running.wss, tls.token(), trust),
            }
            for session in sessions.values():
                await session.open()
            used = {}
            for number in range(MESSAGES + WARM_UP):
                if number == WARM_UP:
                    used = {name: sum(session.process.cpu_times()[:2]) for name, session in sessions.items()}
                for session in sessions.values():
                    await session.send_message(f"message {number}")
            _print(sessions, used)
            for session in sessions.values():
                await session.close()
    finally:
        plain.stop()


def _folder(parent, name):
    folder = parent / name
    folder.mkdir()
    return folder


def _print(sessions, used):
    table = BenchmarkTable(
        f"the chat, {MESSAGES:,} messages to each broker in turn; ms from sending, CPU us a message",
        *("broker", "p50 received", "p99", "p50 done", "p99", "CPU", "p50 received : open", "CPU : open"),
    )
    base = sessions["open"]
    cpu = {
        name: (sum(session.process.cpu_times()[:2]) - used[name]) / MESSAGES * 1e6 for name, session in sessions.items()
    }
    for name, session in sessions.items():
        delivered, ended = session.delivery_times[WARM_UP:], session.completion_times[WARM_UP:]
        table.add(
            name,
            *(quantile(times, share) * 1e3 for times in (delivered, ended) for share in (0.5, 0.99)),
            cpu[name],
            quantile(delivered, 0.5) / quantile(base.delivery_times[WARM_UP:], 0.5),
            cpu[name] / cpu["open"],
        )
    table.print()
