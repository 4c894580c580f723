"""Fetching documents for LOAD: formats, limits, redirects and errors."""

from __future__ import annotations

import socket
import threading
import time
from itertools import count
from types import SimpleNamespace

import pytest
from pyoxigraph import BlankNode, Literal, NamedNode

from triplewire.broker.config import LimitsConfig
from triplewire.broker.errors import RequestError
from triplewire.broker.outbound import documents
from triplewire.broker.update.loading import load_document

TURTLE = "@prefix : <http://x/> . :s :p 'a', <rel> . _:b :p _:b ."
LIMITS = LimitsConfig()


def load(stub, path="/doc", limits=LIMITS):
    return load_document(f"{stub.url}{path}", limits)


def assert_load_fails(stub, *words, path="/doc", limits=LIMITS):
    with pytest.raises(RequestError) as caught:
        load(stub, path, limits)
    assert caught.value.code == "update_failed"
    assert all(word in str(caught.value) for word in words), str(caught.value)
    assert len(str(caught.value)) < 600


def test_load_resolves_relative_iris_and_creates_fresh_blank_nodes(stub):
    stub.answer = (200, "text/turtle", TURTLE)
    first, second = load(stub), load(stub)
    assert {quad.object for quad in first} >= {Literal("a"), NamedNode(f"{stub.url}/rel")}
    blanks = [{quad.object for quad in quads if isinstance(quad.object, BlankNode)} for quads in (first, second)]
    assert len(blanks[0] | blanks[1]) == 2


def test_load_sends_a_get_whose_accept_header_lists_turtle_rdf_xml_and_ntriples(stub):
    stub.answer = (200, "text/turtle", "")
    assert load(stub) == []
    ((method, path, headers, _),) = stub.asked
    assert (method, path) == ("GET", "/doc")
    assert {"text/turtle", "application/rdf+xml", "application/n-triples"} <= {
        kind.strip() for kind in headers["Accept"].split(",")
    }


@pytest.mark.parametrize(
    ("kind", "path", "text"),
    [
        ("text/turtle; charset=utf-8", "/doc.nt", TURTLE),
        ("application/n-triples", "/", '<http://x/s> <http://x/p> "a" .'),
        ("application/ld+json", "/", '{"@id": "http://x/s", "http://x/p": "a"}'),
        ("application/octet-stream", "/data.ttl?x=1", TURTLE),
        ("", "/data.nt", '<http://x/s> <http://x/p> "a" .'),
        ("nonsense", "/a.b/data.rdf", '<rdf:RDF xmlns:rdf="http://www.w3.org/1999/02/22-rdf-syntax-ns#"/>'),
    ],
)
def test_format_comes_from_content_type_or_else_file_extension(stub, kind, path, text):
    stub.answer = (200, kind, text)
    subjects = {quad.subject for quad in load(stub, path)}
    assert subjects >= ({NamedNode("http://x/s")} if "/s" in text or ":s" in text else set())


def test_unknown_format_is_not_guessed_from_the_content(stub):
    stub.answer = (200, "text/html", TURTLE)
    with pytest.raises(RequestError):
        load(stub, "/doc")


@pytest.mark.parametrize("status", [204, 301, 302, 307, 404, 500])
def test_redirects_and_error_statuses_fail_the_load(stub, status):
    """A redirect could lead to a host that is not allowed."""
    if status == 204:
        stub.answer = (204, "text/turtle", "")
        assert load(stub) == []
        return
    stub.answer = (status, "text/turtle", TURTLE)
    assert_load_fails(stub, f"HTTP status {status}")
    assert len(stub.asked) == 1


def test_document_over_the_body_limit_is_rejected(stub):
    stub.answer = (200, "text/turtle", TURTLE + " " * 1000)
    limits = LimitsConfig(body_bytes=1000)
    assert_load_fails(stub, "over 1000 bytes", "limits.body_bytes", limits=limits)
    stub.answer = (200, "text/turtle", TURTLE.ljust(1000))
    assert len(load(stub, limits=limits)) == 3


def test_document_nested_too_deeply_is_rejected(stub):
    depth = LIMITS.nesting + 1
    stub.answer = (200, "application/ld+json", '{"http://x/p":' * depth + "{}" + "}" * depth)
    with pytest.raises(RequestError, match="nested"):
        load(stub)


def test_invalid_rdf_fails_with_a_short_message(stub):
    stub.answer = (200, "text/turtle", "<a> <b> <" + "c" * 5000)
    assert_load_fails(stub, "LOAD", "failed")


def test_truncated_response_fails_even_if_it_parses(stub):
    stub.answer = (200, "text/turtle", TURTLE)
    stub.missing = 10
    assert_load_fails(stub, "failed")


@pytest.mark.parametrize("url", ["http://127.0.0.1:1/doc", "http://[/", "nonsense:x", f"http://{'a' * 300}/"])
def test_unreachable_or_invalid_url_fails_the_load(url):
    with pytest.raises(RequestError, match="LOAD") as caught:
        load_document(url, LIMITS)
    assert caught.value.code == "update_failed"


def test_slowly_dripping_response_times_out(monkeypatch):
    """A LOAD blocks all later updates."""
    monkeypatch.setattr(documents, "time", SimpleNamespace(monotonic=count(step=5).__next__))
    server = socket.create_server(("127.0.0.1", 0))

    def drip():
        client, _ = server.accept()
        with client:
            client.recv(65536)
            client.sendall(b"HTTP/1.1 200 OK\r\nContent-Type: text/turtle\r\nContent-Length: 100000\r\n\r\n")
            try:
                while True:  # the document would take longer than the test timeout
                    client.sendall(b" ")
                    time.sleep(0.05)
            except OSError:
                pass  # the client has disconnected

    thread = threading.Thread(target=drip, daemon=True)
    thread.start()
    with pytest.raises(RequestError, match="timed out"):
        load_document(f"http://127.0.0.1:{server.getsockname()[1]}/", LIMITS)
    thread.join()
    server.close()


def test_load_of_json_without_rdf_fails(stub):
    stub.answer = (200, "application/json", '{"type": "FeatureCollection", "features": []}')
    assert_load_fails(stub, "triplewire import", path="/quakes.json")
