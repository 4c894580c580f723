"""The `Profile` class: loading, binding entries by ID, and endpoint URLs."""

from __future__ import annotations

import json
from dataclasses import FrozenInstanceError

import pyoxigraph as ox
import pytest

from triplewire.broker.errors import ProfileError
from triplewire.broker.model import Query, Update
from triplewire.jsap import Profile

CHAT = {
    "host": "localhost",
    "sparql11protocol": {
        "protocol": "http",
        "port": 8000,
        "query": {"path": "/query", "method": "POST", "format": "JSON"},
        "update": {"path": "/update", "method": "POST", "format": "JSON"},
    },
    "sparql11seprotocol": {
        "protocol": "ws",
        "reconnect": False,
        "availableProtocols": {
            "ws": {"port": 9000, "path": "/subscribe"},
            "wss": {"port": 9443, "path": "/secure"},
        },
    },
    "graphs": {"default-graph-uri": ["urn:chat"], "using-graph-uri": ["urn:chat"]},
    "namespaces": {"chat": "http://wot.arces.unibo.it/chat#"},
    "extended": {"clients": 5, "list": [1, {"a": 1}]},
    "updates": {
        "SEND": {
            "sparql": "INSERT DATA {chat:m rdf:value ?text ; chat:from ?sender}",
            "forcedBindings": {
                "text": {"type": "literal", "value": "Ciao!"},
                "sender": {"type": "uri", "value": ""},
            },
        },
        "OWN": {
            "sparql": "DROP ALL",
            "graphs": {"using-graph-uri": [], "using-named-graph-uri": ["urn:n"]},
            "sparql11protocol": {"host": "there", "port": 81, "update": {"path": "up"}},
        },
    },
    "queries": {
        "SENT": {
            "sparql": "SELECT * {?m rdf:value ?text ; chat:from ?sender}",
            "forcedBindings": {"sender": {"type": "uri"}},
        },
        "LOG": {
            "sparql": "SELECT * {?s ?p ?o}",
            "graphs": {"default-graph-uri": ["urn:log"], "named-graph-uri": "urn:n"},
            "host": "log",
            "sparql11protocol": {"protocol": "https", "port": 443, "query": {"method": "GET"}},
            "sparql11seprotocol": {"host": "events", "protocol": "wss"},
        },
    },
}


@pytest.fixture
def chat():
    """Return a small chat profile."""
    return Profile.of(CHAT)


def test_update_gets_its_values_substituted_and_declares_only_the_prefixes_it_uses(chat):
    update = chat.update("SEND", sender="chat:Ann")
    assert update == Update(
        "PREFIX rdf: <http://www.w3.org/1999/02/22-rdf-syntax-ns#> PREFIX chat: <http://wot.arces.unibo.it/chat#> "
        'INSERT DATA {chat:m rdf:value "Ciao!" ; chat:from <http://wot.arces.unibo.it/chat#Ann>}',
        using_graphs=("urn:chat",),
        using_named_graphs=("urn:chat",),
    )
    ox.Store().update(update.sparql)


def test_binding_values_give_the_same_update_as_keyword_arguments_or_as_a_dict(chat):
    by_name = chat.update("SEND", text="x", sender="urn:a")
    assert chat.update("SEND", {"text": "x", "sender": "urn:a"}) == by_name
    assert chat.update("SEND", {"text": "x"}, sender="urn:a") == by_name


def test_sparql_variables_named_self_or_like_other_parameters_can_be_bound_by_keyword():
    names = ["self", "update_id", "query_id", "values"]
    entry = {
        "sparql": "ASK {?self ?update_id ?query_id, ?values}",
        "forcedBindings": {name: {"type": "uri"} for name in names},
    }
    query = Profile.of({"queries": {"Q": entry}}).query("Q", self="a:1", update_id="a:2", query_id="a:3", values="a:4")
    assert query.sparql == "ASK {<a:1> <a:2> <a:3>, <a:4>}"


def test_graphs_set_on_a_query_or_update_override_the_profile_wide_graphs(chat):
    sent = chat.query("SENT", sender="urn:a")
    assert sent.default_graphs == ("urn:chat",)
    assert sent.named_graphs == ("urn:chat",), "without named graphs, GRAPH matches the default graphs"
    assert chat.query("LOG") == Query("SELECT * {?s ?p ?o}", ("urn:log",), ("urn:n",))
    assert chat.update("OWN") == Update("DROP ALL", (), ("urn:n",))


def test_protocol_settings_of_a_query_or_update_override_profile_wide_ones_in_its_url(chat):
    assert chat.query_url("SENT") == "http://localhost:8000/query"
    assert chat.update_url("SEND") == "http://localhost:8000/update"
    assert chat.subscribe_url("SENT") == "ws://localhost:9000/subscribe"
    assert chat.query_url("LOG") == "https://log:443/query"
    assert chat.subscribe_url("LOG") == "wss://events:9443/secure"
    assert chat.update_url("OWN") == "http://there:81/up"
    assert chat.query_endpoint("LOG").method == "GET"
    assert chat.update_endpoint("OWN").method == "POST"


def test_host_of_a_query_overrides_protocol_host_which_overrides_top_level_host():
    document = {
        "host": "top",
        "sparql11protocol": {"host": "http"},
        "sparql11seprotocol": {"host": "se"},
        "queries": {"Q": {"sparql": ""}, "R": {"sparql": "", "host": "own"}},
        "updates": {"U": {"sparql": ""}},
    }
    profile = Profile.of(document)
    assert profile.query_url("Q") == "http://http:8000/sparql"
    assert profile.update_url("U") == "http://http:8000/sparql"
    assert profile.subscribe_url("Q") == "ws://se:9000/subscribe"
    assert profile.query_url("R") == "http://own:8000/sparql"
    assert profile.subscribe_url("R") == "ws://own:9000/subscribe"


@pytest.mark.parametrize(
    ("call", "message"),
    [
        (
            lambda chat: chat.query("SEMT"),
            r"queries.SEMT: there is no 'SEMT' among the queries; did you mean SENT\?",
        ),
        (lambda chat: chat.update("SENT"), r"updates.SENT: .*; did you mean SEND\?"),
        (lambda chat: chat.query_url("x"), "there are LOG, SENT"),
        (lambda chat: chat.update_url("x"), "there are OWN, SEND"),
        (lambda chat: chat.subscribe_url("SEND"), r"did you mean SENT\?"),
    ],
)
def test_unknown_entry_id_error_suggests_similar_ids(chat, call, message):
    with pytest.raises(ProfileError, match=message):
        call(chat)


def test_invalid_value_error_has_the_path_of_the_binding(chat):
    with pytest.raises(ProfileError, match=r"updates\.SEND\.forcedBindings\.sender: \?sender needs a value"):
        chat.update("SEND")
    with pytest.raises(ProfileError, match=r"updates\.SEND\.forcedBindings\.sender: 'a b' is not an IRI"):
        chat.update("SEND", sender="a b")
    with pytest.raises(ProfileError, match=r"queries\.SENT\.forcedBindings\.sendr: .* did you mean sender"):
        chat.query("SENT", sendr="urn:a")


def test_profile_is_immutable(chat):
    before = repr(chat), chat.extended
    chat.update("SEND", text="sticky", sender="urn:a")
    assert '"Ciao!"' in chat.update("SEND", sender="urn:a").sparql
    mine = chat.extended
    mine["list"][1]["a"] = 2
    with pytest.raises(TypeError):
        chat.queries["NEW"] = chat.queries["SENT"]
    with pytest.raises(TypeError):
        chat.queries["SENT"].forced_bindings["x"] = None
    with pytest.raises(TypeError):
        chat.namespaces["rdf"] = "urn:mine:"
    with pytest.raises(FrozenInstanceError):
        chat.host = "there"
    assert (repr(chat), chat.extended) == before


def test_profile_is_independent_of_its_source_document():
    document = json.loads(json.dumps(CHAT))
    profile = Profile.of(document)
    assert document == CHAT
    document["queries"]["LOG"]["sparql"] = "changed"
    document["extended"]["clients"] = 6
    assert profile.query("LOG").sparql == "SELECT * {?s ?p ?o}"
    assert profile.extended["clients"] == 5


def test_extended_section_of_a_profile_survives_a_json_round_trip(chat):
    assert json.loads(json.dumps(chat.extended)) == CHAT["extended"]
    assert Profile.of({}).extended == {}


def test_reconnect_defaults_to_true(chat):
    assert chat.reconnect is False
    assert Profile.of({}).reconnect is True


def test_profile_loads_from_json_or_yaml_by_path_or_file_url(tmp_path):
    (tmp_path / "chat.jsap").write_text(json.dumps(CHAT))
    (tmp_path / "chat.ysap").write_text(
        'host: "yes"\nqueries:\n  Q:\n    sparql: |\n      SELECT *\n      {?s ?p ?o}\n'
    )
    for path in (tmp_path / "chat.jsap", str(tmp_path / "chat.jsap"), (tmp_path / "chat.jsap").as_uri()):
        assert Profile.load(path).query_url("SENT") == "http://localhost:8000/query"
    yaml = Profile.load(tmp_path / "chat.ysap")
    assert (yaml.host, yaml.query("Q").sparql) == ("yes", "SELECT *\n{?s ?p ?o}\n")
    with pytest.raises(ProfileError, match="not a file"):
        Profile.load("http://localhost/chat.jsap")


def test_includes_are_resolved_only_with_a_file_or_base_dir(tmp_path):
    (tmp_path / "base.jsap").write_text(json.dumps(CHAT))
    (tmp_path / "mine.jsap").write_text(json.dumps({"include": ["base.jsap"]}))
    assert Profile.load(tmp_path / "mine.jsap").host == "localhost"
    assert Profile.of({"include": "base.jsap"}, tmp_path).host == "localhost"
    with pytest.raises(ProfileError, match=r"include\[0\]"):
        Profile.of({"include": "base.jsap"})


def test_overrides_replace_members_by_dotted_path(tmp_path):
    overrides = {
        "host": "other",
        "sparql11protocol.port": 8001,
        "sparql11seprotocol.availableProtocols.ws.port": 9001,
    }
    profile = Profile.of(CHAT, overrides=overrides)
    assert profile.query_url("SENT") == "http://other:8001/query"
    assert profile.subscribe_url("SENT") == "ws://other:9001/subscribe"
    assert CHAT["host"] == "localhost"
    (tmp_path / "chat.jsap").write_text(json.dumps(CHAT))
    assert Profile.load(tmp_path / "chat.jsap", overrides={"host": "o"}).host == "o"


def test_added_prefixes_do_not_shift_line_numbers():
    profile = Profile.of({"queries": {"Q": {"sparql": "SELECT *\n{?s rdf:type ?o\n}"}}})
    assert profile.query("Q").sparql.count("\n") == 2


def test_list_value_becomes_a_values_block(chat):
    query = chat.query("SENT", sender=["chat:Ann", "chat:Bob"])
    assert (
        "VALUES ?sender { <http://wot.arces.unibo.it/chat#Ann> <http://wot.arces.unibo.it/chat#Bob> }" in query.sparql
    )


def test_unknown_members_are_ignored_when_loading():
    Profile.of({"x": 1, "updates_with": {}, "graphsX": [], "queries": {"Q": {"sparql": "ASK {}", "y": 2}}})


def test_malformed_or_too_deep_document_is_rejected():
    with pytest.raises(ProfileError, match=r"queries\.Q\.sparql: missing"):
        Profile.of({"queries": {"Q": {}}})
    deep: dict = {}
    for _ in range(200):
        deep = {"a": deep}
    with pytest.raises(ProfileError, match="nested more than 100 deep"):
        Profile.of({"extended": deep})
