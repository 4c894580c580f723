"""A small in-process broker whose connections a test can break and whose responses it can script."""

from __future__ import annotations

import contextlib
import json
import signal
import socket
import threading
from collections import deque
from http.server import BaseHTTPRequestHandler
from itertools import count
from urllib.parse import parse_qs, urlsplit

import pytest
from pyoxigraph import Literal, QueryBoolean, QueryResultsFormat, QueryTriples, RdfFormat, Store
from support.quiet_server import QuietServer
from support.recorded_readings import run_recording_brokers
from support.waiting import wait_until
from websockets.exceptions import ConnectionClosed
from websockets.sync.server import serve

from triplewire.broker.model import Bindings, BindingsDelta, Failure, Notification, Unsubscribed
from triplewire.broker.wire.subscribe import (
    SubscribeMessage,
    decode_client_message,
    encode_broker_message,
    encode_failure,
)
from triplewire.clients.connections import signal_handlers


@pytest.fixture(autouse=True)
def configuration(tmp_path, monkeypatch):
    """Redirect the user's configuration directory to a temporary folder."""
    folder = tmp_path / "configuration"
    monkeypatch.setenv("XDG_CONFIG_HOME", str(folder))
    return folder


@pytest.fixture(autouse=True)
def ignore_timeout_signal_handler(monkeypatch):
    """Keep the handler of pytest-timeout from turning off the fast paths of blocking connections."""
    monkeypatch.setattr(signal_handlers, "COMMON_SIGNALS", signal_handlers.COMMON_SIGNALS - {signal.SIGALRM})


@pytest.fixture(scope="module")
def recording(tmp_path_factory):
    """A leader and a follower with known histories, which tests only read."""
    with run_recording_brokers(tmp_path_factory.mktemp("recording")) as brokers:
        yield brokers


@pytest.fixture
def small_pages(monkeypatch):
    """Make the clients read a history in pages of 50 rows."""
    monkeypatch.setattr("triplewire.clients.protocol.histories.ROWS_PER_PARSED_PAGE", 50)
    monkeypatch.setattr("triplewire.clients.sparql.ROWS_PER_DOWNLOADED_PAGE", 50)


class FakeBroker:
    """A naive in-memory broker that serves SPARQL over HTTP and subscriptions over WebSocket."""

    def __init__(self) -> None:
        self.store = Store()
        self.lock = threading.RLock()
        self.requests: list[dict] = []
        self.replies: deque[tuple[int, dict[str, str], bytes]] = deque()  # scripted HTTP responses, in order
        self.refusals: deque[Failure] = deque()  # scripted responses to subscribes, in order
        self.silent = False  # whether subscribes are ignored
        self.said: list = []  # the WebSocket messages received from clients
        self._sockets: dict = {}
        self._spuid_numbers = count(1)
        self._ws_port = 0
        self._http = QuietServer(("127.0.0.1", 0), self._create_handler_class())
        self._http_thread = threading.Thread(target=self._http.serve_forever, args=(0.01,))
        self._http_thread.start()
        self.start()

    @property
    def http(self) -> str:
        return f"http://127.0.0.1:{self._http.server_port}"

    @property
    def ws(self) -> str:
        return f"ws://127.0.0.1:{self._ws_port}/subscribe"

    @property
    def subscriptions(self) -> int:
        with self.lock:
            return sum(len(subscriptions_by_id) for subscriptions_by_id in self._sockets.values())

    def start(self) -> None:
        """Listen for WebSockets, on the same port as before."""
        self._server = serve(self._serve_websocket, "127.0.0.1", self._ws_port, ping_interval=None)
        self._ws_port = self._server.socket.getsockname()[1]
        self._thread = threading.Thread(target=self._server.serve_forever)
        self._thread.start()

    def stop(self) -> None:
        """Stop listening for WebSockets, and break the open ones."""
        self._server.shutdown()
        self._thread.join()
        self.drop()

    def drop(self) -> None:
        """Break every WebSocket without a close frame."""
        with self.lock:
            for connection in tuple(self._sockets):
                self._sockets.pop(connection)
                with contextlib.suppress(OSError):  # the client may have closed it just now
                    connection.socket.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        self.stop()
        self._http.shutdown()
        self._http_thread.join()
        self._http.server_close()

    def update(self, sparql: str) -> None:
        """Apply an update, and notify the subscribers."""
        with self.lock:
            subscriptions_by_id = [(c, s) for c, subscriptions in self._sockets.items() for s in subscriptions.values()]
            old_results = [self.evaluate(s["query"].sparql) for _, s in subscriptions_by_id]
            self.store.update(sparql)
            for (connection, subscription), old in zip(subscriptions_by_id, old_results, strict=True):
                new = self.evaluate(subscription["query"].sparql)
                delta = BindingsDelta.between(new.vars, old.bag(), new.bag())
                if delta:
                    subscription["sequence"] += 1
                    self._send_message(
                        connection, Notification(subscription["spuid"], None, subscription["sequence"], delta)
                    )

    def evaluate(self, sparql: str) -> Bindings:
        results = self.store.query(sparql)
        if isinstance(results, QueryBoolean):
            return Bindings(("boolean",), ((Literal(bool(results)),),))
        if isinstance(results, QueryTriples):
            triples = {(triple.subject, triple.predicate, triple.object) for triple in results}
            return Bindings(("subject", "predicate", "object"), tuple(triples))
        names = tuple(variable.value for variable in results.variables)
        return Bindings(names, tuple(tuple(row) for row in results))

    def until(self, condition) -> None:
        """Poll until a condition holds."""
        wait_until(condition)

    def tell_all(self, text: str) -> None:
        """Send a raw text message on every WebSocket."""
        with self.lock:
            for connection in self._sockets:
                connection.send(text)

    def _serve_websocket(self, connection) -> None:
        with self.lock:
            self._sockets[connection] = {}
        try:
            for text in connection:
                with self.lock:
                    self._handle_message(connection, decode_client_message(text))
        except (ConnectionClosed, OSError, KeyError):
            pass
        finally:
            with self.lock:
                self._sockets.pop(connection, None)

    def _handle_message(self, connection, message) -> None:
        self.said.append(message)
        subscriptions_by_id = self._sockets[connection]
        if not isinstance(message, SubscribeMessage):
            existed = subscriptions_by_id.pop(message.spuid, None) is not None
            self._send_message(
                connection,
                Unsubscribed(message.spuid)
                if existed
                else Failure("sid_not_found", 500, "no such subscription", message.alias),
            )
        elif self.refusals:
            refusal = self.refusals.popleft()
            self._send_message(connection, Failure(refusal.code, refusal.status, refusal.description, message.alias))
        elif not self.silent:
            spuid = f"sepa://subscription/{next(self._spuid_numbers)}"
            subscriptions_by_id[spuid] = {"spuid": spuid, "query": message.query, "sequence": 0}
            initial_results = BindingsDelta.first(self.evaluate(message.query.sparql))
            self._send_message(connection, Notification(spuid, message.alias, 0, initial_results))

    def _send_message(self, connection, message) -> None:
        with contextlib.suppress(ConnectionClosed):
            connection.send(encode_broker_message(message))

    def _create_handler_class(broker) -> type[BaseHTTPRequestHandler]:  # noqa: N805 - `self` is the handler in the nested class
        class Handler(BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def do_GET(self) -> None:
                self._answer("GET")

            def do_POST(self) -> None:
                self._answer("POST")

            def log_message(self, *_) -> None:
                pass

            def _answer(self, method: str) -> None:
                url = urlsplit(self.path)
                body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
                request = {"method": method, "path": url.path, "headers": self.headers, "body": body.decode()}
                request["params"] = parse_qs(url.query, keep_blank_values=True)
                request["form"] = parse_qs(body.decode(), keep_blank_values=True)
                broker.requests.append(request)
                status, headers, content = broker._respond(request)
                self.send_response(status)
                for name, value in headers.items():
                    self.send_header(name, value)
                self.send_header("Content-Length", str(len(content)))
                self.end_headers()
                self.wfile.write(content)

        return Handler

    def _respond(self, request: dict) -> tuple[int, dict[str, str], bytes]:
        if self.replies:
            return self.replies.popleft()
        try:
            if request["path"] == "/rdf-graph-store":
                graph = request["params"].get("graph")
                where = f"GRAPH <{graph[0]}> {{ {request['body']} }}" if graph else request["body"]
                self.update(f"INSERT DATA {{ {where} }}")
            elif "update" in request["path"]:
                self.update(request["form"].get("update", [request["body"]])[0])
            else:
                text = (request["params"] | request["form"]).get("query", [request["body"]])[0]
                return 200, *self._answer(text, request["headers"]["Accept"])
        except SyntaxError as error:
            body = encode_failure(Failure("parsing failed", 400, str(error)))
            return 400, {"Content-Type": "application/json"}, body.encode()
        return 200, {"Content-Type": "application/json"}, json.dumps({"response": {}}).encode()

    def _answer(self, text: str, accept: str) -> tuple[dict[str, str], bytes]:
        with self.lock:
            results = self.store.query(text)
            if isinstance(results, QueryTriples):
                return {"Content-Type": "application/n-triples"}, results.serialize(format=RdfFormat.N_TRIPLES)
            format_ = QueryResultsFormat.TSV if "tab-separated" in accept else QueryResultsFormat.JSON
            return {"Content-Type": f"{format_.media_type}; charset=utf-8"}, results.serialize(format=format_)


@pytest.fixture
def fake():
    """Provide a `FakeBroker`."""
    broker = FakeBroker()
    yield broker
    broker.close()


@pytest.fixture
def profile(fake, tmp_path):
    """Provide the path of an application profile for the fake broker."""
    document = {
        "host": "127.0.0.1",
        "sparql11protocol": {
            "protocol": "http",
            "port": urlsplit(fake.http).port,
            "query": {"path": "/query", "method": "POST", "format": "JSON"},
            "update": {"path": "/update", "method": "URL_ENCODED_POST", "format": "JSON"},
        },
        "sparql11seprotocol": {
            "protocol": "ws",
            "reconnect": True,
            "availableProtocols": {"ws": {"port": urlsplit(fake.ws).port, "path": "/subscribe"}},
        },
        "namespaces": {"ex": "http://example.org/"},
        "updates": {
            "MEASURE": {
                "sparql": "INSERT DATA { ?sensor ex:value ?value }",
                "forcedBindings": {
                    "sensor": {"type": "uri", "value": "ex:one"},
                    "value": {"type": "literal", "datatype": "xsd:integer"},
                },
            },
            "ALARM": {
                "sparql": "INSERT DATA { ?sensor ex:alarm ?value }",
                "forcedBindings": {
                    "sensor": {"type": "uri"},
                    "value": {"type": "literal", "datatype": "xsd:integer"},
                },
            },
        },
        "queries": {
            "VALUES": {
                "sparql": "SELECT ?value { ?sensor ex:value ?value }",
                "forcedBindings": {"sensor": {"type": "uri", "value": "ex:one"}},
            },
            "ALL": {"sparql": "SELECT ?sensor ?value { ?sensor ex:value ?value }"},
        },
    }
    path = tmp_path / "sensors.jsap"
    path.write_text(json.dumps(document))
    return path
