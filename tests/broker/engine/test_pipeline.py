"""Updates that share a job of the core behave as if each had been submitted alone."""

from __future__ import annotations

import asyncio

import pytest
from support.automation import AutomatedBroker, triggers
from support.cores import insert, subscribe
from support.scheduling import SchedulerHarness, let_tasks_start

from triplewire.broker.config import IdempotencyConfig
from triplewire.broker.engine import pipeline as pipeline_module
from triplewire.broker.engine.pipeline import UpdatePipeline, execute_pipeline
from triplewire.broker.errors import NotTheJournalWriter, SparqlSyntaxError
from triplewire.broker.model import Elements, IdempotencyReceipt, Query, Update
from triplewire.broker.store.receipt_table import IdempotencyReceiptTable
from triplewire.broker.update.combined import build_element_update


@pytest.fixture
async def engine(monkeypatch):
    monkeypatch.setattr(pipeline_module, "MAX_PIPELINE_S", 60)
    running = SchedulerHarness()
    yield running
    await running.scheduler.close()


async def test_each_update_has_its_own_notification(engine):
    inbox, _ = await engine.subscribed()
    pipeline = UpdatePipeline([insert(number) for number in range(5)])
    await engine.scheduler.submit_pipeline(pipeline)
    assert [message.sequence for message in inbox.messages] == list(range(6))
    assert len(pipeline.results) == engine.scheduler.statistics.update_count == 5


@pytest.mark.parametrize(
    "culprit",
    [
        Update("nonsense"),
        build_element_update(Elements([Update("INSERT { ?s <urn:p> 1 } WHERE { ?s <urn:none> 1 }")], must_match=True)),
    ],
)
async def test_pipeline_ends_at_an_update_that_is_not_written(engine, culprit):
    pipeline = UpdatePipeline([insert(1), culprit, insert(2)])
    await engine.scheduler.submit_pipeline(pipeline)
    assert len(pipeline.results) == len(await engine.whole("SELECT * { ?s ?p ?o }")) == 1
    assert isinstance(pipeline.failure, SparqlSyntaxError) or pipeline.failure.element_outcomes == ["unmatched"]


def test_triggers_see_each_update_of_a_pipeline(monkeypatch):
    monkeypatch.setattr(pipeline_module, "MAX_PIPELINE_S", 60)
    note = "INSERT { :log :saw ?v } WHERE { :a :value ?v FILTER NOT EXISTS { :log :saw ?v } }"
    updates = [Update(f"DELETE WHERE {{ :a :value ?v }} ; INSERT DATA {{ :a :value {value} }}") for value in range(3)]
    with AutomatedBroker(triggers=triggers(note=note)) as broker:
        subscribe(broker.core, Query("SELECT * { :log :saw ?v }"))
        outcome = execute_pipeline(UpdatePipeline(updates), broker.core.execute_request, lambda: False)
    assert [message.sequence for _, message in outcome.subscriber_messages] == [1, 2, 3]


async def test_rollback_of_the_longest_pipeline_keeps_the_receipt_before_it(engine):
    pipeline = UpdatePipeline([insert(number) for number in range(200)])
    await engine.scheduler.submit_pipeline(pipeline)
    table = IdempotencyReceiptTable(IdempotencyConfig())
    receipts = [IdempotencyReceipt("", f"input:{number}") for number in range(len(pipeline.results) + 1)]
    for receipt in receipts:
        table.add(receipt)
    for receipt in receipts[1:]:
        table.remove(receipt)
    assert table.find("", "input:0", "") == receipts[0]


async def test_pipeline_gives_the_core_back_when_its_time_is_over(engine, monkeypatch):
    monkeypatch.setattr(pipeline_module, "MAX_PIPELINE_S", 0)
    pipeline = UpdatePipeline([insert(1), insert(2)])
    await engine.scheduler.submit_pipeline(pipeline)
    assert (len(pipeline.results), pipeline.failure) == (1, None)


async def test_pipeline_waits_while_writes_are_held(engine):
    pipeline = UpdatePipeline([insert(1), insert(2)])
    with engine.scheduler.hold_writes(60):
        submission = asyncio.create_task(engine.scheduler.submit_pipeline(pipeline))
        await let_tasks_start()
        await engine.scheduler.call_on_core()
        assert not pipeline.results
    await submission
    assert len(pipeline.results) == 2


async def test_pipeline_is_refused_while_writes_are(engine):
    engine.scheduler.write_admission.refuse()
    with pytest.raises(NotTheJournalWriter):
        await engine.scheduler.submit_pipeline(UpdatePipeline([insert(1), insert(2)]))
    assert not engine.order
