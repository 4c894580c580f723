"""Settings that could never give the intended result are refused by a check, a start and a reload."""

from __future__ import annotations

import httpx
import pytest
from support.reloading import write_settings

from triplewire.broker.config import Config, build_section
from triplewire.broker.config.problems import list_problems
from triplewire.broker.errors import ConfigError
from triplewire.broker.server.settings.checking import check_settings
from triplewire.clients import cli

LOOKAHEAD = "REGEX(STR(?s), 'sensor/(?!test)')"
ROWS = "SELECT * { ?s <urn:t> ?v }"
ALARM = {"query": ROWS, "key": "s", "when": "?v > 30"}
AVERAGE = "SELECT ?s (AVG(?t) AS ?v) { ?s <urn:t> ?t FILTER(AVG(?t) > -50) } GROUP BY ?s"
FILTERED = f"SELECT * {{ ?s <urn:t> ?v FILTER {LOOKAHEAD} }}"
UPDATE = f"INSERT {{ ?s <urn:hot> true }} WHERE {{ ?s <urn:t> ?v FILTER {LOOKAHEAD} }}"
MISSPELLED = "INSERT { ?s <urn:hot> true } WHERE { ?s <urn:t> ?temp FILTER(?tmp > 30) }"
WEBHOOK = "http://127.0.0.1:1/"  # a check connects nowhere


def build_inputs(**history_and_unit_by_input):
    return {
        name: {"receive": True, "sensor": "id", "history": history, "values": {"energy": {"unit": unit}}}
        for name, (history, unit) in history_and_unit_by_input.items()
    }


def list_refused_settings(tmp_path, **sections):
    try:
        check_settings(build_section(Config, {"store": {"data": str(tmp_path)}, **sections}))
    except ConfigError as error:
        return [problem.setting for problem in list_problems(error)]
    return []


@pytest.mark.parametrize(
    ("setting", "section"),
    [
        ("alarms.a.query", ALARM | {"query": AVERAGE}),
        ("alarms.a.query", ALARM | {"query": FILTERED}),
        ("alarms.a.query", ALARM | {"query": "SELECT * { ?s <urn:max> ?m { ?s <urn:t> ?v FILTER(?v > ?m) } }"}),
        ("alarms.a.when", ALARM | {"when": f"?v > 30 && {LOOKAHEAD}"}),
        ("alarms.a.when", ALARM | {"query": f"PREFIX p: <urn:> {ROWS}", "when": f"?s != p:a && {LOOKAHEAD} # hot"}),
        ("alarms.a.query", ALARM | {"query": "SELECT ?s ?v { ?s <urn:t> ?v FILTER(?vv > -50) }"}),
        ("alarms.a.query", ALARM | {"query": "SELECT ?s ?v { ?s <urn:t> ?t BIND(IF(?tt > 0, ?t, 0) AS ?v) }"}),
        ("triggers.a.update", {"update": MISSPELLED}),
        ("updates.a.update", {"update": MISSPELLED}),
        ("inputs.a.update", {"receive": True, "update": MISSPELLED}),
        ("triggers.a.update", {"update": UPDATE}),
        ("updates.a.update", {"update": UPDATE}),
        ("updates.a.refuse", {"update": "CLEAR DEFAULT", "refuse": {"no": f"?s <urn:t> ?v FILTER {LOOKAHEAD}"}}),
        ("inputs.a.update", {"receive": True, "update": UPDATE}),
        ("outputs.a.query", {"url": WEBHOOK, "query": FILTERED}),
        ("streams.a.query", {"kind": "subscription", "query": FILTERED}),
        ("summaries.a.query", {"query": FILTERED.replace("SELECT *", "CONSTRUCT { ?s <urn:u> ?v }")}),
    ],
)
def test_mistake_that_leaves_an_expression_without_a_value_is_refused_with_its_setting(tmp_path, setting, section):
    assert list_refused_settings(tmp_path, **{setting.partition(".")[0]: {"a": section}}) == [setting]


@pytest.mark.parametrize(
    "pattern",
    [
        "FILTER(!BOUND(?limit) || ?v > ?limit)",
        "FILTER(?v > COALESCE(?limit + 1, 30))",
        "BIND(IF(?v > 30, ?v, ?nothing) AS ?high)",
        "VALUES ?limit { 30 } FILTER(?v > ?limit)",
        "GRAPH ?g { ?s a [] } FILTER(?g != <urn:g>)",
        "{ SELECT (MAX(?t) AS ?limit) { [] <urn:t> ?t } } FILTER(?v = ?limit)",
        "FILTER NOT EXISTS { ?s <urn:max> ?limit FILTER(?v < ?limit) }",
        "<< ?s <urn:max> ?limit ~ ?claim >> <urn:by> ?who FILTER(?v > ?limit && ?claim != ?who)",
        "?s <urn:says> <<( ?s <urn:max> ?limit )>> {| <urn:by> ?who |} FILTER(?v > ?limit && ?s != ?who)",
    ],
)
def test_variable_that_is_bound_or_left_unbound_on_purpose_is_accepted(tmp_path, pattern):
    stream = {"kind": "subscription", "query": f"SELECT ?s {{ ?s <urn:t> ?v . {pattern} }}"}
    assert not list_refused_settings(tmp_path, streams={"a": stream})


@pytest.mark.parametrize(
    "query",
    [
        "SELECT ?s { ?s <urn:t> ?t } GROUP BY ?s HAVING (MAX(?NAME) > 30)",
        "SELECT ?s (AVG(?NAME) AS ?mean) { ?s <urn:t> ?t } GROUP BY ?s",
        "SELECT ?s (?NAME + 1 AS ?next) { ?s <urn:t> ?t }",
        "SELECT ?s ?NAME { ?s <urn:t> ?t }",
        "SELECT ?s { ?s <urn:t> ?t } ORDER BY DESC(?NAME) LIMIT 3",
        "SELECT (COUNT(*) AS ?n) { ?s <urn:t> ?t } GROUP BY ?NAME",
        "SELECT (COUNT(*) AS ?n) { ?s <urn:t> ?t } GROUP BY (ROUND(?NAME) AS ?degrees)",
        "SELECT * { { SELECT (MAX(?NAME) AS ?max) { ?s <urn:t> ?t } } }",
        "SELECT ?NAME { { SELECT ?t { ?tmp <urn:t> ?t } } }",
        "SELECT ?NAME { ?s <urn:t> ?t MINUS { ?s <urn:u> ?tmp } }",
    ],
)
def test_variable_that_nothing_binds_is_refused_in_every_part_of_a_query(tmp_path, query):
    for name, settings in (("t", []), ("tmp", ["outputs.a.query"])):
        output = {"url": WEBHOOK, "query": query.replace("NAME", name)}
        assert list_refused_settings(tmp_path, outputs={"a": output}) == settings


@pytest.mark.parametrize(
    "query",
    [
        "CONSTRUCT { ?s <urn:mean> ?m } { SELECT ?s (AVG(?NAME) AS ?m) { ?s <urn:t> ?t } GROUP BY ?s }",
        "CONSTRUCT { ?s <urn:last> ?NAME } { ?s <urn:t> ?t }",
    ],
)
def test_summary_with_a_variable_that_nothing_binds_is_refused(tmp_path, query):
    for name, settings in (("t", []), ("tmp", ["summaries.a.query"])):
        assert list_refused_settings(tmp_path, summaries={"a": {"query": query.replace("NAME", name)}}) == settings


@pytest.mark.parametrize(
    "query",
    [
        "SELECT ?s (AVG(?t) AS ?mean) (?mean * 2 AS ?twice) { ?s <urn:t> ?t } GROUP BY ?s ORDER BY ?mean",
        "SELECT ?d (COUNT(*) AS ?n) { ?s <urn:t> ?t } GROUP BY (ROUND(?t) AS ?d) HAVING (?n > 1)",
        "SELECT ?s ?room { ?s <urn:t> ?t } VALUES ?room { <urn:hall> }",
        "SELECT ?s (COALESCE() AS ?empty) { ?s <urn:t> ?t }",
        "SELECT ?s (COALESCE(?label, ?s) AS ?name) { ?s <urn:t> ?t }",
        "SELECT ?s { ?s <urn:t> ?t FILTER EXISTS { SELECT ?s { ?other <urn:t> 30 } } }",
        "SELECT ?g ?who { GRAPH ?g { ?s <urn:t> ?t {| <urn:by> ?who |} } }",
        "CONSTRUCT { ?s <urn:reading> [ <urn:value> ?t ] } { ?s <urn:t> ?t }",
    ],
)
def test_variables_that_other_parts_of_a_query_bind_are_accepted(tmp_path, query):
    assert not list_refused_settings(tmp_path, streams={"a": {"kind": "subscription", "query": query}})


@pytest.mark.parametrize("table", ["triggers", "updates"])
def test_update_whose_template_has_a_variable_that_nothing_binds_is_refused(tmp_path, table):
    section = {"update": "INSERT { ?s <urn:last> ?tmp } WHERE { ?s <urn:t> ?t }"}
    assert list_refused_settings(tmp_path, **{table: {"a": section}}) == [f"{table}.a.update"]


def test_variable_that_a_message_or_a_call_supplies_is_accepted(tmp_path):
    section = {"update": MISSPELLED, "types": {"tmp": "xsd:integer"}}
    assert not list_refused_settings(tmp_path, inputs={"a": section | {"receive": True, "bindings": {"tmp": "t"}}})
    assert not list_refused_settings(tmp_path, updates={"a": section})


def test_summary_whose_range_is_always_empty_is_refused(tmp_path):
    query = """PREFIX h: <urn:triplewire:history:> CONSTRUCT { ?s <urn:sum> ?v }
        WHERE { SERVICE h:a { [] h:key ?s ; h:from "now/d" ; h:to "%s" ; h:sum ?v } }"""
    history = {"a": {"query": ROWS, "key": ["s"], "value": "v"}}
    for end, settings in (("now", []), ("now/d", ["summaries.a.query"])):
        assert list_refused_settings(tmp_path, history=history, summaries={"a": {"query": query % end}}) == settings


def test_all_inputs_that_a_history_records_must_agree_on_a_unit(tmp_path):
    inputs = build_inputs(a=("h", "kWh"), c=("h", ""), d=("h", "Wh"), e=("h", "kWh"), f=("", "J"))
    assert list_refused_settings(tmp_path, inputs=inputs) == [f"inputs.{name}.values.energy" for name in "df"]
    assert len(list_refused_settings(tmp_path, inputs=build_inputs(a=("h", "kWh"), b=("other", "Wh")))) == 1
    assert not list_refused_settings(tmp_path, inputs=build_inputs(a=("", "kWh"), b=("", "Wh")))


@pytest.mark.parametrize(
    ("first", "second"), [("°C", "Cel"), ("C", "degC"), ("µg/m³", "ug/m3"), ("µmol/m²", "umol/m^2")]
)
def test_inputs_may_spell_one_unit_in_two_ways(tmp_path, first, second):
    assert not list_refused_settings(tmp_path, inputs=build_inputs(a=("h", first), b=("h", second)))


@pytest.mark.parametrize(("first", "second"), [("°F", "Cel"), ("mg/m³", "ug/m3"), ("mW", "MW"), ("mPa", "MPa")])
def test_units_with_similar_symbols_are_different(tmp_path, first, second):
    assert list_refused_settings(tmp_path, inputs=build_inputs(a=("h", first), b=("h", second)))


@pytest.mark.parametrize("command", [["check"], ["serve", "--memory", "--set=http.port=0", "--config"]])
def test_commands_name_the_line_of_each_rule_that_cannot_fire(tmp_path, capsys, command):
    path = tmp_path / "broker.toml"
    alarms = {"hot": ALARM, "avg": ALARM | {"query": AVERAGE}, "regex": ALARM | {"query": FILTERED}}
    write_settings(path, {"alarms": alarms, "websocket": {"port": 0}, "stream": {"port": 0}})
    assert cli.run([*command, str(path)]) == 2
    lines = [line for line in capsys.readouterr().err.splitlines() if ", line " in line]
    assert [line.partition("alarms.")[2].partition(":")[0] for line in lines] == ["avg.query", "regex.query"]


@pytest.mark.slow
def test_new_unit_in_a_history_needs_a_confirmation_at_a_reload_and_at_a_start(reloadable, tmp_path):
    def build_settings(unit):
        return {"inputs": build_inputs(a=("h", unit))}

    def post_and_count_points(value):
        httpx.post(f"{broker.http}/inputs/a", json={"id": "meter", "energy": value}).raise_for_status()
        response = httpx.get(f"{broker.http}/history/h", headers={"Accept": "application/sparql-results+json"})
        return len(response.json()["results"]["bindings"]) if response.is_success else None

    broker = reloadable("--data", tmp_path / "data", **build_settings("kWh"))
    assert post_and_count_points(2) == 1
    assert "--yes" in broker.refuse(**build_settings("Wh"))
    broker.reload(**build_settings("kW h"))
    broker.reload(**build_settings("kWh"))
    broker.reload(**build_settings(""))
    for _ in range(2):
        broker.running.stop()
        broker.write(**build_settings("Wh"))
        broker.start()
        assert "kWh" in broker.health()["problems"]["settings"]["reason"]
    assert post_and_count_points(2000) is None
    broker.reload("--yes", **build_settings("Wh"))
    assert post_and_count_points(3000) == 3
    broker.reload(**build_settings("Wh"))
    broker.running.stop()
    broker.start()
    assert not broker.health()["problems"]
