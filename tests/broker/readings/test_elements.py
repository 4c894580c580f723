"""The outcomes of an input's elements and their displaced readings, compared with a model in plain Python."""

from __future__ import annotations

import random
import zlib
from datetime import UTC, datetime, timedelta

import pytest

from triplewire.broker.config import LimitsConfig, SparqlConfig
from triplewire.broker.journal.record import RECORD_HEADER, JournalRecord, RecordFrame, decode_record, encode_record
from triplewire.broker.model import ElementOutcome, Elements, Update
from triplewire.broker.readings.elements import plan_elements
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.update.combined import build_element_update
from triplewire.broker.update.planners import build_update_planners

ONE_OPERATION = """DELETE {{ ?s <urn:v> ?v ; <urn:at> ?then }} INSERT {{ ?s <urn:v> {value} ; <urn:at> {time} }}
    WHERE {{ ?s <urn:id> "{id}" OPTIONAL {{ ?s <urn:v> ?v }} OPTIONAL {{ ?s <urn:at> ?then }} }}"""
TWO_OPERATIONS = """DELETE {{ ?s <urn:v> ?v ; <urn:at> ?then }}
    WHERE {{ ?s <urn:id> "{id}" ; <urn:v> ?v ; <urn:at> ?then }} ;
    INSERT {{ ?s <urn:v> {value} ; <urn:at> {time} }} WHERE {{ ?s <urn:id> "{id}" }}"""
START = datetime(2020, 1, 1, tzinfo=UTC)
FUTURE_DAY = 100_000
PREPARED, GENERAL = -2, -1


def create_store():
    store = OxigraphStore()
    store.update('INSERT DATA { <urn:a> <urn:id> "a" . <urn:b> <urn:id> "b" }')
    return store


def plan_readings(store, readings, template=ONE_OPERATION, planner_index=PREPARED, before=None):
    """Plan readings that are pairs of an ID and a day. Their values recur, so that a reading can keep the old one."""
    planner = build_update_planners(SparqlConfig(), LimitsConfig())[planner_index]

    def plan(update):
        effects = []
        return planner.compute_delta(store, update, effects), effects

    times = [START + timedelta(days=day) for _, day in readings]
    datatype = "<http://www.w3.org/2001/XMLSchema#dateTime>"
    updates = [
        Update(template.format(id=id_, value=day % 3, time=f'"{time.isoformat()}"^^{datatype}'))
        for (id_, day), time in zip(readings, times, strict=True)
    ]
    return plan_elements(build_element_update(Elements(updates, before, times)), plan, store)


def apply_to_copy(store, delta):
    assert delta.deleted <= set(store)
    assert delta.inserted.isdisjoint(store)
    copy = OxigraphStore()
    copy.extend(set(store) - delta.deleted | delta.inserted)
    return copy


def list_readings(store):
    readings = set()
    for id_, value, time in store.query("SELECT ?id ?v ?at { ?s <urn:id> ?id ; <urn:v> ?v ; <urn:at> ?at }"):
        day = (datetime.fromisoformat(time.value) - START).days
        assert int(value.value) == day % 3
        readings.add((id_.value, day))
    return readings


@pytest.mark.slow
@pytest.mark.parametrize("planner_index", [PREPARED, GENERAL])
@pytest.mark.parametrize("template", [ONE_OPERATION, TWO_OPERATIONS], ids=["one", "two"])
def test_every_reading_is_in_a_delta_and_the_dataset_has_the_newest(template, planner_index):
    rng = random.Random(1)
    for _ in range(5):
        store, sent, seen = create_store(), set(), set()
        for _ in range(4):
            readings = [(rng.choice("aabx"), rng.choice([*range(8), FUTURE_DAY])) for _ in range(rng.randint(1, 6))]
            plan = plan_readings(store, readings, template, planner_index)
            assert [each is ElementOutcome.UNMATCHED for each in plan.outcomes] == [id_ == "x" for id_, _ in readings]
            for delta in plan.delta, *plan.displaced:
                seen |= list_readings(apply_to_copy(store, delta))
            store = apply_to_copy(store, plan.delta)
            sent |= {reading for reading in readings if reading[0] != "x"}
            assert seen == sent
            newest = dict(sorted(reading for reading in sent if reading[1] != FUTURE_DAY))
            assert list_readings(store) == set(newest.items())


@pytest.mark.parametrize("before", [None, Update("PREFIX u: <urn:> INSERT DATA { u:c u:p 1 ; u:q 2 } ; CLEAR NAMED")])
def test_each_element_has_its_own_outcome(before):
    readings = [("a", 5), ("a", 5), ("a", 2), ("a", FUTURE_DAY), ("x", 1), ("a", 6)]
    plan = plan_readings(create_store(), readings, planner_index=GENERAL, before=before)
    assert plan.outcomes == ["changed", "unchanged", "late", "future", "unmatched", "changed"]


@pytest.mark.parametrize(("hours", "outcome"), [(14, "changed"), (25, "future")])
def test_first_reading_may_be_ahead_by_the_offset_of_any_time_zone(hours, outcome):
    day = (datetime.now(UTC) + timedelta(hours=hours) - START) / timedelta(days=1)
    assert plan_readings(create_store(), [("a", day)]).outcomes == [outcome]


def test_late_reading_still_adds_its_observation():
    observation = "{time} ; <urn:made> [ <urn:when> {time} ; <urn:result> [ <urn:number> {value} ] ] ; <urn:v> ["
    template = ONE_OPERATION.replace("{time}", f"{observation} <urn:replaceable> {{time}} ]")
    store = create_store()
    for day in 2, 1:
        store = apply_to_copy(store, plan_readings(store, [("a", day)], template, GENERAL).delta)
    numbers = store.query("SELECT DISTINCT ?n { <urn:a> <urn:made>/<urn:result>/<urn:number> ?n } ORDER BY ?n")
    assert [number.value for (number,) in numbers] == ["1", "2"]
    times = store.query("SELECT ?at { ?s <urn:at>|<urn:replaceable> ?at }")
    assert [time.value for (time,) in times] == ["2020-01-03T00:00:00Z"] * 2


def test_journal_record_has_the_displaced_readings_where_earlier_versions_ignore_them():
    plan = plan_readings(create_store(), [("a", 2), ("a", 1), ("a", 3)])
    data = encode_record(JournalRecord.from_delta(plan.delta.with_elements(plan.outcomes, plan.displaced), 1, 0, ""))
    frame = RecordFrame(1, 0, RECORD_HEADER.unpack_from(data)[1], data[RECORD_HEADER.size :])
    assert len(plan.displaced) == 2
    assert list(decode_record(frame).to_quad_delta().displaced) == plan.displaced
    plain = encode_record(JournalRecord.from_delta(plan.delta, 1, 0, ""))
    assert zlib.decompress(frame.payload[:-1]) == plain[RECORD_HEADER.size : -1]
