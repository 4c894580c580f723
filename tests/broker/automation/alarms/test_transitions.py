"""When an alarm is raised and cleared, and what it stores. `test_model.py` has random sequences."""

from __future__ import annotations

import pytest
from support.alarms import DELAYED, TOO_WARM, TW, AlarmBroker
from support.automation import READER_PROCESSES
from support.clocked import time_literal

from triplewire.broker.automation.alarms.transitions import TransitionWriter

SILENT = {"query": "SELECT * { ?s :at ?at }", "key": "s", "when": '?at < NOW() - "PT5M"^^xsd:duration'}


def start(rule, **sections):
    broker = AlarmBroker(alarms={"warm": rule}, **sections)
    broker.update("INSERT DATA { :a :limit 30 }")
    return broker


def test_alarm_stores_its_rule_key_start_value_and_end():
    with start(DELAYED) as broker:
        broker.report(31, age_s=5)
        broker.advance(30)
        broker.report(33)
        assert broker.counts == (0, 0)
        broker.advance(30)
        assert broker.open_keys == ["a"]
        broker.report(29)
        assert broker.open_keys == ["a"]
        broker.report(28, age_s=10)
        assert broker.open_keys == []
        assert broker.select(f"{TW} SELECT ?p ?o {{ ?alarm a tw:Alarm ; ?p ?o FILTER(?p != rdf:type) }}") == [
            "urn:triplewire:about a",
            "urn:triplewire:clearedAt 2027-01-15T08:01:00Z",
            "urn:triplewire:endedAt 2027-01-15T08:00:50Z",
            "urn:triplewire:raisedAt 2027-01-15T08:01:00Z",
            "urn:triplewire:rule urn:triplewire:alarms:warm",
            "urn:triplewire:since 2027-01-15T07:59:55Z",
            "urn:triplewire:value 33",
        ]


@pytest.mark.slow
@pytest.mark.parametrize("order", [list, reversed])
@pytest.mark.parametrize(
    ("values_by_age_s", "counts", "values"),
    [
        ({900: 31, 870: 32, 841: 20}, (0, 0), []),
        ({900: 31, 870: 32, 840: 33}, (1, 0), ["33"]),
        ({900: 31, 840: 20}, (1, 1), ["31"]),
        ({900: 31, 870: 20, 800: 31, 770: 20}, (0, 0), []),
    ],
)
def test_backlog_is_judged_by_its_times_in_any_order_of_the_transitions(
    monkeypatch, order, values_by_age_s, counts, values
):
    write_transitions = TransitionWriter.write_transitions
    monkeypatch.setattr(
        TransitionWriter, "write_transitions", lambda writer: dict(order(write_transitions(writer).items()))
    )
    with start(DELAYED) as broker:
        for age_s, value in values_by_age_s.items():
            broker.report(value, age_s=age_s)
            broker.advance(0.01)
        assert broker.counts == counts
        assert broker.select(f"{TW} SELECT ?value {{ ?alarm tw:value ?value }}") == values


@pytest.mark.slow
@pytest.mark.parametrize("rule", [TOO_WARM, TOO_WARM | {"until": "?t < 28"}])
@pytest.mark.parametrize("value", ['"20"', '"NaN"^^xsd:double', '"low"^^xsd:integer', ":low"])
def test_value_that_cannot_be_compared_is_reported_and_gives_no_all_clear(rule, value):
    with start(rule) as broker:
        broker.report(31)
        broker.acknowledge_all()
        broker.report(value)
        assert broker.open_keys == ["a"]
        assert broker.problem.startswith("warm: ") and "?t" in broker.problem
        broker.report(20)
        assert (broker.counts, broker.problem) == ((1, 1), "")


def test_value_and_limit_that_are_both_text_are_reported_and_only_the_log_has_the_row(caplog):
    with start(TOO_WARM) as broker:
        broker.update('INSERT DATA { :secret :limit "30" }')
        broker.report('"9"', "secret")
        assert broker.counts == (0, 0)
        assert "?limit is text" in broker.problem and "secret" not in broker.problem
        assert "secret" in caplog.text


@pytest.mark.slow
@pytest.mark.parametrize("when", ["?t = 30", "30 = ?t", "?t != -1", "?t IN (30, 31)", "?t = ?limit", "?t != false"])
def test_text_is_not_equal_or_unequal_to_a_number(when):
    with start(TOO_WARM | {"when": when}) as broker:
        broker.report(30)
        broker.report('"30"')
        assert broker.open_keys == ["a"]
        assert "?t is text" in broker.problem


@pytest.mark.slow
@pytest.mark.parametrize(
    ("when", "is_judged"),
    [('?t > "30"', False), ('?t = "9"', True), ('?t IN ("9", 9)', True), ('STR(?t) > "30"', True), ("?t != ?s", True)],
)
def test_text_is_compared_only_where_that_is_intended(when, is_judged):
    with start(TOO_WARM | {"when": when}) as broker:
        broker.report('"9"')
        assert (bool(broker.open_keys), not broker.problem) == (is_judged, is_judged)


@pytest.mark.parametrize("time", ['"2027-01-16T00:00:00"^^xsd:dateTime', '"2027-01-16"^^xsd:date'])
def test_time_without_a_zone_counts_as_utc(time):
    with start(SILENT) as broker:
        broker.update(f"INSERT DATA {{ :a :at {time} }}")
        broker.advance(16 * 3600 + 300)
        assert (broker.open_keys, broker.problem) == ([], "")
        broker.advance(0.001)
        assert (broker.open_keys, broker.problem) == (["a"], "")


def test_missing_zone_is_named_as_the_cause_if_two_stored_times_cannot_be_compared():
    with start(SILENT | {"query": "SELECT * { ?s :at ?at ; :due ?due }", "when": "?at > ?due"}) as broker:
        broker.update(f'INSERT DATA {{ :a :at "2027-01-15T07:00:00"^^xsd:dateTime ; :due {time_literal(0)} }}')
        assert "zone" in broker.problem


@pytest.mark.slow
@pytest.mark.parametrize("other_age_s", [0, 2000])
@pytest.mark.parametrize(("end_age_s", "counts"), [(870, (0, 0)), (840, (1, 1))])
def test_time_of_another_sensor_does_not_decide_whether_the_delay_has_passed(other_age_s, end_age_s, counts):
    query = "SELECT * { ?sensor :in ?s ; :t ?t ; :at ?at BIND(30 AS ?limit) }"
    with start(DELAYED | {"query": query}) as broker:
        broker.update("INSERT DATA { :a :in :room . :b :in :room }")
        broker.report(20, "b", age_s=other_age_s)
        broker.report(35, age_s=900)
        assert broker.counts == (0, 0)
        broker.report(20, age_s=end_age_s)
        assert broker.counts == counts


def test_literal_key_is_reported_and_stores_nothing():
    with start(TOO_WARM | {"key": "limit"}) as broker:
        broker.report(31)
        assert len(broker.quads) == 3
        assert "`key`" in broker.problem


def test_time_that_is_text_is_reported_and_the_clock_ends_the_delay():
    with start(DELAYED) as broker:
        broker.update('INSERT DATA { :a :t 31 ; :at "yesterday" }')
        broker.advance(60)
        assert "`time`" in broker.problem
        assert broker.select(f"{TW} SELECT ?since {{ :a tw:openAlarm/tw:since ?since }}") == ["2027-01-15T08:00:00Z"]


def test_own_update_that_only_stores_the_time_ends_the_alarm_of_a_deleted_key():
    with start(TOO_WARM) as broker:
        broker.report(31)
        broker.update("DELETE WHERE { :a ?p ?o }")
        assert broker.open_keys == ["a"]
        broker.update(f"{TW} INSERT {{ ?alarm tw:seenAt {time_literal(-5)} }} WHERE {{ ?alarm a tw:Alarm }}")
        assert (broker.open_keys, broker.counts) == ([], (1, 1))


@pytest.mark.parametrize("graph", ["", ":alarms"])
def test_acknowledged_alarm_outlasts_its_row_until_it_is_acknowledged_again(graph):
    with start(TOO_WARM | {"graph": graph}) as broker:
        for _ in range(2):
            broker.report(31)
            broker.acknowledge_all()
            broker.update("DELETE WHERE { :a :t ?t }")
            assert broker.counts == (1, 0)
        broker.acknowledge_all()
        assert broker.counts == (1, 1)


@pytest.mark.parametrize("graph", ["", ":alarms"])
def test_alarm_ends_with_the_last_row_of_its_key_if_missing_is_clear(graph):
    with start(TOO_WARM | {"graph": graph, "missing": "clear"}) as broker:
        broker.report(31)
        broker.report(31, "b")
        broker.update("INSERT DATA { :a :t 32 . :b :limit 30 }")
        broker.update("DELETE DATA { :a :t 31 }")
        broker.update("DELETE WHERE { :b :t ?t } ; INSERT DATA { :b :t 35 }")
        assert broker.counts == (2, 0)
        broker.update("DELETE WHERE { :a :t ?t }")
        assert (broker.open_keys, broker.counts) == (["b"], (2, 1))
        broker.update("INSERT DATA { :a :t 31 }")
        assert (broker.counts, broker.problem) == ((3, 1), "")


@pytest.mark.parametrize(("delay", "delay_s"), [("", 0), ("7s", 7)])
def test_alarm_is_raised_at_the_computed_deadline_of_each_key(delay, delay_s):
    query = "SELECT * { ?s :placed ?placed ; :minutes ?minutes }"
    when = '?placed + ?minutes * "PT1M"^^xsd:duration <= NOW()'
    with start({"query": query, "key": "s", "when": when, "for": delay, "missing": "clear"}) as broker:
        placed = time_literal(3)
        broker.update(f"INSERT DATA {{ :a :placed {placed} ; :minutes 1 . :b :placed {placed} ; :minutes 2 }}")
        for seconds, keys in [(62, []), (1, ["a"]), (59 - delay_s, ["a"]), (1, ["a", "b"])]:
            broker.advance(seconds)
            if seconds == 1 and delay_s:
                assert broker.open_keys == keys[:-1]
                broker.advance(delay_s)
            assert broker.open_keys == keys
        broker.update(
            "DELETE WHERE { :a :placed ?placed } ; DELETE DATA { :b :minutes 2 } ; INSERT DATA { :b :minutes 9 }"
        )
        assert (broker.counts, broker.problem) == ((2, 2), "")


def test_condition_may_be_in_the_query_if_missing_is_clear():
    rule = {"query": "SELECT * { ?s :t ?t FILTER(?t > 30) }", "key": "s", "when": "?t > 30", "missing": "clear"}
    with start(rule) as broker:
        broker.report(31)
        broker.report(20)
        assert broker.counts == (1, 1)


def test_setting_missing_to_clear_ends_the_alarms_whose_keys_have_gone_before():
    with start(TOO_WARM) as broker:
        broker.report(31)
        broker.update("DELETE WHERE { :a :t ?t }")
        broker.reload(alarms={"warm": TOO_WARM | {"missing": "clear"}})
        assert broker.counts == (1, 1)
        assert broker.select(f"{TW} SELECT ?since {{ ?alarm tw:missingSince ?since }}") == []


def test_acknowledgment_does_not_count_if_the_row_returns_before_the_rule_runs():
    with start(TOO_WARM) as broker:
        broker.report(31)
        broker.update("DELETE WHERE { :a :t ?t }")
        broker.update(f"{TW} INSERT {{ ?alarm tw:seenWhileMissing true . :a :t 31 }} WHERE {{ ?alarm a tw:Alarm }}")
        broker.update("DELETE WHERE { :a :t ?t }")
        assert broker.counts == (1, 0)


def test_readings_that_replace_all_triples_of_the_key_raise_one_alarm(caplog):
    with start(DELAYED) as broker:
        for second in range(0, 200, 20):
            reading = f":a :t 31 ; :at {time_literal(second)} ; :limit 30"
            broker.update(f"DELETE WHERE {{ :a ?p ?o }} ; INSERT DATA {{ {reading} }}")
            broker.advance(20)
        assert (broker.open_keys, broker.counts) == (["a"], (1, 0))
    assert ["`graph`" in message for message in caplog.messages] == [True]


def test_row_that_meets_both_conditions_keeps_its_alarm():
    with start(TOO_WARM | {"until": "?t < 35"}) as broker:
        broker.report(31)
        assert (broker.counts, broker.problem) == ((1, 0), "")


@pytest.mark.parametrize("when", [SILENT["when"], 'STR(?at) < STR(NOW() - "PT5M"^^xsd:duration)'])
def test_silence_raises_one_alarm_although_a_tick_reaches_only_some_transitions(monkeypatch, when):
    with start(SILENT | {"when": when}) as broker:
        broker.report(20)
        schedule = broker.subscriptions.query_deadline_schedule
        pop_due = schedule.pop_due_query_group

        def pop_only_the_raising_transition(now_ns):
            groups = list(iter(lambda: pop_due(now_ns), None))
            return next((group for group in groups if group.subscriptions[0].subscriber.endswith("raise")), None)

        monkeypatch.setattr(schedule, "pop_due_query_group", pop_only_the_raising_transition)
        broker.advance(301)
        assert (broker.counts, broker.problem) == ((1, 0), "")
        broker.report(20)
        assert broker.counts == (1, 1)


def test_failed_transition_is_reported_under_the_name_of_the_rule_and_retried(caplog):
    with start(DELAYED) as broker:
        broker.report(31)
        with broker.failing_writes():
            broker.advance(60)
        status = broker.core.status()
        assert (list(status.report), broker.problem) == (["alarms"], "warm: the disk is full")
        assert "alarms.warm" in caplog.messages[0] and "trigger" not in caplog.messages[0]
        broker.advance(1)
        assert (broker.counts, broker.problem) == ((1, 0), "")


@pytest.mark.slow
def test_missing_row_is_handled_in_background_evaluation():
    with start(DELAYED | {"for": ""}, scheduler=READER_PROCESSES) as broker:
        broker.move_subscriptions_to_background()
        broker.report(31)
        broker.finish_background_tasks()
        broker.acknowledge_all()
        broker.update("DELETE WHERE { :a :t ?t }")
        broker.finish_background_tasks()
        assert broker.counts == (1, 0)
        broker.acknowledge_all()
        broker.finish_background_tasks()
        assert broker.counts == (1, 1)


@pytest.mark.slow
def test_rule_works_in_background_evaluation():
    with start(DELAYED, scheduler=READER_PROCESSES) as broker:
        broker.move_subscriptions_to_background()
        for value, age_s, counts in [(31, 900, (0, 0)), (32, 800, (1, 0)), (29, 700, (1, 0)), (20, 600, (1, 1))]:
            broker.report(value, age_s=age_s)
            broker.finish_background_tasks()
            assert broker.counts == counts


@pytest.mark.slow
@pytest.mark.parametrize("graph", ["", ":alarms"])
def test_alarms_of_many_keys_are_written_together(graph):
    with start(DELAYED | {"graph": graph}) as broker:
        sensors = " ".join(f":s{number} :limit 30, 35 ; :t 40 ; :at {time_literal(0)} ." for number in range(200))
        broker.update(f"INSERT DATA {{ {sensors} }}")
        broker.advance(60)
        broker.update("DELETE WHERE { ?s :t 40 }")
        broker.advance()
        broker.update("INSERT { ?s :t 20 } WHERE { ?s :at ?at }")
        broker.advance()
        assert broker.counts == (200, 200)
        assert broker.core.status().report["alarms"]["runs"] < 30


@pytest.mark.slow
@pytest.mark.parametrize("is_restarted", [False, True])
def test_each_rule_deletes_only_its_own_cleared_alarms_and_never_their_keys(tmp_path, is_restarted):
    settings = {"alarms": {"warm": TOO_WARM | {"max_age": "1d"}, "warmer": TOO_WARM}, "store": {"data": str(tmp_path)}}
    broker = AlarmBroker(**settings)
    broker.update("INSERT DATA { [] :limit 30 ; :t 31 ; :at 0 . :b :limit 30 ; :t 32 ; :at 0 }")
    broker.update("DELETE { ?s :t 31 } INSERT { ?s :t 20 } WHERE { ?s :t 31 }")
    if is_restarted:
        broker.store.close()
        broker = AlarmBroker(**settings)
    with broker:
        for days, counts in [(0.9, (4, 2)), (0.2, (3, 1)), (28, (3, 1)), (1, (2, 0))]:
            broker.advance(days * 86_400)
            assert broker.counts == counts
        assert broker.select("SELECT ?t { ?s :t ?t }") == ["20", "32"]
