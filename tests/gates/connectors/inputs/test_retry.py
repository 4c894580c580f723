"""Messages that an input refuses, between a real MQTT server and a real store."""

from __future__ import annotations

import asyncio
from contextlib import asynccontextmanager
from datetime import datetime
from types import SimpleNamespace

import pytest
from support.numbered_readings import build_input_settings, publish_readings
from support.waiting import until

from triplewire.broker.errors import EngineError, Overloaded, RequestError, StoreError
from triplewire.gates.connectors.state.set_aside import ALL_NUMBERS
from triplewire.gates.connectors.transports.mqtt import MqttSource

TYPO = "body"


@pytest.fixture
def run_input(run_connectors, mosquitto):
    """Run an input for numbered readings, which is subscribed when the block starts."""

    @asynccontextmanager
    async def run(path="$body", submit=None, **more):
        settings = build_input_settings(f"mqtt://127.0.0.1:{mosquitto.port}/readings/+", path, **more)
        subscription_count = mosquitto.log.read_text().count("Sending SUBACK")
        async with run_connectors(submit and SimpleNamespace(submit=submit), inputs={"a": settings}) as connectors:

            def health():
                return connectors.status().report["inputs"]["of"]["a"]

            async def send(*payloads):
                expected = health()["taken"] + len(payloads)
                await asyncio.to_thread(publish_readings, mosquitto, payloads)
                await until(lambda: health()["taken"] >= expected and not health()["waiting"])
                await connectors.get_retrier("a").read_page(ALL_NUMBERS)  # waits for the state file

            await until(lambda: mosquitto.log.read_text().count("Sending SUBACK") > subscription_count)
            yield SimpleNamespace(health=health, send=send, retrier=connectors.get_retrier("a"))

    return run


@pytest.mark.slow
async def test_typo_is_a_problem_until_its_messages_are_applied_or_discarded(run_input, readings, caplog):
    async with run_input(TYPO) as input_:
        await input_.send(*range(40), "unavailable")
        assert input_.health()["trouble"]
        assert "forcedBindings" not in input_.health()["last_refusal"]
        assert (await input_.retrier.retry_page(ALL_NUMBERS)).refused == 41
    assert len([record for record in caplog.records if record.name.endswith("connectors")]) < 10
    async with run_input() as input_:
        await input_.send(*range(40, 50))
        assert (input_.health()["set_aside"], bool(input_.health()["trouble"])) == (41, True)
        reports = await asyncio.gather(*(input_.retrier.retry_page(ALL_NUMBERS) for _ in range(2)))
        assert [(report.applied, report.refused) for report in reports] == [(40, 1), (0, 1)]
        assert [stored.message.body for stored in await input_.retrier.read_page(ALL_NUMBERS)] == [b"unavailable"]
        assert await input_.retrier.discard(range(41, 42)) == 1
        assert (input_.health()["set_aside"], input_.health()["trouble"]) == (0, "")
    assert await readings() == [*range(50)]


@pytest.mark.slow
async def test_retried_message_keeps_its_time_of_arrival(run_input, engine):
    async with run_input(TYPO) as input_:
        await input_.send(1)
    async with run_input() as input_:
        await input_.send(2)
        await input_.retrier.retry_page(ALL_NUMBERS)
    rows = await engine.whole("SELECT ?n ?at { ?reading <urn:n> ?n ; <urn:at> ?at }")
    times = {number.value: datetime.fromisoformat(time.value) for number, time in rows}
    assert times["1"] < times["2"]


@pytest.mark.slow
async def test_occasional_refusals_are_kept_but_no_problem_until_the_format_changes(run_input):
    async with run_input() as input_:
        await input_.send(*("unavailable" if number % 3 == 2 else number for number in range(61)))
        assert (input_.health()["set_aside"], input_.health()["trouble"]) == (20, "")
        await input_.send(*['{"t": 1}'] * 10)
        assert input_.health()["trouble"]


async def test_full_store_is_a_problem_before_a_loss_and_after_a_restart(run_input, readings):
    async with run_input(set_aside_bytes=1000) as input_:
        await input_.send("a", 1, "b")
        assert (input_.health()["set_aside_lost"], bool(input_.health()["trouble"])) == (0, True)
        await input_.send(2, "c", 3, "d", 4)
    async with run_input() as input_:
        assert [stored.message.body for stored in await input_.retrier.read_page(ALL_NUMBERS)] == [b"b", b"c", b"d"]
        await input_.retrier.discard(range(1, 10))
        assert (input_.health()["set_aside_lost"], bool(input_.health()["trouble"])) == (1, True)
        await input_.retrier.discard(ALL_NUMBERS)
        assert not input_.health()["trouble"]
    assert await readings() == [1, 2, 3, 4]


async def test_input_that_keeps_nothing_is_a_problem_only_while_it_refuses_most(run_input):
    async with run_input(set_aside_bytes=0) as input_:
        await input_.send(*"abcde")
        assert (input_.health()["set_aside"], bool(input_.health()["trouble"])) == (0, True)
        await input_.send(*range(5))
        assert not input_.health()["trouble"]


@pytest.mark.slow
@pytest.mark.parametrize("is_applied", [False, True])
@pytest.mark.parametrize("restarts", [False, True])
async def test_interrupted_retry_applies_each_message_once(run_input, engine, readings, is_applied, restarts):
    failures = {'"2"': RequestError("not yet"), '"4"': Overloaded("the outcome is unknown")}

    async def submit(update):
        error = next((failures.pop(text) for text in list(failures) if text in update.sparql), None)
        if error is None or (is_applied and isinstance(error, Overloaded)):
            result = await engine.scheduler.submit(update)
        if error is not None:
            raise error
        return result

    async def finish(retrier):
        await retrier.retry_page(range(6, 7))  # a later message must not make the interrupted one count as applied
        await retrier.retry_page(ALL_NUMBERS)

    async with run_input(TYPO) as input_:
        await input_.send(*range(1, 7))
    async with run_input(submit=submit) as input_:
        with pytest.raises(Overloaded):
            await input_.retrier.retry_page(ALL_NUMBERS)
        if not restarts:
            await finish(input_.retrier)
    async with run_input() as input_:
        await finish(input_.retrier)
        assert not input_.health()["set_aside"]
    assert await readings() == [*range(1, 7)]


@pytest.mark.slow
@pytest.mark.parametrize("paths", [(TYPO, "$body"), ("$body", TYPO), (TYPO, TYPO)])
async def test_unacknowledged_messages_count_once_when_a_restart_changes_the_settings(
    run_input, readings, monkeypatch, paths
):
    with monkeypatch.context() as patch:
        patch.setattr(MqttSource, "acknowledge", lambda *_: asyncio.sleep(0))
        async with run_input(paths[0]) as input_:
            await input_.send(1, 2, 3)
    async with run_input(paths[1]) as input_:
        await until(lambda: input_.health()["taken"] == 3)
        await input_.send(4)
    async with run_input() as input_:
        await input_.retrier.retry_page(ALL_NUMBERS)
    assert await readings() == [1, 2, 3, 4]


async def test_redelivered_message_that_was_never_applied_is_set_aside(run_input, mosquitto, readings):
    async def submit(_):
        raise StoreError("the disk is full")

    async with run_input(submit=submit) as input_:
        await asyncio.to_thread(publish_readings, mosquitto, [1])
        await until(lambda: input_.health()["trouble"])
    async with run_input(TYPO) as input_:
        await until(lambda: input_.health()["set_aside"])
    async with run_input() as input_:
        await input_.retrier.retry_page(ALL_NUMBERS)
    assert await readings() == [1]


@pytest.mark.slow
@pytest.mark.parametrize(("status", "code"), [(500, StoreError.code), (403, "forbidden"), (500, EngineError.code)])
async def test_trouble_that_a_leader_reports_is_retried(run_input, engine, readings, status, code):
    error = RequestError("from the leader", code=code)
    error.status = status
    errors = [error]

    async def submit(update):
        if errors:
            raise errors.pop()
        return await engine.scheduler.submit(update)

    async with run_input(submit=submit) as input_:
        await input_.send(1)
        assert (await readings(), input_.health()["refused"]) == ([1], 0)


@pytest.mark.slow
async def test_silence_is_a_problem_until_the_next_message(run_input, mosquitto):
    async with run_input(max_silence_s=0.5) as input_:
        await until(lambda: input_.health()["trouble"])
        assert input_.health()["silence_s"] > 0.5
        publish_readings(mosquitto, [1])
        await until(lambda: not input_.health()["trouble"])
    async with run_input() as input_:
        await until(lambda: input_.health()["silence_s"])
        assert not input_.health()["trouble"]
