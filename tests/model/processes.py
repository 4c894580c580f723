"""Real brokers in processes of their own, and the test's connections to them."""

from __future__ import annotations

import json
import subprocess
import sys
from http.client import HTTPConnection

from support import preloaded
from support.subscriber import AccumulatedResults, Subscriber
from support.waiting import TIMEOUT_S

from .naive import CLIENTS, OPERATOR
from .queries import UNBOUND
from .rdf import expand, parse_json_term
from .writes import GRAPH_STORE, HttpWrite

_RIGHTS = {
    name: [None if graphs is None else [graph and expand(graph) for graph in graphs] for graphs in rights]
    for name, *rights in CLIENTS
}


class Subscription:
    """The results of a query, accumulated from its notifications."""

    def __init__(self, client, query, first):
        self.client = client
        self.query = query
        self.results = AccumulatedResults()
        self.results.hear(first)
        self._variables = first["addedResults"]["head"]["vars"]

    @property
    def rows(self):
        rows = map(json.loads, self.results.rows.elements())
        return [tuple(parse_json_term(row[v]) if v in row else UNBOUND for v in self._variables) for row in rows]


class BrokerProcess:
    """A process of `host.py`, which runs at most one broker at a time."""

    def __init__(self):
        self.port = None  # while a broker runs
        self._process = None
        self._http = self._subscriber = None
        self._subscriptions = {}

    def call(self, *command):
        """Call a method of the host, and return its result."""
        if self._process is None:
            program = [sys.executable, "-P", "-m", "model.host"]
            self._process = preloaded.Popen(program, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        print(json.dumps(command), file=self._process.stdin, flush=True)
        line = self._process.stdout.readline()
        assert line, "the broker's process has ended; see its standard error"
        return json.loads(line)

    def start(self, path, settings, now_s, clock_error_s=0):
        self.port = self.call("start", str(path), settings, _RIGHTS, now_s, clock_error_s)
        self._http = HTTPConnection("127.0.0.1", self.port, timeout=TIMEOUT_S)

    def stop(self):
        """Shut the broker down cleanly, if one runs."""
        if self.port is not None:
            self._disconnect()
            self.call("stop")

    def kill(self):
        if self._process is not None:
            with self._process:
                self._process.kill()
            self._process = None
        self._disconnect()

    def _disconnect(self):
        for connection in filter(None, (self._http, self._subscriber)):
            connection.close()
        self.port = self._http = self._subscriber = None
        self._subscriptions = {}

    def send(self, client, request, key=None, **headers):
        """Send a request, and return the response with its `text`."""
        headers |= {"Authorization": f"Bearer {client.name}", "Content-Type": request.content_type}
        if key is not None:
            headers["Idempotency-Key"] = key
        self._http.request(request.method, request.path, request.body.encode(), headers)
        response = self._http.getresponse()
        response.text = response.read().decode()
        return response

    def download(self):
        """Return the whole dataset as N-Quads."""
        response = self.send(OPERATOR, HttpWrite("GET", GRAPH_STORE, "text/plain", ""))
        assert response.status == 200, response.text
        return response.text

    def query(self, text):
        """Return the rows of a SELECT that binds all its columns."""
        request = HttpWrite("POST", "/query", "application/sparql-query", text)
        results = json.loads(self.send(OPERATOR, request, Accept="application/sparql-results+json").text)
        names = results["head"]["vars"]
        return [tuple(parse_json_term(row[name]) for name in names) for row in results["results"]["bindings"]]

    def subscribe(self, client, query):
        if self._subscriber is None:
            self._subscriber = Subscriber(f"ws://127.0.0.1:{self.port}/subscribe", compression=None)
        first = self._subscriber.subscribe(query, authorization=f"Bearer {client.name}")
        self._subscriptions[first["spuid"]] = Subscription(client, query, first)

    def update_subscriptions(self):
        """Apply all notifications so far, and return the subscriptions."""
        for message in self._subscriber.all_so_far() if self._subscriber else ():
            assert "notification" in message, message
            self._subscriptions[message["notification"]["spuid"]].results.hear(message["notification"])
        return self._subscriptions.values()
