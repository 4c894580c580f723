"""The warnings about outputs that would miss an alarm, or send a false all-clear."""

from __future__ import annotations

import pytest
from support.alarms import TOO_WARM, in_any_graph
from support.guide import read_settings

from triplewire.broker.config import Config, build_section
from triplewire.broker.config.short_form import add_input_histories
from triplewire.broker.errors import ConfigError
from triplewire.broker.server.settings.checking import check_settings

PREFIXES = {"": "urn:x:", "tw": "urn:triplewire:"}
OPEN = "?s tw:openAlarm ?a"


def build_pager(query, **more):
    return {"url": "http://localhost/", "query": query, "body": "$s", "body_removed": "$s"} | more


def list_warnings(*pagers, graphs=("",), **sparql):
    settings = {
        "sparql": {"prefixes": PREFIXES, **sparql},
        "alarms": {f"r{number}": TOO_WARM | {"graph": graph} for number, graph in enumerate(graphs)},
        "outputs": {f"p{number}": pager for number, pager in enumerate(pagers)},
    }
    return check_settings(build_section(Config, settings)).warnings


@pytest.mark.parametrize(
    ("query", "hint"),
    [
        (f"SELECT ?s {{ {OPEN} }}", "tw:openAlarm"),
        ("SELECT * { ?s tw:openAlarm [] }", "tw:openAlarm"),
        ("SELECT ?s { ?a tw:about ?s FILTER NOT EXISTS { ?a tw:clearedAt ?at } }", "tw:about"),
        ("SELECT * { ?a tw:about/:name ?s FILTER NOT EXISTS { ?a tw:clearedAt ?at } }", "OPTIONAL"),
        ("SELECT * { ?s tw:openAlarm/tw:rule ?rule }", "tw:openAlarm"),
        (f"SELECT ?s (STR(?a) AS ?id) {{ {OPEN} }}", "tw:openAlarm"),
        ("SELECT * { ?key tw:openAlarm ?a ; :in/:name ?s }", "OPTIONAL"),
    ],
)
def test_faulty_query_gets_one_warning(query, hint):
    (warning,) = list_warnings(build_pager(query))
    assert "outputs.p0" in warning and hint in warning


@pytest.mark.parametrize(
    "query",
    [
        f"SELECT ?s (?a AS ?id) {{ {OPEN} ; :in :north }}",
        "SELECT * { ?key tw:openAlarm ?a OPTIONAL { ?key :name ?s } }",
        "SELECT (COUNT(*) AS ?s) { ?key tw:openAlarm ?a }",
        f"SELECT ?s {{ ?s :t ?t FILTER NOT EXISTS {{ {OPEN} }} }}",
        "SELECT ?s { GRAPH :other { ?s :t ?t } }",
    ],
)
def test_sound_query_gets_no_warning(query):
    assert not list_warnings(build_pager(query))


@pytest.mark.parametrize(("query", "graph"), [(f"GRAPH ?g {{ {OPEN} }}", ""), (OPEN, ":private")])
def test_pager_that_can_see_no_alarm_is_refused(query, graph):
    with pytest.raises(ConfigError, match=r"outputs\.p0.*alarms\.r0"):
        list_warnings(build_pager(f"SELECT * {{ {query} }}"), graphs=[graph])


def test_each_rule_needs_a_pager_that_sees_its_graph():
    plain = build_pager(f"SELECT * {{ {OPEN} }}")
    graphs = ("", ":private")
    for pager in (plain, build_pager(f"SELECT * {{ {in_any_graph(OPEN)} ?a tw:rule ?rule }}")):
        (warning,) = list_warnings(pager, graphs=graphs)
        assert "alarms.r1" in warning and "<urn:x:private>" in warning
    assert not list_warnings(plain, plain | {"default_graphs": [":private"]}, graphs=graphs)
    assert not list_warnings(plain, graphs=graphs, union_default_graph=True)
    assert not list_warnings(build_pager(f"SELECT * {{ {in_any_graph(OPEN)} }}"), graphs=graphs)


@pytest.mark.parametrize("mistake", [{"query": "SELECT ?s {"}, {"default_graphs": ["no graph"]}])
def test_invalid_pager_keeps_its_own_error(mistake):
    with pytest.raises(ConfigError, match=r"outputs\.p0"):
        list_warnings(build_pager(f"SELECT * {{ {OPEN} }}") | mistake)


@pytest.mark.slow
@pytest.mark.parametrize("page", ["use/alarms.md", "use/on-call.md"])
def test_pagers_of_the_manual_get_no_warning_and_outlast_a_404(page):
    config = add_input_histories(build_section(Config, read_settings(page)))
    assert not check_settings(config).warnings
    assert {output.not_found_s for output in config.outputs.values()} == {0}
