"""Conversion of legacy profile layouts to the current one."""

from __future__ import annotations

import copy

import pytest

from triplewire.broker.errors import ProfileError
from triplewire.jsap.documents import upgrade_legacy_profile_layout
from triplewire.jsap.profile import Profile

LEGACY_PROFILE = {
    "parameters": {
        "host": "mml.arces.unibo.it",
        "ports": {"http": 8000, "https": 8443, "ws": 9000, "wss": 9443},
        "paths": {
            "query": "/query",
            "update": "/update",
            "subscribe": "/subscribe",
            "register": "/oauth/register",
            "tokenRequest": "/oauth/token",
            "securePath": "/secure",
        },
        "methods": {"query": "POST", "update": "URL_ENCODED_POST"},
        "formats": {"query": "JSON", "update": "HTML"},
        "security": {
            "client_id": "...",
            "client_secret": "...",
            "jwt": "...",
            "expires": "...",
            "type": "...",
        },
        "extended": {"test": 1},
    },
    "namespaces": {"chat": "http://wot.arces.unibo.it/chat#"},
    "queries": {"Q": {"sparql": "SELECT * {?s ?p chat:x}"}},
    "updates": {"U": {"sparql": "INSERT DATA {<a> <b> <c>}"}},
}


def test_endpoint_urls_are_built_from_the_legacy_parameters_section():
    profile = Profile.of(LEGACY_PROFILE)
    assert profile.query_endpoint("Q").method == "POST"
    assert profile.query_url("Q") == "http://mml.arces.unibo.it:8000/query"
    assert profile.update_endpoint("U").format == "HTML"
    assert profile.update_url("U") == "http://mml.arces.unibo.it:8000/update"
    assert profile.subscribe_url("Q") == "ws://mml.arces.unibo.it:9000/subscribe"
    assert profile.extended == {"test": 1}


def test_legacy_parameters_give_secure_path_and_oauth_urls():
    profile = Profile.of(LEGACY_PROFILE, overrides={"sparql11seprotocol.protocol": "wss"})
    assert profile.subscribe_url("Q") == "wss://mml.arces.unibo.it:9443/secure/subscribe"
    assert profile.oauth.register == "https://mml.arces.unibo.it:8443/oauth/register"
    assert profile.oauth.token == "https://mml.arces.unibo.it:8443/oauth/token"
    assert profile.oauth.authentication["client_id"] == "..."
    assert profile.oauth.enable is False


def test_queries_in_legacy_parameters_section_are_read_and_top_level_host_overrides_it():
    inner = {
        **LEGACY_PROFILE["parameters"],
        "namespaces": {"a": "urn:a:"},
        "queries": {"Q": {"sparql": "ASK {}"}},
    }
    profile = Profile.of({"parameters": inner, "host": "there"})
    assert profile.query("Q").sparql == "ASK {}"
    assert profile.namespaces["a"] == "urn:a:"
    assert profile.host == "there"


def test_modern_protocol_and_oauth_settings_are_read_from_legacy_parameters_section():
    inner = {
        "host": "h",
        "sparql11protocol": {"protocol": "https", "port": 444, "query": {"path": "/q"}},
        "oauth": {"enable": True},
    }
    profile = Profile.of({"parameters": inner, "queries": {"Q": {"sparql": "ASK {}"}}})
    assert profile.query_url("Q") == "https://h:444/q"
    assert profile.oauth.enable is True


@pytest.mark.parametrize("register", ["register", "registration"])
def test_legacy_security_member_becomes_oauth_settings(register):
    document = {
        "host": "h",
        "sparql11seprotocol": {
            "protocol": "wss",
            "availableProtocols": {"wss": {"port": 9443, "path": "/subscribe"}},
            "security": {
                register: "/oauth/register",
                "tokenRequest": "/oauth/token",
                "securePath": "/secure",
            },
        },
        "queries": {"Q": {"sparql": "ASK {}"}},
    }
    profile = Profile.of(document)
    assert profile.subscribe_url("Q") == "wss://h:9443/secure/subscribe"
    assert profile.oauth.register == "https://h:8443/oauth/register"
    assert profile.oauth.token == "https://h:8443/oauth/token"
    assert upgrade_legacy_profile_layout(upgrade_legacy_profile_layout(document)) == upgrade_legacy_profile_layout(
        document
    )


def test_oauth_member_overrides_legacy_security_member():
    document = {
        "host": "h",
        "oauth": {"tokenRequest": "https://h/token"},
        "sparql11seprotocol": {"security": {"tokenRequest": "/old", "register": "/r"}},
    }
    oauth = upgrade_legacy_profile_layout(document)["oauth"]
    assert oauth["tokenRequest"] == "https://h/token"
    assert oauth["register"] == "https://h:8443/r"


@pytest.mark.parametrize(
    "graphs",
    [
        {"default-graph-uri": "http://g"},
        {"default-graph-uri": ["http://g"]},
        {"default_graph_uri": "http://g"},
        {"default_graph_uri": ["http://g"]},
        {"default-graph-uri ": "http://g"},
    ],
)
def test_graph_keys_accept_hyphens_or_underscores(graphs):
    entry = {"sparql": "ASK {}"}
    assert Profile.of({"graphs": graphs, "queries": {"Q": entry}}).query("Q").default_graphs == ("http://g",)
    profile = Profile.of({"queries": {"Q": {**entry, "graphs": graphs}}})
    assert profile.query("Q").default_graphs == ("http://g",)


def test_include_and_hash_include_are_merged_into_one_list():
    assert upgrade_legacy_profile_layout({"include": "a", "#include": ["b", "c"]}) == {"include": ["a", "b", "c"]}
    with pytest.raises(ProfileError, match="include: expected a string or an array"):
        upgrade_legacy_profile_layout({"include": 1})


def test_upgrade_does_not_modify_the_original_document():
    before = copy.deepcopy(LEGACY_PROFILE)
    upgrade_legacy_profile_layout(LEGACY_PROFILE)
    assert before == LEGACY_PROFILE


def test_upgrade_preserves_unknown_members():
    assert upgrade_legacy_profile_layout({"x": [1], "updates_with": {}}) == {"x": [1], "updates_with": {}}
