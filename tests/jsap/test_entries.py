"""Reading of a profile's entries, namespaces and OAuth settings."""

from __future__ import annotations

import pytest

from triplewire.broker.errors import ProfileError
from triplewire.jsap.entries import (
    ProfileGraphs,
    read_namespaces,
    read_oauth,
    read_queries_or_updates,
    read_query_or_update,
)
from triplewire.jsap.terms import ForcedBinding


def test_query_entry_is_read_with_its_sparql_bindings_graphs_and_connection_settings():
    query = read_query_or_update(
        "Q",
        {
            "sparql": "ASK {?s ?p ?o}",
            "forcedBindings": {
                "s": {"type": "uri"},
                "o": {"type": "literal", "value": "v", "datatype": "xsd:date", "language": ""},
            },
            "graphs": {"default-graph-uri": ["urn:g"], "named-graph-uri": []},
            "host": "h",
            "sparql11protocol": {"port": 1},
            "sparql11seprotocol": {"protocol": "wss"},
            "authentication": {"a": [1]},
        },
        "queries.Q",
    )
    assert (query.id, query.path, query.sparql, query.host) == ("Q", "queries.Q", "ASK {?s ?p ?o}", "h")
    assert query.forced_bindings == {
        "s": ForcedBinding("uri"),
        "o": ForcedBinding("literal", "v", "xsd:date"),
    }
    assert query.graphs == ProfileGraphs(default=("urn:g",), named=())
    assert query.protocol == {"port": 1}
    assert query.se_protocol == {"protocol": "wss"}
    assert query.authentication == {"a": (1,)}


@pytest.mark.parametrize(
    ("value", "path", "reason"),
    [
        ([], "queries.Q", "expected an object, not an array"),
        ({}, "queries.Q.sparql", "missing"),
        ({"sparql": 5}, "queries.Q.sparql", "expected a string"),
        ({"sparql": "", "forcedBindings": []}, "queries.Q.forcedBindings", "expected an object"),
        ({"sparql": "", "forcedBindings": {"x": "uri"}}, "queries.Q.forcedBindings.x", "expected an object"),
        (
            {"sparql": "", "forcedBindings": {"x": {"type": 1}}},
            "queries.Q.forcedBindings.x.type",
            "expected a string",
        ),
        (
            {"sparql": "", "graphs": {"using-graph-uri": [1]}},
            "queries.Q.graphs.using-graph-uri",
            "array of strings",
        ),
    ],
)
def test_malformed_query_entry_raises_error_with_the_json_path_of_the_bad_member(value, path, reason):
    with pytest.raises(ProfileError, match=reason) as raised:
        read_queries_or_updates({"queries": {"Q": value}}, "queries")
    assert raised.value.path == path


def test_profile_namespaces_extend_and_override_builtin_ones():
    known = read_namespaces({"namespaces": {"rdf": "urn:mine:", "ex": "urn:ex:"}})
    assert known["rdf"] == "urn:mine:"
    assert known["ex"] == "urn:ex:"
    assert set(known) == {"rdf", "rdfs", "owl", "xsd", "ex"}


def test_oauth_urls_are_read_from_the_legacy_layout():
    settings = read_oauth({"oauth": {"enable": True, "register": "https://h/r", "tokenRequest": "https://h/t"}})
    assert (settings.enable, settings.register, settings.token, settings.provider) == (
        True,
        "https://h/r",
        "https://h/t",
        "sepa",
    )


def test_oauth_settings_are_read_from_the_current_layout():
    settings = read_oauth(
        {
            "oauth": {
                "enable": True,
                "ssl": "TLSv1.2",
                "trustall": True,
                "loadTrustMaterial": {"jks": "sepa.jks", "secret": "s"},
                "provider": "keycloak",
                "registration": {"endpoint": "https://h/r", "initialAccessToken": "x", "username": "u"},
                "authentication": {"endpoint": "https://h/t", "client_secret": "hidden"},
            }
        }
    )
    assert (settings.register, settings.token, settings.provider) == (
        "https://h/r",
        "https://h/t",
        "keycloak",
    )
    assert (settings.ssl, settings.trust_all, settings.trust_material["jks"]) == ("TLSv1.2", True, "sepa.jks")
    assert settings.registration["username"] == "u"
    assert "hidden" not in repr(settings)


def test_oauth_is_disabled_by_default():
    assert read_oauth({}).enable is False
    assert read_oauth({}).token is None
