"""Validation of a profile's hosts, protocols, graphs, namespaces and OAuth settings."""

from __future__ import annotations

import pytest

from triplewire.broker.values.namespaces import STANDARD_PREFIXES
from triplewire.jsap.check import (
    check_graph_iris,
    check_host,
    check_http_protocol,
    check_namespaces,
    check_oauth,
    check_subscribe_protocol,
    read_namespaces_or_placeholders,
)


def _strings(problems):
    return [str(problem) for problem in problems]


@pytest.mark.parametrize(
    ("document", "count"),
    [
        ({"host": "h"}, 0),
        ({"sparql11protocol": {"host": "h"}, "sparql11seprotocol": {"host": "h"}}, 0),
        ({"sparql11protocol": {"host": "h"}}, 1),
        ({}, 1),
    ],
)
def test_missing_top_level_host_gets_a_warning_unless_both_protocols_have_their_own(document, count):
    assert len(list(check_host(document))) == count


def test_endpoint_path_with_whitespace_or_without_leading_slash_gets_a_warning():
    """Triplewire corrects such paths, but other clients may not."""
    document = {
        "sparql11protocol": {"query": {"path": "secure/query"}, "update": {"path": "/update "}},
        "sparql11seprotocol": {"availableProtocols": {"ws": {"path": " s"}}},
    }
    problems = [*check_http_protocol(document, ""), *check_subscribe_protocol(document, "")]
    assert _strings(problems) == [
        "warning: sparql11protocol.query.path: 'secure/query' does not begin with /; one is added",
        "warning: sparql11protocol.update.path: '/update ' has surrounding whitespace, which is ignored",
        "warning: sparql11seprotocol.availableProtocols.ws.path: ' s' has surrounding whitespace, which is ignored",
        "warning: sparql11seprotocol.availableProtocols.ws.path: ' s' does not begin with /; one is added",
    ]


def test_unknown_protocol_method_format_or_scheme_is_an_error():
    document = {
        "sparql11protocol": {
            "protocol": "ftp",
            "query": {"method": "PUT", "format": "YAML"},
            "update": {"method": "GET", "format": "HTML"},
        },
        "sparql11seprotocol": {"protocol": "wss", "availableProtocols": {"ws": {"scheme": "http"}}},
    }
    problems = [
        *check_http_protocol(document, "queries.Q"),
        *check_subscribe_protocol(document, "queries.Q"),
    ]
    assert _strings(problems) == [
        "error: queries.Q.sparql11protocol.protocol: 'ftp' is not one of http, https, jena_api, jena-api",
        (
            "error: queries.Q.sparql11protocol.query.method: 'PUT' is not one of "
            "GET, POST, URL_ENCODED_POST, URLENCODED_POST"
        ),
        "error: queries.Q.sparql11protocol.query.format: 'YAML' is not one of JSON, XML, CSV",
        "error: queries.Q.sparql11protocol.update.method: 'GET' is not one of POST, URL_ENCODED_POST, URLENCODED_POST",
        "error: queries.Q.sparql11seprotocol.availableProtocols.ws.scheme: 'http' is not one of ws, wss",
        "error: queries.Q.sparql11seprotocol.protocol: 'wss' is not one of ws",
    ]


def test_invalid_graph_or_namespace_iri_is_an_error():
    document = {
        "graphs": {"default-graph-uri": ["urn:a", "a b"], "graphsX": []},
        "namespaces": {"a": "urn:a", "b": "b>"},
    }
    assert _strings(check_graph_iris(document, "")) == [
        "warning: graphs.graphsX: unknown member",
        "error: graphs.default-graph-uri: 'a b' is not an IRI: it has ' '; write it percent-encoded",
    ]
    assert _strings(check_namespaces(document)) == [
        "error: namespaces.b: 'b>' is not an IRI: it has '>'; write it percent-encoded"
    ]


def test_invalid_namespace_is_replaced_by_a_placeholder():
    """The namespace is then reported once, and not at each use."""
    usable = read_namespaces_or_placeholders({"namespaces": {"a": "urn:a:", "b": "b>", "c": 5}})
    assert usable == {**STANDARD_PREFIXES, "a": "urn:a:", "b": "urn:undeclared:b:", "c": "urn:undeclared:c:"}
    assert read_namespaces_or_placeholders({"namespaces": 5}) == STANDARD_PREFIXES


def test_oauth_without_token_url_gets_a_warning():
    assert _strings(check_oauth({"oauth": {"enable": True}})) == ["warning: oauth: enabled, but no token URL is set"]
    assert _strings(check_oauth({"oauth": {"enable": True, "tokenRequest": "https://h/t"}})) == []
