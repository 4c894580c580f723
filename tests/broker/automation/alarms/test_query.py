"""The kinds of queries that a rule can have, and the errors of its settings."""

from __future__ import annotations

import pytest
from support.alarms import DELAYED, AlarmBroker
from support.automation import PREFIXES
from support.clocked import time_literal

from triplewire.broker.automation.alarms.rule import AlarmRule
from triplewire.broker.config import Config, build_section
from triplewire.broker.errors import InvalidSetting
from triplewire.spu.dataflow.planner.queries import plan_query

MODEL = f':a :in :room ; :id "a" ; :at {time_literal(0)} . :b :in :hall ; :id "b" ; :t 10 ; :at {time_literal(0)} .'
RULES = {
    "mean": {"query": "SELECT ?s (AVG(?v) AS ?t) { ?x :in ?s ; :t ?v } GROUP BY ?s HAVING(COUNT(*) > 0)"},
    "latest time": {
        "query": "SELECT ?s (MAX(?v) AS ?t) (MAX(?time) AS ?at) { ?s :t ?v ; :at ?time } GROUP BY ?s",
        "when": '?t > 30 && ?at > NOW() - "P1D"^^xsd:duration',
        "time": "at",
    },
    "one total": {"query": "SELECT (:site AS ?s) (MAX(?v) AS ?t) { ?x :t ?v }"},
    "ranking": {"query": "SELECT ?s ?t { ?s :t ?t } ORDER BY DESC(?t) LIMIT 1"},
    "sorted": {"query": "SELECT DISTINCT ?s ?t { ?s :t ?t } ORDER BY ?s"},
    "computed key": {"query": "BASE <http://x.example/> SELECT * { ?x :id ?id ; :t ?t BIND(IRI(?id) AS ?s) }"},
    "optional key": {"query": "SELECT * { ?x :t ?t OPTIONAL { ?x :in ?s } }"},
    "blank nodes": {"query": "SELECT * { _:x :in ?s . _:x :t ?t }", "when": "?t > 30 && EXISTS { _:x :in ?s }"},
    "trailing values": {"query": "SELECT * { ?s :t ?t } VALUES ?s { :a :b } # }"},
    "own prefixes": {
        "query": "PREFIX tw: <http://example.org/> PREFIX xsd: <urn:x:> SELECT $s $t { $s tw:t $t }",
        "when": "$t > 30 && ?s != tw:b # )",
    },
    "our variables": {
        "query": "SELECT * { ?s :t ?t, ?value0, ?now0, ?firstValue0 ; :in ?alarm0, ?since0, ?noticedAt0, ?seenAt0 }",
        "when": "?t > 30 && EXISTS { ?s :id ?alarm1 }",
    },
    "now in a bind": {
        "query": 'SELECT ?s ?t { ?s :t ?t ; :at ?at BIND(NOW() - "P1D"^^xsd:duration AS ?from) FILTER(?at > ?from) }'
    },
    "graph": {"query": "SELECT * { GRAPH :readings { ?s :t ?t } ?s :in ?room }"},
    "graph variable": {"query": "SELECT * { GRAPH ?readings { ?s :t ?t } }", "graph": ":alarms"},
    "from": {"query": "SELECT ?s (SUM(?v) AS ?t) FROM :readings { ?s :t ?v . FILTER(?v > 0) } GROUP BY ?s"},
    "from, exists": {"query": "SELECT * FROM :readings { ?s :t ?t }", "when": "EXISTS { ?s :t 31 }"},
    "from twice": {"query": "SELECT * FROM :readings FROM :model { ?s :t ?t ; :in ?room }", "graph": ":alarms"},
    "from named": {"query": "SELECT * FROM NAMED :readings { GRAPH ?g { ?s :t ?t } }", "graph": ":readings"},
}
KINDS_WITH_ONE_KEY = {"one total", "ranking", "graph", "from", "from, exists", "from named"}


def build_rule(settings):
    return AlarmRule("warm", build_section(Config, {"sparql": {"prefixes": PREFIXES}, "alarms": {"warm": settings}}))


@pytest.mark.slow
@pytest.mark.parametrize("delay", [pytest.param("", marks=pytest.mark.slow), "0.5s"])
@pytest.mark.parametrize("kind", RULES)
def test_incremental_query_raises_and_clears_incrementally(kind, delay):
    settings = {"key": "s", "when": "?t > 30", "value": "?t", "for": delay} | RULES[kind]
    rule = build_rule(settings)
    for update in (*rule.transitions.values(), rule.row_check):
        assert plan_query(update.analysis)
    target = "WITH :readings" if "readings" in settings["query"] else ""
    with AlarmBroker(alarms={"warm": settings}) as broker:
        broker.update(f"INSERT DATA {{ {MODEL} GRAPH :model {{ {MODEL} }} }}")
        if target:
            broker.update("INSERT DATA { :outside :t 99 ; :in :hall }")
        for value, counts in [(20, (0, 0)), (31, (1, 0)), (20, (1, 1)), (31, (2, 1))]:
            broker.update(
                f"{target} DELETE {{ :a :t ?t }} INSERT {{ :a :t {value} }} WHERE {{ OPTIONAL {{ :a :t ?t }} }}"
            )
            broker.advance(0.5)
            assert (broker.counts, broker.problem) == (counts, "")
        with broker.store.store_lock:
            ((key_count,),) = broker.fresh(rule.key_count_query)
        assert int(key_count.value) == (1 if kind in KINDS_WITH_ONE_KEY else 2)


def test_query_with_many_patterns_is_within_the_limits():
    patterns = " ".join(f"?s :p{number} ?v{number} ." for number in range(20))
    optionals = " ".join(f"OPTIONAL {{ ?s :q{number} ?w{number} }}" for number in range(5))
    rule = build_rule(
        DELAYED | {"query": f"SELECT * {{ ?s :t ?t ; :at ?at ; :limit ?limit . {patterns} {optionals} }}"}
    )
    assert all(plan_query(update.analysis) for update in rule.transitions.values())


@pytest.mark.parametrize(
    ("setting", "value", "word"),
    [
        ("query", "ASK { ?s :t ?t }", "SELECT"),
        ("query", "SELECT * { ?s tw:value ?t }", "<urn:triplewire:>"),
        ("query", "SELECT ?s ?t { ?s :t ?t } GROUP BY ?s", "?t"),
        ("query", "SELECT * { SERVICE <urn:triplewire:history:h> { ?s :t ?t } }", "summaries"),
        ("query", "SELECT * FROM :g FROM :h { ?s :t ?t ; :at ?at ; :limit ?limit }", "`graph`"),
        ("key", "sensor", "s, t, at, limit"),
        ("time", "when", "column"),
        ("value", "?v", "column"),
        ("when", "?temp > 30", "temp"),
        ("when", "?t >", "incomplete"),
        ("when", "(?t > 1", "("),
        ("when", "true) FILTER(true", "one expression"),
        ("when", "AVG(?t) > 30", "AVG"),
        ("until", "RAND() > 0.5", "RAND"),
        ("for", "P1M", "duration"),
        ("for", "9999999999d", "at most"),
        ("graph", "urn:triplewire:inferred", "graph"),
        ("max_age", "0s", "duration"),
    ],
)
def test_mistake_names_its_setting(setting, value, word):
    with pytest.raises(InvalidSetting) as error:
        build_rule(DELAYED | {setting: value})
    assert error.value.setting == f"alarms.warm.{setting}"
    assert word in str(error.value).partition(": ")[2]
    assert "trigger" not in str(error.value)


def test_mistake_has_its_line_within_the_condition():
    with pytest.raises(InvalidSetting) as error:
        build_rule(DELAYED | {"when": "?t > 1\n&& nope:x\n&& true"})
    assert error.value.line_in_value == 2


def test_delay_of_a_silence_cannot_follow_the_readings():
    with pytest.raises(InvalidSetting, match=r"alarms\.warm\.time"):
        build_rule(DELAYED | {"when": '?at < NOW() - "PT5M"^^xsd:duration'})


def test_condition_that_repeats_the_filter_of_the_query_is_refused():
    with pytest.raises(InvalidSetting, match=r"\.when"):
        build_rule({"query": "SELECT * { ?s :t ?t FILTER(?t > 30 && ?s != :b) }", "key": "s", "when": "($t>30)"})


@pytest.mark.parametrize(("when", "warning_count"), [("true", 1), ("?t > 40", 0), ("?t > 30 && ?t < 50", 0)])
def test_only_a_constant_condition_gets_a_warning(when, warning_count):
    rule = build_rule({"query": "SELECT * { ?s :t ?t FILTER(?t > 30 && ?s != :b) }", "key": "s", "when": when})
    assert len(rule.list_warnings()) == warning_count
