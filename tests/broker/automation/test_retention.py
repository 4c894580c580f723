"""Retention on a core with a manual clock."""

from __future__ import annotations

from random import Random

import pytest
from pyoxigraph import Store
from support.automation import PREFIXES, SENSOR_PREFIXES, AutomatedBroker, retention
from support.clocked import SECOND, time_literal
from support.examples import examples, slow_after

from triplewire.broker.errors import InvalidSetting
from triplewire.broker.model import ClockTick, Update
from triplewire.broker.rights import Rights

OLD, NEW = time_literal(-100), time_literal(0)


@pytest.mark.parametrize("seed", slow_after(2, range(examples(10))))
@pytest.mark.hypothesis
def test_dataset_equals_a_naive_sweep_after_each_update(seed):
    rng, expected, now_s = Random(seed), Store(), 0
    with AutomatedBroker(retention=retention()) as broker:
        broker.subscribe("SELECT * { GRAPH ?g { ?s :at ?t ; :value ?v } }")
        for number in range(50):
            graph, subject = f":{rng.choice('gh')}", f":{rng.choice('abc')}"
            at = time_literal(now_s + rng.randint(-15, 15))
            update = rng.choice(
                [
                    *[f"INSERT DATA {{ GRAPH {graph} {{ {subject} :at {at} ; :value {number} }} }}"] * 2,
                    f"WITH {graph} DELETE {{ ?s :at ?t }} WHERE {{ ?s :at ?t FILTER(?t > {at}) }}",
                ]
            )
            broker.update(update)
            broker.advance(step_s := rng.randrange(4))
            now_s += step_s
            sweep = f"""DELETE {{ GRAPH ?g {{ ?s ?p ?o }} }} WHERE {{ GRAPH ?g {{ ?s :at [] ; ?p ?o }}
                FILTER NOT EXISTS {{ GRAPH ?g {{ ?s :at ?t }} FILTER(?t >= {time_literal(now_s - 10)}) }} }}"""
            expected.update(f"{update} ; {sweep}", prefixes=PREFIXES)
            assert broker.quads == set(expected)
            broker.check_subscriptions()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("data", "remaining"),
    [
        (f":o :at {OLD} ; :has [ :v 1 ; :has [ :v 2 ] ], :named . :named :v 3", ["3"]),
        (f":o :at {OLD} ; :has _:a . _:a :v 1 ; :has [ :v 2 ; :has _:a ]", []),
        (f":o :at {OLD} ; :v 0 ; :has _:a . :other :has _:a . _:a :v 1 ; :has [ :v 2 ]", ["1", "2"]),
        (f":o :at {OLD} ; :has _:a . :p :at {OLD} ; :has _:a . _:a :v 1", []),
        (f":o :at {OLD} ; :has _:a . _:a :v 1 GRAPH :g {{ :other :has _:a }}", ["1"]),
        (f":sensor :made [ :at {OLD} ; :v 1 ; :next [ :at {NEW} ; :v 2 ] ]", ["2"]),
        (f":of owl:inverseOf :has . :o :at {OLD} ; :has [ :v 1 ; :of :unit ]", []),
        (f":seen rdfs:subPropertyOf :at . :o :seen {OLD} ; :v 1", []),
        (
            ':o :at "2027-01-14T17:00:00"^^xsd:dateTime ; :v 1 . :p :at "2027-01-14T19:00:00"^^xsd:dateTime ; :v 2',
            ["2"],
        ),
        (':o :at "2027-01-14Z"^^xsd:date ; :v 1 . :p :at "2027-01-15Z"^^xsd:date ; :v 2', ["2"]),
        (':o :at "2020-01-01T00:00:00Z"^^xsd:dateTimeStamp ; :v 1', []),
        (f":o :at {OLD} ; sosa:hasResult :r . :r a qudt:QuantityValue ; :v 1 ; :has [ :v 2 ]", []),
        (f":o :at {OLD} ; sosa:hasResult :open . :open a :State ; :v 1", ["1"]),
        (f":o :at {OLD} ; sosa:hasResult :r . :r a qudt:QuantityValue ; :v 1 . :room :setpoint :r", ["1"]),
        (f":o :at {OLD} ; :limit :r . :r a qudt:QuantityValue ; :v 1", ["1"]),
        (f":o :at {OLD} ; sosa:phenomenonTime :t . :t a time:Instant ; :v 1", []),
        (
            f":o :at {OLD} ; sosa:phenomenonTime :t . :p :at {NEW} ; sosa:phenomenonTime :t . :t a time:Instant ; :v 1",
            ["1"],
        ),
    ],
)
def test_subject_is_deleted_with_the_parts_that_only_it_refers_to(data, remaining):
    with AutomatedBroker(retention=retention(), inference={"rules": ["rdfs-plus"]}) as broker:
        broker.update(f"{SENSOR_PREFIXES} INSERT DATA {{ {data} }}")
        broker.advance()
        assert broker.select("SELECT ?v { ?s :v ?v }") == remaining


def test_values_that_are_not_times_are_counted_and_kept():
    with AutomatedBroker(retention=retention()) as broker:
        broker.update('INSERT DATA { :o :at 5, :x, "2020-01-01T00:00:00Z", "2020-02-31T00:00:00Z"^^xsd:dateTime }')
        broker.advance(100)
        assert len(broker.quads) == broker.core.status().report["retention"]["invalid"] == 4


def test_only_the_listed_graphs_expire():
    with AutomatedBroker(retention=retention(graphs=["default", ":g"])) as broker:
        broker.update(f"INSERT DATA {{ :o :at {OLD} GRAPH :g {{ :o :at {OLD} }} GRAPH :h {{ :o :at {OLD} }} }}")
        broker.advance()
        assert [quad.graph_name.value for quad in broker.quads] == ["http://example.org/h"]


def test_dashboards_do_not_expire_with_all_graphs(tmp_path):
    store = {"data": str(tmp_path)}
    insert = "INSERT DATA {{ GRAPH <urn:triplewire:dashboards> {{ {0} :at {1} }} GRAPH :g {{ {0} :at {1} }} }}"
    with AutomatedBroker(store=store) as broker:
        broker.update(insert.format(":scanned", OLD))
    with AutomatedBroker(store=store, retention=retention()) as broker:
        broker.update(insert.format(":inserted", OLD))
        broker.advance()
        assert [quad.graph_name.value for quad in broker.quads] == ["urn:triplewire:dashboards"] * 2


@pytest.mark.slow
def test_backlog_is_deleted_in_batches_and_after_failed_writes(tmp_path):
    store = {"data": str(tmp_path)}
    with AutomatedBroker(store=store) as broker:
        broker.update(f"INSERT DATA {{ {f'[] :at {OLD} . ' * 1500} }}")
    with AutomatedBroker(store=store, retention=retention()) as broker:
        subscription = broker.subscribe("SELECT * { ?o :at ?t }")
        with broker.failing_writes():
            broker.advance()
        assert "old" in broker.core.status().problems["retention"]
        assert broker.core.status().report["retention"]["lag_s"] == 0
        broker.advance(1)
        assert not subscription.bag
        assert max(len(notification.delta.removed) for notification in subscription.notifications) <= 500
        health = broker.core.status().report["retention"]
        assert (health["expired"], health["watched"], health["lag_s"]) == (1500, 0, 0)
        assert not broker.core.status().problems["retention"]


def test_retention_keeps_pace_with_clients_although_every_batch_is_slow(monkeypatch):
    monkeypatch.setattr("triplewire.broker.automation.retention._TARGET_BATCH_DURATION_S", 0)
    with AutomatedBroker(retention=retention()) as broker:
        for _ in range(10):
            broker.update(f"INSERT DATA {{ {f'[] :at {OLD} . ' * 50} }}")
            broker.execute(ClockTick())
            assert len(broker.quads) < 50


@pytest.mark.slow
def test_writer_of_large_updates_waits_for_retention_even_without_any_tick():
    with AutomatedBroker(retention=retention(max_age="PT3S")) as broker:
        for second in range(7):
            broker.update(f"INSERT DATA {{ {f'[] :at {time_literal(second)} . ' * 1000} }}")
            assert len(broker.quads) <= 4 * 1000
            assert broker.core.status().report["retention"]["lag_s"] == 0
            broker.now += SECOND


def test_only_a_lasting_lag_is_a_problem():
    with AutomatedBroker(retention=retention()) as broker:
        broker.update(f"INSERT DATA {{ {f'[] :at {NEW} . ' * 100} }}")
        broker.now += 100 * SECOND
        for is_problem in (False, False, True):
            broker.execute(ClockTick())
            assert bool(broker.core.status().problems["retention"]) == is_problem
            broker.now += 20 * SECOND
        broker.advance()
        assert not broker.core.status().problems["retention"]


def load(broker, triples):
    broker.execute(Update(f"{SENSOR_PREFIXES} INSERT DATA {{ {triples} }}", is_bulk=True))


def test_lag_counts_from_the_arrival_of_an_old_time():
    with AutomatedBroker(retention=retention()) as broker:
        broker.advance(50)
        broker.update(f"INSERT DATA {{ :o :at {OLD} }}")
        broker.now += 7 * SECOND
        assert broker.core.status().report["retention"]["lag_s"] == 7


def test_lag_counts_from_the_end_of_the_pause_for_a_load():
    with AutomatedBroker(retention=retention()) as broker:
        for number in range(5):
            load(broker, f":o{number} :at {OLD}")
            broker.advance(9)
            assert broker.core.status().report["retention"]["lag_s"] == 0
        broker.now += 4 * SECOND
        assert broker.core.status().report["retention"]["lag_s"] == 3


def test_observation_expires_whole_although_a_load_sends_its_triples_apart():
    with AutomatedBroker(retention=retention()) as broker:
        for triples in (
            f":o :at {OLD}",
            ":o sosa:hasResult :r",
            *(f":r :v {n}" for n in range(9)),
            ":r a qudt:QuantityValue",
        ):
            load(broker, triples)
            broker.advance(9)
            assert not broker.core.status().problems["retention"]
        assert len(broker.quads) == 12
        broker.advance(1)
        assert not broker.quads


@pytest.mark.parametrize(("readable_graphs", "count"), [(None, 2), (frozenset({""}), 1)])
def test_sender_of_a_load_learns_how_many_times_have_expired_in_its_graphs(readable_graphs, count):
    text = f"INSERT DATA {{ :a :at {OLD} . :b :at {NEW} GRAPH :g {{ :c :at {OLD} }} }}"
    with AutomatedBroker(retention=retention()) as broker:
        outcome = broker.core.execute_request(Update(text, rights=Rights(readable_graphs), is_bulk=True))
        assert outcome.update_result.expired_time_count == count


@pytest.mark.slow
def test_endless_load_pauses_retention_for_an_hour_at_a_time():
    with AutomatedBroker(retention=retention()) as broker:
        sizes = []
        for _ in range(900):
            load(broker, f"[] :at {OLD}")
            broker.advance(9)
            sizes.append(broker.core.status().report["retention"]["watched"])
        assert sizes[398:401] == sizes[798:801] == [399, 0, 1]


def test_replaced_times_are_no_longer_watched():
    with AutomatedBroker(retention=retention()) as broker:
        for second in range(20):
            broker.update(f"DELETE WHERE {{ :o :at ?t }} ; INSERT DATA {{ :o :at {time_literal(second)} }}")
        assert broker.core.status().report["retention"]["watched"] == 1


@pytest.mark.parametrize(
    ("name", "value"),
    [
        *(("max_age", text) for text in ("30", "1y", "P1M", "P1Y", "PT0S", "-P1D", "P", "")),
        *(("time_property", text) for text in ("resultTime", "sosa:resultTime", "<at>")),
        ("graphs", ["a graph"]),
    ],
)
def test_invalid_setting_is_named(name, value):
    with pytest.raises(InvalidSetting, match=rf"retention\.old.*{name}"):
        AutomatedBroker(retention=retention(**{name: value}))


def test_clock_that_is_ahead_deletes_only_what_has_really_expired():
    with AutomatedBroker(retention=retention()) as broker:
        broker.update(f"INSERT DATA {{ :a :at {time_literal(0)} . :b :at {time_literal(100)} }}")
        broker.advance()
        broker.clock_error_ns = 10**8 * SECOND
        broker.advance(10**8)
        assert broker.select("SELECT ?s { ?s :at ?t }") == ["a", "b"]
        broker.advance(12)
        assert broker.select("SELECT ?s { ?s :at ?t }") == ["b"]
        broker.clock_error_ns = 0
        broker.pass_to(broker.now - 10**8 * SECOND, set_back=True)
        broker.advance(100)
        assert not broker.quads


def test_retention_catches_up_once_a_step_of_the_clock_is_accepted():
    with AutomatedBroker(retention=retention()) as broker:
        broker.update(f"INSERT DATA {{ :a :at {time_literal(10_000)} }}")
        broker.clock_error_ns = 20_000 * SECOND
        broker.advance(20_000)
        broker.advance(1990)
        assert broker.quads
        broker.advance(11)
        assert not broker.quads


@pytest.mark.parametrize(
    ("time", "hours"), [('"2027-01-15T08:00:00"^^xsd:dateTime', 14), ('"2027-01-15"^^xsd:date', 16 + 14)]
)
def test_value_without_a_zone_expires_once_it_is_too_old_in_every_zone(time, hours):
    with AutomatedBroker(retention=retention()) as broker:
        broker.update(f"INSERT DATA {{ :a :at {time} }}")
        broker.advance(hours * 3600)
        assert broker.select("SELECT ?s { ?s :at ?t }") == ["a"]
        broker.advance(60)
        assert broker.select("SELECT ?s { ?s :at ?t }") == []
