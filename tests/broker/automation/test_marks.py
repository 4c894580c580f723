"""A trigger acts once on each solution, wherever the journal ends and whatever happens to the settings."""

from __future__ import annotations

import contextlib
from collections import Counter
from random import Random
from unittest import mock

import pytest
from support.automation import PREFIXES, READER_PROCESSES, AutomatedBroker, triggers
from support.clocked import SECOND, START, time_literal
from support.examples import examples, slow_after

from triplewire.broker.errors import StoreError
from triplewire.broker.model import GraphStoreOperation, GraphStoreWrite, Query
from triplewire.broker.model.derived_graphs import HANDLED_GRAPH
from triplewire.spu.query_clock import HeldTime

TICKET = "INSERT { ?ticket :for ?m } WHERE { ?m :state 'broken' BIND(UUID() AS ?ticket) }"
TICKETS = "SELECT ?m { ?ticket :for ?m }"
BREAK, REPAIR = "INSERT DATA { :%s :state 'broken' }", "DELETE DATA { :%s :state 'broken' }"
INFERENCE = {"rules": ["rdfs-plus"]}


@pytest.fixture
def start(tmp_path):
    """A function that starts a broker with some triggers on the test's directory."""

    def start_broker(now=START, **updates):
        return AutomatedBroker(now, triggers=triggers(**updates), store={"data": str(tmp_path)})

    return start_broker


def list_marks(broker):
    return {quad for quad in broker.quads if quad.graph_name == HANDLED_GRAPH}


@contextlib.contextmanager
def ending_journal_after(broker, record_count):
    """Let only some further records reach the journal, which then is as a kill would leave it."""
    dataset = broker.store.dataset
    write_delta, last_sequence = dataset.write_delta, dataset.last_sequence_number + record_count

    def write_or_fail(*arguments):
        if dataset.last_sequence_number == last_sequence:
            raise StoreError("killed")
        write_delta(*arguments)

    with mock.patch.object(dataset, "write_delta", write_or_fail):
        yield


def test_restarts_leave_one_ticket(start):
    with start(ticket="INSERT { [] :for ?m } WHERE { ?m :state 'broken' }") as broker:
        broker.update(BREAK % "pump")
        last_sequence = broker.store.last_sequence_number
    for _ in range(2):
        with start(ticket="INSERT { [] :for ?m } WHERE { ?m :state 'broken' }") as broker:
            assert broker.select(TICKETS) == ["pump"]
            assert broker.store.last_sequence_number == last_sequence == 2


@pytest.mark.parametrize(
    "value",
    ["[]", "1.50", "1e0", "'a\\n\\u0001'", "'a'@en", "'a'@en--rtl", "<<( [] :p 1 )>>", time_literal(0.5)],
)
def test_solution_is_recognized_by_each_kind_of_term(start, value):
    log = "INSERT { [] :for ?m } WHERE { ?m :value ?v OPTIONAL { ?m :unused ?u } }"
    with start(log=log) as broker:
        broker.update(f"INSERT DATA {{ :a :value {value} }}")
    with start(log=log) as broker:
        assert broker.select(TICKETS) == ["a"]


def test_marks_keep_their_stored_form(start):
    with start(ticket=TICKET) as broker:
        broker.update(BREAK % "pump")
        (mark,) = list_marks(broker)
    assert [term.value.removeprefix("urn:triplewire:handled:") for term in mark.triple] == [
        "trigger:ticket",
        "update:7cb7c50537ea4bda94b1c605592e4609",
        "ed86c8f9955a17ef69267ef6d1ca56f8",
    ]


def test_deleted_result_does_not_come_back_at_a_start(start):
    flag = "INSERT { ?m a :Suspect } WHERE { ?m :state 'broken' }"
    with start(flag=flag) as broker:
        broker.update(BREAK % "pump")
        broker.update("DELETE DATA { :pump a :Suspect }")
    with start(flag=flag) as broker:
        assert broker.select("SELECT ?m { ?m a :Suspect }") == []


def test_only_what_became_due_during_a_stop_runs_at_the_start(start):
    due = "INSERT { [] :for ?m } WHERE { ?m :due ?t FILTER(?t <= NOW()) }"
    with start(due=due) as broker:
        broker.update(f"INSERT DATA {{ :a :due {time_literal(1)} . :b :due {time_literal(30)} }}")
        broker.advance(2)
        assert broker.select(TICKETS) == ["a"]
    for _ in range(2):
        with start(START + 60 * SECOND, due=due) as broker:
            assert broker.select(TICKETS) == ["a", "b"]


@pytest.mark.parametrize(("stopped_h", "tickets"), [(9, 1), (12, 1), (25, 2), (24 * 400, 2)])
@pytest.mark.parametrize("scheduler", [{"reader_isolation": "thread"}, READER_PROCESSES], ids=["thread", "process"])
def test_daily_run_is_due_again_if_its_hours_have_returned_during_a_stop(tmp_path, scheduler, stopped_h, tickets):
    daily = "INSERT { [] :for ?m } WHERE { ?m :from ?h FILTER(HOURS(NOW()) >= ?h && (HOURS(NOW()) < 18 || ?h = 0)) }"
    sections = {"triggers": triggers(daily=daily), "store": {"data": str(tmp_path)}, "scheduler": scheduler}
    for hours in (0, stopped_h, stopped_h):
        now = START + hours * 3600 * SECOND
        with mock.patch("time.time", return_value=now / SECOND), AutomatedBroker(now, **sections) as broker:
            broker.update("INSERT DATA { :day :from 8 . :always :from 0 }")
            assert broker.select(TICKETS) == ["always", *["day"] * (tickets if hours else 1)]


@pytest.mark.slow
@pytest.mark.parametrize(("stopped_h", "tickets"), [(9, 1), (12, 1), (25, 2)])
def test_run_at_opening_time_is_due_again_if_the_shop_has_closed_during_a_stop(tmp_path, stopped_h, tickets):
    daily = "INSERT { [] :for ?s } WHERE { ?s :from ?o ; :to ?c FILTER(?o <= NOW && NOW < ?c) }"
    daily = daily.replace("NOW", "xsd:time(ADJUST(NOW(), 'Europe/Rome'))")
    sections = {"triggers": triggers(daily=daily), "store": {"data": str(tmp_path)}}
    for hours in (0, stopped_h, stopped_h):
        now = START + hours * 3600 * SECOND
        with mock.patch("time.time", return_value=now / SECOND), AutomatedBroker(now, **sections) as broker:
            broker.update("INSERT DATA { :shop :from '08:30:00'^^xsd:time ; :to '18:30:00'^^xsd:time }")
            assert broker.select(TICKETS) == ["shop"] * (tickets if hours else 1)


def test_hold_of_the_clock_at_a_time_before_a_run_does_not_repeat_it(start):
    with start(due="INSERT { [] :for ?m } WHERE { ?m :due ?t FILTER(?t <= NOW()) }") as broker:
        due = f":due {time_literal(5)}"
        broker.update(f"INSERT DATA {{ :a {due} . :b {due} . :late :due {time_literal(30)} }}")
        broker.advance(6)
        broker.now += 60 * SECOND
        broker.subscriptions.clock_hold.begin(HeldTime(START, broker.now))
        broker.core.start_term()
        broker.update("INSERT DATA { }")
        broker.advance()
        broker.update(f"DELETE DATA {{ :b {due} }}")
        assert broker.select(TICKETS) == ["a", "b"]
        broker.subscriptions.clock_hold.end()
        broker.advance()
        assert broker.select(TICKETS) == ["a", "b", "late"]
        broker.update(f"INSERT DATA {{ :b {due} }}")
        assert broker.select(TICKETS) == ["a", "b", "b", "late"]


def test_graph_variable_does_not_match_the_marks(start):
    with start(ticket=TICKET) as broker:
        broker.update(BREAK % "pump")
        assert list_marks(broker)
        broker.update("INSERT { GRAPH :copy { ?s ?p ?o } } WHERE { GRAPH ?g { ?s ?p ?o } }")
        assert not broker.store.evaluate(Query("SELECT * { GRAPH ?g { ?s ?p ?o } }")).rows


def test_solution_that_time_removes_loses_its_mark(start):
    with start(recent="INSERT { [] :for ?m } WHERE { ?m :until ?t FILTER(?t > NOW()) }") as broker:
        broker.update(f"INSERT DATA {{ :a :until {time_literal(5)} }}")
        assert list_marks(broker)
        broker.advance(6)
        assert not list_marks(broker)


def test_solutions_from_before_the_trigger_run_once(start):
    with start() as broker:
        broker.update(BREAK % "pump")
    for _ in range(2):
        with start(ticket=TICKET) as broker:
            assert broker.select(TICKETS) == ["pump"]


@pytest.mark.parametrize(
    "sections",
    [
        {"ticket": {"update": TICKET, "max_depth": 7}},
        triggers(ticket=TICKET.replace(":for ?m", ":for ?m ; :priority 1")),
        triggers(ticket=TICKET.replace("BIND", "FILTER(?m != :fan) OPTIONAL { ?m :name ?name } BIND")),
        triggers(renamed=TICKET),
    ],
)
@pytest.mark.parametrize("is_removed_first", [False, True])
def test_edited_or_renamed_trigger_keeps_its_solutions(start, sections, is_removed_first):
    with start(ticket=TICKET) as broker:
        broker.update(BREAK % "pump")
        if is_removed_first:
            broker.reload(triggers={})
        broker.reload(triggers=sections)
        broker.update(BREAK % "valve")
        assert broker.select(TICKETS) == ["pump", "valve"]
        assert len(list_marks(broker)) == 2
    with start(**{name: section["update"] for name, section in sections.items()}) as broker:
        assert broker.select(TICKETS) == ["pump", "valve"]


EDITED_TICKET = TICKET.replace(":for ?m", ":for ?m ; :priority 1")


@pytest.mark.parametrize(
    "changes",
    [
        [{"renamed": TICKET}],
        [{"renamed": TICKET}, {"renamed": EDITED_TICKET}, {"third": EDITED_TICKET}],
        [{"ticket": EDITED_TICKET}, {"renamed": EDITED_TICKET}],
    ],
)
def test_outdated_marks_are_rewritten_between_updates_and_stay_valid_meanwhile(start, monkeypatch, changes):
    monkeypatch.setattr("triplewire.broker.automation.marks._MAX_REWRITTEN_MARKS_PER_WRITE", 2)
    machines = [f"m{number:02}" for number in range(30)]
    with start(ticket=TICKET) as broker:
        broker.update(" ; ".join(BREAK % machine for machine in machines))
        first_marks = list_marks(broker)
        for updates in changes:
            broker.reload(triggers=triggers(**updates))
            assert not broker.core.holds_updates
        for update in (REPAIR, BREAK):
            broker.update(" ; ".join(update % machine for machine in machines[10:13]))
        assert len(list_marks(broker) & first_marks) > 15
    with start(**updates) as broker:
        broker.advance()
        assert broker.select(TICKETS) == sorted(machines + machines[10:13])
        assert len(list_marks(broker)) == 30
        assert len({(mark.subject, mark.predicate) for mark in list_marks(broker)}) == 1


OVERLOAD = """INSERT { [] :for ?site } WHERE {
    { SELECT ?site (%s AS ?total) { ?meter :at ?site ; :kw ?kw } GROUP BY ?site } BIND(?total / 3 AS ?share) }"""


def add_meters(broker, value_format="%.3fe0"):
    """Give ten sites a running sum of more values than the store adds."""
    rng = Random(1)
    for site in range(10):
        meters = [f"[] :at :s{site} ; :kw {value_format % rng.uniform(1, 9)} ." for _ in range(41)]
        for triples in (meters[1:], meters[:1]):
            broker.update(f"INSERT DATA {{ {' '.join(triples)} }}")
    broker.update("DELETE WHERE { ?ticket :for ?site }")


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("value_format", ["%.3fe0", "'%.3f'^^xsd:float"])
@pytest.mark.parametrize("aggregate", ["SUM(?kw)", "AVG(?kw)"])
def test_rounding_error_of_a_sum_causes_no_run_at_a_start_but_a_change_does(start, aggregate, value_format):
    with start(overload=OVERLOAD % aggregate) as broker:
        add_meters(broker, value_format)
        broker.core.end_term()  # as if the broker were killed before the run
        broker.update(f"INSERT DATA {{ [] :at :s3 ; :kw {value_format % 0.01} }}")
    for _ in range(2):
        with start(overload=OVERLOAD % aggregate) as broker:
            broker.advance()
            assert broker.select(TICKETS) == ["s3"]
            assert len(list_marks(broker)) == 10


@pytest.mark.slow
def test_rounding_error_of_a_sum_causes_no_run_when_its_query_becomes_slow():
    with AutomatedBroker(triggers=triggers(overload=OVERLOAD % "SUM(?kw)"), scheduler=READER_PROCESSES) as broker:
        broker.finish_background_tasks()
        add_meters(broker)
        broker.move_subscriptions_to_background()
        broker.update("INSERT DATA { [] :at :s3 ; :kw 1e-6 }")
        assert broker.select(TICKETS) == ["s3"]


def test_small_changes_of_a_sum_cause_a_run_once_they_add_up(start):
    with start(overload=OVERLOAD % "SUM(?kw)") as broker:
        broker.update("INSERT DATA { [] :at :s1 ; :kw '1200000'^^xsd:float . [] :at :s2 ; :kw '1500000'^^xsd:float }")
        broker.update("DELETE WHERE { ?ticket :for ?site }")
        for update_count, expected_tickets in ((1, []), (4, ["s1", "s2"])):
            for _ in range(update_count):
                broker.update("INSERT { [] :at ?site ; :kw '0.5'^^xsd:float } WHERE { VALUES ?site { :s1 :s2 } }")
            assert broker.select(TICKETS) == expected_tickets


def test_mark_of_a_sum_without_a_rounded_digest_is_recognized(start):
    with start(overload=OVERLOAD % "SUM(?kw)") as broker:
        add_meters(broker)
        broker.core.end_term()
        broker.update(f"""WITH {HANDLED_GRAPH} DELETE {{ ?s ?p ?o }} INSERT {{ ?s ?p ?old }}
            WHERE {{ ?s ?p ?o BIND(IRI(STRBEFORE(STR(?o), "--")) AS ?old) }}""")
    with start(overload=OVERLOAD % "SUM(?kw)") as broker:
        assert broker.select(TICKETS) == []


def test_mark_of_a_sum_keeps_its_stored_form(start):
    with start(overload=OVERLOAD % "SUM(?kw)") as broker:
        broker.update("INSERT DATA { :a :at :s ; :kw 1e0 }")
        (mark,) = list_marks(broker)
    assert mark.object.value.rpartition(":")[2] == "5d58d0c63b6845c91c1461420f0bac2c--b29ab62447252bd0583513b0007378b1"


def test_copy_of_a_trigger_has_its_own_solutions(start):
    with start(ticket=TICKET) as broker:
        broker.update(BREAK % "pump")
        broker.reload(triggers=triggers(ticket=TICKET, copy=TICKET))
    with start(ticket=TICKET, copy=TICKET) as broker:
        assert broker.select(TICKETS) == ["pump", "pump"]


@pytest.mark.parametrize("update", ["DROP NAMED", f"DELETE WHERE {{ GRAPH {HANDLED_GRAPH} {{ ?s ?p ?o }} }}"])
def test_deleted_marks_are_written_again(start, update):
    with start(ticket=TICKET) as broker:
        broker.update(BREAK % "pump")
        broker.update(update)
    with start(ticket=TICKET) as broker:
        assert broker.select(TICKETS) == ["pump"]


def test_restored_mark_without_its_solution_hides_no_later_one(start):
    with start(ticket=TICKET) as broker:
        broker.update(BREAK % "pump")
        (mark,) = list_marks(broker)
        broker.update(REPAIR % "pump")
        broker.update(f"INSERT DATA {{ GRAPH {HANDLED_GRAPH} {{ {mark.triple} ; {mark.predicate} 1 }} }}")
        assert not list_marks(broker)
        broker.update(BREAK % "pump")
        assert broker.select(TICKETS) == ["pump", "pump"]


@pytest.mark.parametrize("scheduler", [{"reader_isolation": "thread"}, READER_PROCESSES], ids=["core", "background"])
def test_dump_brings_its_handled_solutions_along(start, scheduler):
    with start(ticket=TICKET) as broker:
        broker.update(BREAK % "pump")
        dump = "".join(f"{quad} .\n" for quad in broker.quads)
    with AutomatedBroker(triggers=triggers(ticket=TICKET), scheduler=scheduler) as broker:
        if broker.background:
            broker.move_subscriptions_to_background()
        broker.execute(GraphStoreWrite(GraphStoreOperation.REPLACE, None, dump, is_whole_dataset=True))
        broker.finish_background_tasks()
        assert broker.select(TICKETS) == ["pump"]
        assert len(list_marks(broker)) == 1


def test_failure_to_delete_a_mark_is_reported_and_retried(start):
    with start(ticket=TICKET) as broker:
        broker.update(BREAK % "pump")
        with ending_journal_after(broker, 1):
            broker.update(REPAIR % "pump")
        assert "ticket" in broker.core.status().problems["triggers"]
        broker.advance(1)
        assert not list_marks(broker)
        assert not broker.core.status().problems["triggers"]


def test_run_writes_only_its_own_mark_however_many_solutions_are_old(start, monkeypatch):
    monkeypatch.setattr("triplewire.broker.automation.marks.MAX_MARKS_PER_WRITE", 70)
    with start(ticket=TICKET) as broker:
        broker.update(" ; ".join(BREAK % f"m{number}" for number in range(200)))
        deltas = []
        broker.store.dataset.add_change_listener(deltas.append)
        broker.update(BREAK % "pump")
        broker.update(REPAIR % "pump")
        assert [(len(delta.inserted), len(delta.deleted)) for delta in deltas] == [(1, 0), (2, 0), (0, 1), (0, 1)]
        broker.update("DELETE WHERE { ?m :state ?state }")
        assert [len(delta.deleted) for delta in deltas[4:]] == [200, 70, 70, 60]


@pytest.mark.parametrize(
    "update",
    [
        "DELETE { ?m :state ?state } INSERT { ?ticket :for ?m } WHERE { ?m :state ?state BIND(UUID() AS ?ticket) }",
        "INSERT { [] :for ?m } WHERE { ?m :state 'broken' FILTER NOT EXISTS { [] :for ?m } }",
        "INSERT { [] a :T ; :for ?m ; :n 01 } WHERE { ?m :state [] FILTER NOT EXISTS { ?t a :T ; :n 1 ; :for ?m } }",
        "INSERT { [] :for ?m GRAPH :g { ?m a :T } } WHERE { ?m :state ?s FILTER NOT EXISTS { GRAPH ?g { ?m a :T } } }",
    ],
)
@pytest.mark.parametrize("inference", [{}, INFERENCE])
def test_trigger_that_removes_its_solution_writes_no_mark(update, inference):
    with AutomatedBroker(triggers=triggers(ticket=update), inference=inference) as broker:
        broker.update("INSERT DATA { :pump :state 'broken' . :fan :state 'broken' }")
        assert broker.select(TICKETS) == ["fan", "pump"]
        assert not broker.store.dataset.store.contains_named_graph(HANDLED_GRAPH)


@pytest.mark.parametrize(
    ("update", "sections"),
    [
        ("DELETE { ?m :n ?n } INSERT { ?m :n 01 . [] :for ?m } WHERE { ?m :n ?n }", {}),
        ("DELETE { ?m a :Machine } INSERT { [] :for ?m } WHERE { ?m a :Machine }", {"inference": INFERENCE}),
        ("DELETE { ?m :n 1 } INSERT { [] :for ?m } WHERE { GRAPH :g { ?m :n 1 } }", {}),
        ("DELETE { ?m :n 1 } INSERT { [] :for ?m } USING :g WHERE { ?m :n 1 }", {}),
        ("DELETE { ?m :n 1 } INSERT { [] :for ?m } WHERE { { ?m :n 1 } UNION { ?m a :Pump } }", {}),
        (
            "DELETE { ?m :n 1 } INSERT { [] :for ?m } WHERE { ?m :n 1 }",
            {"sparql": {"prefixes": PREFIXES, "union_default_graph": True}},
        ),
        ("INSERT { [] :for ?m } WHERE { ?m :n 1 FILTER NOT EXISTS { GRAPH ?g { ?t :for ?m } } }", {}),
        ("INSERT { [] :for ?m } WHERE { ?m :n 1 FILTER NOT EXISTS { GRAPH :no {} ?t :for ?m } }", {}),
        ("INSERT { [] :for ?m } WHERE { ?m :n 1 FILTER NOT EXISTS { ?t :for ?m FILTER(isIRI(?t)) } }", {}),
        ("INSERT { [] :for ?m . [] a :T } WHERE { ?m :n 1 FILTER NOT EXISTS { [] :for ?m ; a :T } }", {}),
        ("INSERT { [] :for ?m } USING :g WHERE { ?m :n 1 FILTER NOT EXISTS { ?t :for ?m } }", {}),
    ],
)
def test_run_that_only_seems_to_remove_its_solution_has_its_mark_in_the_same_record(update, sections, tmp_path):
    settings = {"triggers": triggers(ticket=update), "store": {"data": str(tmp_path)}, **sections}
    with AutomatedBroker(**settings) as broker, ending_journal_after(broker, 2):
        broker.update("INSERT DATA { :Pump rdfs:subClassOf :Machine . :pump a :Pump ; :n 1 GRAPH :g { :pump :n 1 } }")
    with AutomatedBroker(**settings) as broker:
        assert broker.select(TICKETS) == ["pump"]


@pytest.mark.parametrize("record_count", [1, 2, 3])
def test_replaced_time_is_not_replaced_again_after_a_kill(start, record_count):
    changed = """DELETE { ?room :changed ?old } INSERT { ?room :changed ?now . [] :for ?s }
        WHERE { ?room :has ?s . ?s :value ?v OPTIONAL { ?room :changed ?old } BIND(NOW() AS ?now) }"""
    with start(changed=changed) as broker:
        broker.update("INSERT DATA { :room :has :a, :b . :a :value 1 }")
        broker.advance(10)
        with ending_journal_after(broker, record_count):
            broker.update("INSERT DATA { :b :value 1 }")
    for seconds in (20, 30):
        with start(START + seconds * SECOND, changed=changed) as broker:
            assert broker.select(TICKETS) == ["a", "b"]
            assert len(list_marks(broker)) == 2


def test_trigger_on_all_graphs_does_not_run_for_marks():
    with AutomatedBroker(triggers=triggers(log="INSERT { [] :for ?s } WHERE { GRAPH ?g { ?s ?p ?o } }")) as broker:
        broker.update("INSERT DATA { GRAPH :g { :a :p 1 } }")
        assert broker.select(TICKETS) == ["a"]
        assert not broker.core.status().problems["triggers"]


def test_triggers_that_count_all_quads_come_to_rest():
    count = "INSERT { :%s :saw ?n } WHERE { SELECT (COUNT(*) AS ?n) { GRAPH ?g { ?s ?p ?o } } }"
    with AutomatedBroker(triggers=triggers(first=count % "first", second=count % "second")) as broker:
        broker.update("INSERT DATA { GRAPH :g { :a :p 1 } }")
        broker.advance(1)
        assert not broker.core.status().report["triggers"]["waiting"]


@pytest.mark.parametrize("seed", slow_after(1, range(examples(30))))
@pytest.mark.hypothesis
def test_each_breakdown_leaves_one_ticket_wherever_the_journal_ends(seed, start):
    """A second trigger breaks each machine of a new order, so a solution can also come back through a trigger."""
    rng, broken, expected = Random(seed), set(), Counter()
    order = "DELETE { ?m a :Order } INSERT { ?m :state 'broken' } WHERE { ?m a :Order }"
    for _ in range(8):
        updates = [(rng.choice(["ticket", "renamed"]), TICKET), ("order", order)]
        rng.shuffle(updates)
        with start(**dict(updates)) as broker:
            for remaining in reversed(range(rng.randint(1, 4))):
                assert Counter(broker.select(TICKETS)) == expected
                assert len(list_marks(broker)) == len(broken)
                repaired, failed, ordered = (set(rng.sample("abc", rng.randint(0, 2))) for _ in range(3))
                operations = [REPAIR % name for name in repaired] + [BREAK % name for name in failed]
                operations += [f"INSERT DATA {{ :{name} a :Order }}" for name in ordered]
                expected.update(failed - broken)
                broken = (broken - repaired) | failed
                expected.update(ordered - broken)
                broken |= ordered
                with ending_journal_after(broker, 100 if remaining else rng.randint(1, 4)):
                    broker.update(" ; ".join([*operations, "INSERT DATA { [] a :Step }"]))
