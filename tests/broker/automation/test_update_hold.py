"""Updates wait while triggers start, have runs left or evaluate a slow query, and all other requests go on."""

from __future__ import annotations

import asyncio
import contextlib
import threading

import pytest
from support.automation import READER_PROCESSES, AutomatedBroker, triggers
from support.clocked import SECOND, time_literal
from support.scheduling import Inbox
from support.stores import EX
from support.waiting import until

from triplewire.broker.automation import constraints, runner, update_hold
from triplewire.broker.config import LimitsConfig, SchedulerConfig
from triplewire.broker.engine.background.tasks import FullEvaluationTask
from triplewire.broker.engine.pipeline import UpdatePipeline
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.errors import BackgroundPreferred, ShuttingDown, WaitTimedOut
from triplewire.broker.model import ClockTick, Query, SubscribeRequest, Update
from triplewire.broker.values.namespaces import SHACL

TICKET = "INSERT { [] :for ?m } WHERE { ?m :state 'broken' }"
TICKETS = "SELECT ?m { ?ticket :for ?m }"
MACHINE_COUNT = 250  # more than two batches
BREAK_ALL = " ; ".join(f"INSERT DATA {{ :m{number} :state 'broken' }}" for number in range(MACHINE_COUNT))
REPAIR_ALL = "DELETE WHERE { ?m :state 'broken' }"
STEP = """DELETE { ?s :due ?t } INSERT { ?s :due ?next }
    WHERE { ?s :due ?t FILTER(?t < NOW()) BIND(?t + "PT1S"^^xsd:dayTimeDuration AS ?next) }"""
OLD_JOB = f":job :due {time_literal(-1e6)}"
ENDLESS_RUNS = {
    "old date": ({"step": STEP}, OLD_JOB),
    "two triggers": (
        {
            "step": STEP.replace(":due ?next", ":passed ?next"),
            "renew": "DELETE { ?s :passed ?t } INSERT { ?s :due ?t } WHERE { ?s :passed ?t }",
        },
        OLD_JOB,
    ),
    "timers": (
        {"step": STEP.replace('?t + "PT1S"', 'NOW() + "PT0.1S"')},
        " ".join(f":job{number} :due {time_literal(-1)} ." for number in range(600)),
    ),
}


@pytest.fixture(autouse=True)
def _one_batch_for_each_request(monkeypatch, _unlimited_time_for_triggers):
    monkeypatch.setattr(runner, "_MAX_TRIGGER_CPU_S", -1)


@contextlib.asynccontextmanager
async def scheduling(broker, **settings):
    """Yield a scheduler whose triggers catch up only in the ticks that the test submits."""
    scheduler = Scheduler(broker.core, broker.store, SchedulerConfig(**settings), LimitsConfig())
    scheduler.stop_clock()
    try:
        yield scheduler
    finally:
        await scheduler.close()


async def tick_until_done(scheduler, future):
    while not future.done():
        await scheduler.submit(ClockTick())
    await future


async def test_updates_wait_in_order_for_a_backlog_while_subscribes_go_on():
    with AutomatedBroker(triggers=triggers(ticket=TICKET)) as broker:
        async with scheduling(broker) as scheduler:
            await scheduler.submit(Update(BREAK_ALL))
            updates = [scheduler.enqueue_update(Update(text)) for text in (REPAIR_ALL, BREAK_ALL, REPAIR_ALL)]
            await scheduler.submit(SubscribeRequest(Query(TICKETS), scheduler.add_subscriber(Inbox())))
            assert not any(update.done() for update in updates)
            await tick_until_done(scheduler, asyncio.gather(*updates))
        assert len(broker.select(TICKETS)) == 2 * MACHINE_COUNT


async def test_pipeline_ends_at_a_backlog():
    with AutomatedBroker(triggers=triggers(ticket=TICKET)) as broker:
        async with scheduling(broker) as scheduler:
            pipeline = UpdatePipeline([Update(BREAK_ALL), Update(REPAIR_ALL)])
            with pytest.MonkeyPatch.context() as patch:
                patch.setattr("triplewire.broker.engine.pipeline.MAX_PIPELINE_S", 1000)
                await scheduler.submit_pipeline(pipeline)
            assert len(pipeline.results) == 1


async def test_triggers_catch_up_between_the_updates_of_a_bundle(monkeypatch):
    monkeypatch.setattr("triplewire.broker.engine.bundles.MAX_BUNDLE_S", 1000)
    with AutomatedBroker(triggers=triggers(ticket=TICKET)) as broker:
        async with scheduling(broker) as scheduler:
            updates = [Update(text) for text in (BREAK_ALL, REPAIR_ALL) * 2]
            bundle = asyncio.ensure_future(scheduler.submit_bundle(updates))
            await tick_until_done(scheduler, bundle)
            assert len(bundle.result().results) == 4
        assert len(broker.select(TICKETS)) == 2 * MACHINE_COUNT


async def test_held_update_times_out_and_leaves_the_queue():
    with AutomatedBroker(triggers=triggers(ticket=TICKET)) as broker:
        broker.update(BREAK_ALL)
        async with scheduling(broker, timeout_s=0.05) as scheduler:
            with pytest.raises(WaitTimedOut):
                await scheduler.submit(Update(REPAIR_ALL))
            await until(lambda: not scheduler.pending_request_count)
        broker.advance()
        assert len(broker.select(TICKETS)) == MACHINE_COUNT


async def test_held_update_is_refused_at_a_stop():
    with AutomatedBroker(triggers=triggers(ticket=TICKET)) as broker:
        broker.update(BREAK_ALL)
        async with scheduling(broker) as scheduler:
            update = scheduler.enqueue_update(Update(REPAIR_ALL))
        with pytest.raises(ShuttingDown):
            await update


async def test_held_update_does_not_run_while_outputs_are_replaced():
    with AutomatedBroker(triggers=triggers(ticket=TICKET)) as broker:
        broker.update(BREAK_ALL)
        async with scheduling(broker) as scheduler:
            update = scheduler.enqueue_update(Update(REPAIR_ALL))
            with scheduler.hold_writes(60):
                await scheduler.call_on_core(lambda: [broker.advance(), broker.core.execute_request(ClockTick())][1])
                for _ in range(2):
                    await scheduler.call_on_core()
                assert not update.done()
            await update


def test_lasting_backlog_is_named_in_the_status_and_the_log(caplog):
    with AutomatedBroker(triggers=triggers(ticket=TICKET)) as broker:
        broker.update(BREAK_ALL)
        assert not broker.core.status().problems["triggers"]
        broker.now += 2 * SECOND
        for _ in range(2):
            assert "ticket" in broker.core.status().problems["triggers"]
        assert sum("triggers.ticket" in message for message in caplog.messages) == 1
        broker.advance()
        assert not broker.core.status().problems["triggers"]


def test_retention_waits_for_the_runs_on_expired_events():
    policy = {"time_property": ":at", "max_age": "PT10S"}
    log = "INSERT { [] :for ?event } WHERE { ?event :at ?time }"
    with AutomatedBroker(triggers=triggers(log=log), retention={"old": policy}) as broker:
        broker.advance()
        events = " ".join(f":e{number} :at {time_literal(-60)} ." for number in range(MACHINE_COUNT))
        broker.update(f"INSERT DATA {{ {events} }}")
        broker.advance(2)
        assert len(broker.select(TICKETS)) == MACHINE_COUNT
        assert not broker.select("SELECT ?event { ?event :at ?time }")


def tick_for_a_second(broker):
    for _ in range(5):
        broker.now += SECOND // 5
        broker.execute(ClockTick())


def tick_until_updates_pass(broker):
    for _ in range(100):
        if not broker.core.holds_updates:
            return
        broker.now += SECOND // 5
        broker.execute(ClockTick())
    pytest.fail("updates still wait")


@pytest.mark.parametrize("cause", ENDLESS_RUNS)
def test_endless_runs_hold_updates_briefly_and_miss_no_peak(cause):
    updates, data = ENDLESS_RUNS[cause]
    with AutomatedBroker(triggers=triggers(**updates, ticket=TICKET)) as broker:
        broker.update(f"INSERT DATA {{ {data} }} ; {BREAK_ALL}")  # The endless runs are newer than the tickets.
        assert broker.core.holds_updates
        tick_until_updates_pass(broker)
        assert len(broker.select(TICKETS)) == MACHINE_COUNT
        for _ in range(3):
            tick_for_a_second(broker)
        assert "behind" in broker.core.status().problems["triggers"]
        for _ in range(3):
            broker.execute(ClockTick())
            assert not broker.core.holds_updates
        broker.update(REPAIR_ALL)
        broker.update(BREAK_ALL)
        assert broker.core.holds_updates
        tick_until_updates_pass(broker)
        assert len(broker.select(TICKETS)) == 2 * MACHINE_COUNT
        broker.update("DELETE WHERE { ?job :due ?time } ; DELETE WHERE { ?job :passed ?time }")
        tick_until_updates_pass(broker)
        assert not broker.core.status().problems["triggers"]


def test_lagging_trigger_is_reported_also_in_the_middle_of_a_run(monkeypatch):
    with AutomatedBroker(triggers=triggers(step=STEP)) as broker:
        broker.update(f"INSERT DATA {{ {OLD_JOB} }}")
        tick_until_updates_pass(broker)
        write_quads, problems = broker.store.write_quads, []

        def write_after_status(*arguments, **options):
            problems.append(broker.core.status().problems["triggers"])
            return write_quads(*arguments, **options)

        monkeypatch.setattr(broker.store, "write_quads", write_after_status)
        broker.execute(ClockTick())
        assert problems
        assert all("step" in problem for problem in problems)


def test_lagging_trigger_runs_for_all_solutions_of_an_update_before_the_next():
    step = STEP.replace("INSERT {", "INSERT { ?s :seen true .")
    jobs = " ".join(f":j{number} :due {time_literal(-1e6)} ." for number in range(MACHINE_COUNT))
    with AutomatedBroker(triggers=triggers(step=step)) as broker:
        broker.update(f"INSERT DATA {{ :old :due {time_literal(-1e6)} }}")
        tick_until_updates_pass(broker)
        broker.update(f"INSERT DATA {{ {jobs} }}")
        tick_until_updates_pass(broker)
        assert len(broker.select("SELECT ?s { ?s :seen true }")) == MACHINE_COUNT + 1


def test_updates_wait_for_solutions_that_an_update_has_caused_through_another_trigger_however_long():
    spread = "INSERT { ?m :state 'broken' } WHERE { ?line :state 'down' ; :has ?m }"
    machines = ", ".join(f":m{number}" for number in range(4 * MACHINE_COUNT))
    with AutomatedBroker(triggers=triggers(spread=spread, ticket=TICKET)) as broker:
        broker.update(f"INSERT DATA {{ :line :state 'down' ; :has {machines} }}")
        tick_until_updates_pass(broker)
        assert len(broker.select(TICKETS)) == 4 * MACHINE_COUNT


@pytest.mark.slow
def test_updates_wait_for_solutions_that_a_counter_replaces_and_for_their_effects():
    number = """DELETE { :counter :value ?old } INSERT { :counter :value ?new . ?m :number ?new }
        WHERE { ?m :state 'broken' . :counter :value ?old FILTER NOT EXISTS { ?m :number ?n }
            BIND(?old + 1 AS ?new) }"""
    ticket = "INSERT { [] :for ?m } WHERE { ?m :state 'broken' ; :number ?n }"
    machines = " ".join(f":m{number} :state 'broken' ." for number in range(500))
    with AutomatedBroker(triggers=triggers(number=number, ticket=ticket)) as broker:
        broker.update(f"INSERT DATA {{ :counter :value 0 . {machines} }}")
        tick_until_updates_pass(broker)
        broker.update(REPAIR_ALL)
        assert broker.select("SELECT ?value { :counter :value ?value }") == ["500"]
        assert len(broker.select(TICKETS)) == 500


def test_endless_runs_that_change_a_counter_hold_updates_briefly():
    step = """DELETE { ?s :due ?t . :counter :value ?old } INSERT { ?s :due ?next . :counter :value ?new }
        WHERE { ?s :due ?t . :counter :value ?old FILTER(?t < NOW())
            BIND(?t + "PT1S"^^xsd:dayTimeDuration AS ?next) BIND(?old + 1 AS ?new) }"""
    jobs = " ".join(f":j{number} :due {time_literal(-1e6)} ." for number in range(120))
    with AutomatedBroker(triggers=triggers(step=step)) as broker:
        broker.update(f"INSERT DATA {{ :counter :value 0 . {jobs} }}")
        tick_until_updates_pass(broker)


def test_updates_wait_for_the_runs_on_validation_results_that_take_several_turns(tmp_path, monkeypatch):
    shapes = tmp_path / "shapes.ttl"
    shapes.write_text(f"""@prefix sh: <{SHACL}> .
        [] sh:targetSubjectsOf <{EX}state> ; sh:sparql [ sh:select "SELECT $this {{ $this ?p 'broken' }}" ] .""")
    ticket = f"INSERT {{ [] :for ?m }} WHERE {{ GRAPH ?report {{ ?result <{SHACL}focusNode> ?m }} }}"
    monkeypatch.setattr("triplewire.broker.validation.query_results._NODES_PER_WRITE", 4)
    with AutomatedBroker(triggers=triggers(ticket=ticket), validation={"shapes": [str(shapes)]}) as broker:
        broker.advance()
        monkeypatch.setattr(constraints, "_MAX_TURN_S", -1)
        broker.update(" ; ".join(f"INSERT DATA {{ :m{number} :state 'broken' }}" for number in range(40)))
        tick_until_updates_pass(broker)
        assert len(broker.select(TICKETS)) == 40


def test_updates_wait_briefly_for_due_solutions_also_beside_a_lagging_trigger():
    late = "INSERT { [] :for ?m } WHERE { ?m :deadline ?t FILTER(?t < NOW()) }"
    deadlines = " ".join(f":m{number} :deadline {time_literal(60)} ." for number in range(MACHINE_COUNT))
    with AutomatedBroker(triggers=triggers(late=late, step=STEP)) as broker:
        broker.update(f"INSERT DATA {{ {deadlines} :old :due {time_literal(-1e6)} }}")
        tick_until_updates_pass(broker)
        broker.now += 60 * SECOND
        broker.execute(ClockTick())
        assert broker.core.holds_updates
        while broker.core.holds_updates:
            broker.execute(ClockTick())
        assert len(broker.select(TICKETS)) == MACHINE_COUNT


def test_updates_wait_for_all_alarms_whose_delays_have_ended():
    rule = {"query": "SELECT * { ?sensor :value ?value }", "key": "sensor", "when": "?value > 5", "for": "PT10S"}
    readings = " ".join(f":s{number} :value 9 ." for number in range(3 * MACHINE_COUNT))
    with AutomatedBroker(alarms={"high": rule}) as broker:
        broker.update(f"INSERT DATA {{ {readings} }}")
        while broker.core.holds_updates:
            broker.execute(ClockTick())
        broker.now += 11 * SECOND
        broker.execute(ClockTick())
        tick_until_updates_pass(broker)
        assert len(broker.select("SELECT ?key { ?key <urn:triplewire:openAlarm> ?alarm }")) == 3 * MACHINE_COUNT


def test_queries_can_start_while_the_core_follows_a_slow_trigger(monkeypatch):
    join = "INSERT { ?a :near ?b } WHERE { :gate :opens ?g . ?g :has ?a, ?b FILTER(STR(?a) = CONCAT(STR(?b), 'x')) }"
    with AutomatedBroker(scheduler=READER_PROCESSES, triggers=triggers(join=join)) as broker:
        broker.update(f"INSERT DATA {{ :g :has {', '.join(f':s{number}' for number in range(100))} }}")
        lock, awaited_queries = broker.store.store_lock, broker.core._core.awaited_queries
        pause, waits = lock.pause, []
        monkeypatch.setattr("triplewire.broker.runtime.write_budget._FREE_TURN", 0)
        monkeypatch.setattr(lock, "pause", lambda: waits.append(awaited_queries.is_waiting) or pause())
        broker.update("INSERT DATA { :gate :opens :g }")
        assert True in waits
        assert not awaited_queries.is_waiting


def test_failed_runs_hold_no_updates():
    with AutomatedBroker(triggers=triggers(ticket=TICKET)) as broker:
        broker.update(BREAK_ALL)
        with broker.failing_writes():
            broker.advance()
            assert not broker.core.holds_updates


@pytest.mark.slow
def test_no_update_and_no_run_passes_while_a_trigger_starts(monkeypatch):
    repair = "DELETE { ?m :state 'broken' } WHERE { ?m :state 'broken' ; :spare ?part }"
    with AutomatedBroker(scheduler=READER_PROCESSES) as broker:
        broker.update("INSERT DATA { :pump :state 'broken' ; :spare 1 }")
        evaluate = broker.store.evaluate

        def evaluate_unless_slow(query, *arguments):
            if "MINUS" in query.sparql:
                raise BackgroundPreferred("slow")
            return evaluate(query, *arguments)

        monkeypatch.setattr(broker.store, "evaluate", evaluate_unless_slow)
        slow_ticket = TICKET.replace("'broken'", "'broken' MINUS { ?x :unused ?y }")  # full evaluation
        broker.reload(triggers=triggers(repair=repair, ticket=slow_ticket))
        broker.advance(2)
        assert broker.core.holds_updates
        assert "ticket" in broker.core.status().problems["triggers"]
        assert broker.select("SELECT ?m { ?m :state 'broken' }") == ["pump"]
        broker.finish_background_tasks()
        broker.advance()
        assert not broker.core.holds_updates
        assert broker.select(TICKETS) == ["pump"]


@pytest.mark.slow
async def test_slow_rule_is_named_while_the_core_waits_for_it_without_the_store_lock(monkeypatch):
    rule = {"query": "SELECT * { ?sensor :value ?value }", "key": "sensor", "when": "?value > 5"}
    is_evaluating, may_finish, run = threading.Event(), threading.Event(), FullEvaluationTask.run

    def run_slowly(task):
        is_evaluating.set()
        may_finish.wait(60)
        run(task)

    with AutomatedBroker(alarms={"high": rule}, scheduler=READER_PROCESSES) as broker:
        broker.move_subscriptions_to_background()
        monkeypatch.setattr(FullEvaluationTask, "run", run_slowly)
        monkeypatch.setattr(update_hold, "_MAX_UNREPORTED_WAIT_S", 0)
        update = asyncio.create_task(asyncio.to_thread(broker.update, "INSERT DATA { :a :value 9 }"))
        try:
            await until(is_evaluating.is_set)
            assert "high" in broker.core.status().problems["alarms"]
            assert broker.store.store_lock.acquire(timeout=30)  # which a query needs for a new reader process
            broker.store.store_lock.release()
        finally:
            may_finish.set()
            await update
        assert broker.select("SELECT ?key { ?key <urn:triplewire:openAlarm> ?alarm }") == ["a"]
