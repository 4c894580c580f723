"""With authentication, a subscribe request can overtake a slow one on the same connection."""

from __future__ import annotations

import threading
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from support.secured import SecuredBroker

pytestmark = pytest.mark.slow

RESULTS = b'{"head": {"vars": []}, "results": {"bindings": []}}'
RESPONSE = (
    b"HTTP/1.1 200 OK\r\nContent-Type: application/sparql-results+json\r\nConnection: close\r\n"
    b"Content-Length: %d\r\n\r\n%b" % (len(RESULTS), RESULTS)
)


class HeldEndpoint(BaseHTTPRequestHandler):
    """A SPARQL endpoint that responds once its server's `release` event is set."""

    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        self.server.release.wait(60)
        with suppress(OSError):  # the broker abandons its first attempt
            self.wfile.write(RESPONSE)


@pytest.fixture
def endpoint():
    with ThreadingHTTPServer(("127.0.0.1", 0), HeldEndpoint) as server:
        server.release = threading.Event()
        threading.Thread(target=server.serve_forever).start()
        yield server
        server.release.set()
        server.shutdown()


def test_overtaken_subscribe_is_answered_and_belongs_to_its_own_client(tmp_path, endpoint):
    address = f"127.0.0.1:{endpoint.server_port}"
    slow_query = f"SELECT * {{ SERVICE <http://{address}/> {{ ?s ?p ?o }} }}"
    with SecuredBroker(tmp_path, f"sparql.service_hosts={address}") as secured, secured.subscriber() as subscriber:
        first, second = ({"authorization": f"Bearer {secured.token(client)}"} for client in ("all", "admin"))
        subscriber.say({"subscribe": {"sparql": slow_query, "alias": "slow", **first}})
        fast = subscriber.subscribe("ASK {}", alias="fast", **second)
        endpoint.release.set()
        slow = subscriber.notification()

        assert (fast["alias"], slow["alias"]) == ("fast", "slow")
        for notification, owner, other in ((slow, first, second), (fast, second, first)):
            assert "error" in subscriber.exchange({"unsubscribe": {"spuid": notification["spuid"], **other}})
            assert "unsubscribed" in subscriber.exchange({"unsubscribe": {"spuid": notification["spuid"], **owner}})
