"""The checks of a history's settings."""

from __future__ import annotations

import subprocess
import sys

import pytest

from triplewire.broker import config
from triplewire.broker.errors import ConfigError, InvalidSetting
from triplewire.broker.history.definition import HistoryDefinition
from triplewire.spu.analysis.analysis import analyze_query

VALID = {
    "store.data": "data",
    "history.h.query": "SELECT * { ?s <a:p> ?v }",
    "history.h.key": "s",
    "history.h.value": "v",
}


def define(changes):
    settings = config.load(environment={}, overrides=[f"{name}={value}" for name, value in (VALID | changes).items()])
    return HistoryDefinition("h", settings, analyze_query)


@pytest.mark.parametrize(
    ("setting", "value"),
    [
        ("key", "sensor"),
        ("key", "s,?s"),
        ("value", "x"),
        ("time", "t"),
        ("max_age", "P1Y"),
        ("max_age", "PT0S"),
        ("query", "SELECT * { ?s"),
        ("query", "ASK { ?s <a:p> ?v }"),
        ("query", "SELECT * { ?s <a:p> ?v FILTER(?v < NOW()) }"),
        ("query", "SELECT * { ?s <a:p> ?x BIND(RAND() AS ?v) }"),
        ("query", "SELECT * { SERVICE <http://localhost/> { ?s <a:p> ?v } }"),
        ("query", "SELECT ?s (AVG(?x) AS ?v) { ?s <a:p> ?x } GROUP BY ?s"),
        ("query", "SELECT DISTINCT ?s ?v { ?x <a:p> ?s ; <a:q> ?v }"),
        ("query", "SELECT * { ?s <a:p> ?v } LIMIT 5"),
        ("query", "SELECT * { ?s <a:p> ?v } ORDER BY ?v"),
        ("max_hold", "P1M"),
        ("max_hold", "1h"),  # without `time`
    ],
)
def test_invalid_setting_is_named(setting, value):
    with pytest.raises(InvalidSetting) as raised:
        define({f"history.h.{setting}": value})
    assert raised.value.setting == f"history.h.{setting}"


def test_restarts_is_true_false_or_auto_and_does_not_change_the_points():
    definitions = [define({"history.h.restarts": text}) for text in ("true", "false", "auto")]
    assert [definition.restarts for definition in definitions] == [True, False, None]
    assert {definition.fingerprint for definition in definitions} == {define({}).fingerprint}
    with pytest.raises(ConfigError, match=r"history\.h\.restarts"):
        define({"history.h.restarts": "daily"})


@pytest.mark.parametrize(
    ("changes", "setting"),
    [
        ({"history.h.value": ""}, "history.h"),
        ({"history.a/b.key": "s"}, "history.a/b"),
        ({"history.H.key": "s"}, "history.H"),
        ({"store.data": ""}, "history.h"),
        ({"store.data": "", "follow.url": "http://localhost"}, "history.h"),
        ({"store.history_directory": "x"}, "store.history_directory"),
        ({"store.data": "", "store.query_endpoint": "http://x", "store.update_endpoint": "http://x"}, "history.h"),
    ],
)
def test_history_without_complete_settings_or_a_directory_is_refused(changes, setting):
    with pytest.raises(InvalidSetting) as raised:
        define(changes)
    assert raised.value.setting == setting


@pytest.mark.parametrize(
    ("query", "graphs"),
    [
        ("SELECT * { ?s <a:p> ?v }", {""}),
        ("SELECT * FROM <a:g> FROM <a:h> { ?s <a:p> ?v }", {"a:g", "a:h"}),
        ("SELECT * { ?s <a:p> ?v MINUS { GRAPH <a:g> { ?s <a:q>+ 1 } } }", {"", "a:g"}),
        ("SELECT * { GRAPH ?g { ?s <a:p> ?v } }", None),
    ],
)
def test_graphs_are_all_that_the_query_reads(query, graphs):
    assert define({"history.h.query": query}).graphs == graphs


@pytest.mark.slow
def test_server_imports_nothing_of_histories_by_default():
    script = "import sys, triplewire.broker.server.app; sys.exit('triplewire.broker.history' in sys.modules)"
    assert subprocess.run([sys.executable, "-P", "-c", script], check=False).returncode == 0
