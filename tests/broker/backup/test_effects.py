"""The warning of `triplewire restore --at`."""

from __future__ import annotations

from contextlib import closing

from support.stores import embedded

from triplewire.broker.backup.effects import describe_effects
from triplewire.broker.config import Config, build_section
from triplewire.broker.model import Update


def test_warning_has_the_messages_that_each_output_will_send(tmp_path):
    with closing(embedded(data=str(tmp_path))) as store:
        store.apply_update(Update("INSERT DATA { <urn:attic> <urn:alarm> 1 }"))
        store.apply_update(Update("CLEAR ALL ; INSERT DATA { <urn:freezer> <urn:alarm> 1 }"))
    output = {"url": "http://127.0.0.1/pager", "query": "SELECT ?s { ?s <urn:alarm> 1 }", "content_type": "text/plain"}
    outputs = {
        "pager": output | {"body": "on $s", "body_removed": "off $s"},
        "onset": output | {"body": "begins $s"},
        "broken": output | {"query": "SELECT"},
        "raw": output,
    }
    config = build_section(Config, {"outputs": outputs})
    lines = list(describe_effects(tmp_path, 1, config))
    messages = [line.strip() for line in lines if line.startswith(" ")]
    assert messages[:3] == ["off urn:freezer", "on urn:attic", "begins urn:attic"]
    assert [message.rpartition("=")[2] for message in messages[3:]] == ["urn:freezer", "urn:attic"]
    assert any("broken" in line for line in lines)
    assert not list(describe_effects(tmp_path, 2, config))


def test_graph_of_an_output_can_have_a_prefix(tmp_path):
    with closing(embedded(data=str(tmp_path))) as store:
        store.apply_update(Update("INSERT DATA { GRAPH <http://example.org/site> { <urn:attic> <urn:alarm> 1 } }"))
        store.apply_update(Update("CLEAR ALL"))
    output = {"url": "http://127.0.0.1/pager", "query": "SELECT ?s { ?s ?p ?o }", "default_graphs": ["ex:site"]}
    sparql = {"prefixes": {"ex": "http://example.org/"}}
    config = build_section(Config, {"outputs": {"pager": output}, "sparql": sparql})
    assert "urn:attic" in list(describe_effects(tmp_path, 1, config))[-1]


def test_equal_rows_each_have_a_message(tmp_path):
    with closing(embedded(data=str(tmp_path))) as store:
        store.apply_update(Update("INSERT DATA { <urn:attic> <urn:alarm> 1, 2 }"))
        store.apply_update(Update("CLEAR ALL ; INSERT DATA { <urn:freezer> <urn:alarm> 1, 2 }"))
    output = {"url": "http://127.0.0.1/pager", "query": "SELECT ?s { ?s ?p ?o }", "content_type": "text/plain"}
    config = build_section(Config, {"outputs": {"pager": output | {"body": "on $s", "body_removed": "off $s"}}})
    messages = [line.strip() for line in describe_effects(tmp_path, 1, config) if line.startswith(" ")]
    assert messages == ["off urn:freezer"] * 2 + ["on urn:attic"] * 2
