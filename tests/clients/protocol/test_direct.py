"""The fast path of the HTTP drivers gives the same results as httpx, for servers that behave well and badly."""

from __future__ import annotations

import asyncio
import gc
import gzip
import os
import socket
import socketserver
import ssl
import threading
import warnings
from contextlib import closing, contextmanager, suppress
from dataclasses import replace
from functools import partial
from http.client import parse_headers

import httpx
import pytest
from support.certificates import LocalAuthority
from support.running import free_port

from triplewire.broker.errors import BrokerMisbehaved, ClientError
from triplewire.broker.model import Query, Update
from triplewire.broker.runtime.tls import client_context
from triplewire.clients.protocol.flows import (
    ConnectFailed,
    ConnectionDropped,
    HttpRequestAction,
    Method,
    ResponseTimedOut,
    build_query_request,
    build_update_request,
)
from triplewire.clients.protocol.http_drivers import AsyncHttpDriver, HttpDriver
from triplewire.clients.settings import ClientSettings

SETTINGS = ClientSettings()
build_call = partial(HttpRequestAction, is_query_or_update=True)


def build_response(status, headers=b"", body=b"yes"):
    return b"HTTP/1.1 %d X\r\nContent-Length: %d\r\n%b\r\n%b" % (status, len(body), headers, body)


# By path. The connection ends after a response that is not in the first group.
RESPONSES = {
    "plain": build_response(200),
    "error": build_response(503, b"Retry-After: 0\r\n"),
    "redirect": build_response(307, b"Location: /plain\r\n"),
    "headers": build_response(200, b"X-A: 1\r\nx-a: 2\r\nX-Long: %b\r\n" % (b"w" * 20_000)),
    "cookie": build_response(200, b"Set-Cookie: a=1; Expires=Fri, 01 Jan 2100 00:00:00 GMT\r\nSet-Cookie: b=2\r\n"),
    "interim": b"HTTP/1.1 103 X\r\nLink: </a>\r\n\r\n" + build_response(200),
    "gzip": build_response(200, b"Content-Encoding: gzip\r\n", gzip.compress(b"yes")),
    "chunks": b"HTTP/1.1 200 X\r\nTransfer-Encoding: chunked\r\n\r\n1\r\ny\r\n2\r\nes\r\n0\r\n\r\n",
}
FAILURES = {
    "closed": (b"", ConnectionDropped),
    "truncated": (build_response(200)[:-1], ConnectionDropped),
    **{f"truncated-head-{size}": (build_response(200)[:size], ConnectionDropped) for size in (12, 16, 24, 32, 35, 36)},
    "truncated-chunks": (RESPONSES["chunks"][:-5], ConnectionDropped),
    "nonsense": (b"SSH-2.0-x\r\n\r\n", ConnectionDropped),
    "bad-gzip": (build_response(200, b"Content-Encoding: gzip\r\n", b"this is not gzip"), BrokerMisbehaved),
    "silent": (None, ResponseTimedOut),
}


class Handler(socketserver.StreamRequestHandler):
    def handle(self):
        with suppress(OSError):
            while line := self.rfile.readline():
                headers = parse_headers(self.rfile)
                length = int(headers.get("content-length", 0))
                if len(body := self.rfile.read(length)) < length:
                    return
                names = "host", "cookie", "authorization", "content-type", "accept-encoding"
                self.server.requests.append((line, [headers.get(name) for name in names], body))
                self.server.connection = self.connection
                self.server.ports.append(self.client_address[1])
                path = line.split()[1].decode()[1:].partition("?")[0]
                if path in RESPONSES:
                    self.wfile.write(RESPONSES[path])
                elif (response := FAILURES[path][0]) is not None:
                    self.wfile.write(response)
                    return


@contextmanager
def serve(context=None):
    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Handler) as server:
        server.daemon_threads = True
        server.requests, server.ports = [], []
        if context is not None:
            server.socket = context.wrap_socket(server.socket, server_side=True)
        server.url = f"{'https://localhost' if context else 'http://127.0.0.1'}:{server.server_address[1]}"
        threading.Thread(target=server.serve_forever, args=(0.005,)).start()
        try:
            yield server
        finally:
            server.shutdown()


@pytest.fixture
def server():
    with serve() as server:
        yield server


def send_all(calls):
    outcomes = []
    for call in calls:
        try:
            reply = yield call
            outcomes.append((reply.status, reply.headers, reply.body))
        except ClientError as error:
            outcomes.append(type(error))
    return outcomes


def run_blocking(calls, settings=SETTINGS, transport=None):
    with closing(HttpDriver(settings, transport=transport)) as driver:
        return driver.run_flow(send_all(calls))


def run_async(calls, settings=SETTINGS):
    async def run():
        driver = AsyncHttpDriver(settings)
        try:
            return await driver.run_flow(send_all(calls))
        finally:
            await driver.close()

    return asyncio.run(run())


def run_general(calls, settings=SETTINGS):
    transport = httpx.HTTPTransport(verify=client_context(settings.ca_file, verify=settings.verify))
    return run_blocking(calls, settings, transport)


both_drivers = pytest.mark.parametrize("run", [run_blocking, run_async])


@both_drivers
def test_requests_and_responses_equal_those_of_the_general_path(server, run):
    parameters = ("query", "ASK { <é> ?p 'a+b&c=%41/' }"), ("default", "")
    calls = [
        build_call("GET", f"{server.url}/plain?key=a%2Fb", parameters),
        build_call("POST", f"{server.url}/plain", (), {"content-type": "text/plain"}, b"x" * 100_000),
        build_call("GET", server.url.replace("//", "//ann:secret@") + "/plain"),
        *(build_call("PUT", f"{server.url}/{path}", (), {"content-type": "a/b"}, b"x") for path in RESPONSES),
    ]
    assert run(calls) == run_general(calls)
    assert server.requests[: len(calls)] == server.requests[len(calls) :]
    assert len(set(server.ports[: len(calls)])) == 2  # the login in the URL takes the general path


@both_drivers
@pytest.mark.parametrize("path", FAILURES)
def test_failures_have_the_errors_of_the_general_path_and_are_not_retried(server, run, path):
    timeout_s = 0.05 if path == "silent" else None
    calls = [build_call("POST", f"{server.url}/{path}", body=b"x", response_timeout_s=timeout_s)]
    assert run(calls) == run_general(calls) == [FAILURES[path][1]]
    assert len(server.requests) <= 2


@both_drivers
@pytest.mark.parametrize("is_query_or_update", [False, True])
@pytest.mark.parametrize("method", ["GET", "PUT", "DELETE", "POST"])
def test_request_whose_response_is_lost_is_sent_once(server, run, method, is_query_or_update):
    calls = [HttpRequestAction(method, f"{server.url}/{path}") for path in ("plain", "closed")]
    outcomes = run([replace(call, is_query_or_update=is_query_or_update) for call in calls])
    assert (outcomes[1], len(server.requests)) == (ConnectionDropped, 2)


@both_drivers
def test_only_queries_and_updates_are_direct(server, run):
    url = f"{server.url}/plain"
    query = build_query_request(url, Query("ASK {}"), Method.GET)
    update = build_update_request(url, Update("CLEAR ALL"), Method.POST)
    run([build_call("GET", url), query, update, HttpRequestAction("DELETE", url)])
    assert [port == server.ports[0] for port in server.ports] == [True, True, True, False]


def test_connection_that_the_server_has_closed_is_not_used_again(server):
    with closing(HttpDriver(SETTINGS)) as driver:
        driver.run_flow(send_all([build_call("POST", f"{server.url}/plain", body=b"x")]))
        server.connection.shutdown(socket.SHUT_RDWR)
        ((status, _, _),) = driver.run_flow(send_all([build_call("POST", f"{server.url}/plain", body=b"x")]))
    assert (status, len(set(server.ports))) == (200, 2)


@both_drivers
def test_unreachable_server_is_known_to_have_received_nothing(run):
    assert run([build_call("POST", f"http://127.0.0.1:{free_port()}/", body=b"x")]) == [ConnectFailed]


@both_drivers
def test_error_of_before_body_keeps_the_request_back(server, run):
    def refuse():
        raise ClientError("given up")

    call = build_call("POST", f"{server.url}/plain", body=b"x")
    refusal, (status, _, _) = run([replace(call, before_body=refuse), call])
    assert (refusal, status, len(server.requests)) == (ClientError, 200, 1)


@both_drivers
def test_certificate_and_host_name_are_verified_unless_that_is_turned_off(run, tmp_path):
    authority = LocalAuthority(tmp_path)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(authority.certificate, authority.key)
    trusting = ClientSettings(ca_file=str(authority.ca))
    with serve(context) as server:
        calls = [build_call("GET", f"{server.url}/plain")]
        assert run(calls) == [ConnectFailed]
        assert run(calls, trusting) == run(calls, ClientSettings(verify=False)) == run_general(calls, trusting)
        assert run([build_call("GET", f"{server.url.replace('localhost', '127.1')}/plain")], trusting) == [
            ConnectFailed
        ]
        assert len(server.requests) == 3


def test_forked_child_does_not_use_the_connection_of_its_parent(server):
    calls = [build_call("GET", f"{server.url}/plain")]
    with closing(HttpDriver(SETTINGS)) as driver, warnings.catch_warnings(action="ignore"):  # about the threads
        driver.run_flow(send_all(calls))
        if (pid := os.fork()) == 0:
            try:
                driver.run_flow(send_all(calls))
            finally:
                os._exit(0)
        os.waitpid(pid, 0)
        driver.run_flow(send_all(calls))
    first, child, last = server.ports
    assert first == last != child


async def test_driver_that_is_never_closed_logs_nothing(caplog):
    await AsyncHttpDriver(SETTINGS).run_flow(send_all([build_call("GET", f"http://127.0.0.1:{free_port()}/")]))
    gc.collect(1)
    assert not caplog.records
