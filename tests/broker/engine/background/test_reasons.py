"""The list of subscriptions and the log say why a query is evaluated in the background."""

from __future__ import annotations

import logging
from contextlib import closing
from dataclasses import replace

import pytest
from support.clocked import PROLOGUE
from support.limited_core import LimitedCore

from triplewire.broker.model import Query

DEVICES = " ".join(f":d{number} :in :hall ; :v {number} ." for number in range(2000))


@pytest.fixture
def core(caplog):
    caplog.set_level(logging.INFO, "triplewire.broker.core")
    with closing(LimitedCore(evaluation_s=0.0001, state_rows_per_query=1000)) as core:
        core.update(f"INSERT DATA {{ {DEVICES} }}")
        yield core


def assert_reason_has(core, caplog, text, part):
    """Check that the query's reason has this part, and is the same wherever it is shown."""
    reason = core.subscriptions.find_background_reason(Query(PROLOGUE + text))
    assert part in reason
    assert reason in caplog.text
    (entry,) = core.subscriptions.describe_largest_query_groups(10)
    assert reason in entry["followed"]


def test_slow_join_names_the_predicate_with_many_matches(core, caplog):
    text = "SELECT * { ?room :label ?label . ?s :in ?room ; :v ?v FILTER(?v < 0) }"
    core.start(text)
    assert core.subscriptions.find_background_reason(Query(PROLOGUE + text)) is None
    core.update("INSERT DATA { :hall :label 'Hall' }")
    assert_reason_has(core, caplog, text, "<http://example.org/in>")


def test_large_state_names_its_setting_only_for_the_same_rights(core, caplog):
    text = "SELECT ?s (SUM(?v) AS ?sum) { ?s :v ?v } GROUP BY ?s"
    core.start(text, later_updates=[])
    assert_reason_has(core, caplog, text, "limits.state_rows_per_query")
    assert (
        core.subscriptions.find_background_reason(replace(Query(PROLOGUE + text), readable_graphs=frozenset())) is None
    )


def test_slow_full_evaluation_names_the_feature_that_needs_it(core, caplog):
    text = "SELECT ?s { ?s :rank ?v FILTER(RAND() < 2) }"
    group = core.subscriptions.find_query_group(core.start(text).spuid)
    core.timeout_probability = 1
    core.update("INSERT DATA { :a :rank 1 }")
    assert_reason_has(core, caplog, text, group.full_evaluation_reason)
