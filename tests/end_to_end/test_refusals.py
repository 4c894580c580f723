"""Named updates that refuse: simultaneous calls, followers, and the clients' errors and queues."""

from __future__ import annotations

import asyncio
from collections import Counter
from contextlib import ExitStack
from datetime import date

import httpx
import pytest
from support.following import rows
from support.named_updates import BOOKING_SETTINGS, race_for_slot
from support.node_client import run_in_node
from support.running import RunningBroker

from triplewire.broker.config import FollowConfig, PathsConfig
from triplewire.broker.errors import BrokerRefused, ProtocolMismatch
from triplewire.broker.model import Refusal, Update
from triplewire.broker.replication.applied_records import AppliedRecordTracker
from triplewire.broker.replication.forwarder import UpdateForwarder
from triplewire.clients import Iri, cli, connect

TAG_SETTINGS = '''
[updates.tag]
update = """INSERT { ?s <urn:tag> ?tag ; <urn:due> ?day }
            WHERE { OPTIONAL { VALUES ?tag { ?tags } } OPTIONAL { VALUES ?day { ?due } } }"""
types = {s = "iri", tags = "iri*", due = "xsd:date?"}
'''


@pytest.fixture(scope="module")
def config(tmp_path_factory):
    path = tmp_path_factory.mktemp("refusals") / "broker.toml"
    path.write_text(BOOKING_SETTINGS + TAG_SETTINGS)
    return str(path)


@pytest.fixture(scope="module")
def broker(config):
    started = RunningBroker.start("--config", config)
    yield started
    started.stop()


@pytest.mark.slow
@pytest.mark.parametrize(("name", "slot"), [("book", 1), ("book_range", 2)])
def test_one_of_simultaneous_calls_wins_and_the_others_get_the_reason(broker, name, slot):
    assert race_for_slot([broker.http], name, slot) == {None: 1, "Taken": 49}
    assert len(rows(broker, f"SELECT ?booking {{ ?booking <urn:slot> {slot} }}")) == 1


@pytest.mark.slow
def test_follower_has_the_leader_evaluate_the_refusals(config, tmp_path):
    with ExitStack() as stack:
        leader = RunningBroker.start("--data", str(tmp_path), "--config", config, memory=False)
        stack.callback(leader.stop)
        follower = RunningBroker.start("--set", f"follow.url={leader.http}", "--config", config)
        stack.callback(follower.stop)
        assert race_for_slot([follower.http], "book", 1) == {None: 1, "Taken": 49}
        assert race_for_slot([follower.http, leader.http], "book_range", 2) == {None: 1, "Taken": 49}
        replies = [
            httpx.post(f"{follower.http}/updates/book", json={"slot": 3}, headers={"Idempotency-Key": key})
            for key in "aab"
        ]
        assert [reply.status_code for reply in replies] == [200, 200, 409]
        assert rows(follower, "SELECT ?slot { ?booking <urn:slot> ?slot }") == ["1", "2", "3"]


async def test_leader_without_the_route_for_writes_applies_nothing(broker):
    """A broker without a journal lacks that route, as do earlier versions."""
    forwarder = UpdateForwarder(FollowConfig(url=broker.http), PathsConfig(), None, AppliedRecordTracker())
    refusal = Refusal("Never", "INSERT { [] <urn:p> 1 } WHERE {}")
    try:
        with pytest.raises(ProtocolMismatch):
            await forwarder.submit(Update("INSERT DATA { <urn:unchecked> <urn:p> 1 }", refusals=(refusal,)))
    finally:
        await forwarder.close()
    assert await asyncio.to_thread(rows, broker, "SELECT * { <urn:unchecked> ?p ?o }") == []


def test_python_client_reports_each_reason_and_sends_the_rest(broker):
    reasons = Counter()
    with connect(broker.http, on_refused=lambda _, error: reasons.update([error.description])) as app:
        for slot in (10, 11, 10, -1, 12, 11, 13):
            app.run("book", slot=slot, wait=False)
        with pytest.raises(BrokerRefused) as refusal:
            app.run("book", slot=13)
        assert app.run("book", slot=14) == (1, 0)
    assert (refusal.value.status, refusal.value.code, refusal.value.description) == (409, "refused", "Taken")
    assert reasons == {"Taken": 2, "Negative": 1}
    assert len(rows(broker, "SELECT ?slot { ?booking <urn:slot> ?slot FILTER(?slot >= 10 && ?slot < 20) }")) == 5


def test_python_client_sends_lists_and_absent_values(broker):
    with connect(broker.http) as app:
        assert app.run("tag", s="urn:a") == (0, 0)
        assert app.run("tag", s="urn:a", tags=[Iri("urn:1"), "urn:2"], due=None) == (2, 0)
        assert app.run("tag", s="urn:a", tags={"urn:2", "urn:3"}, due=date(2027, 3, 1)) == (2, 0)


def test_command_sends_a_list_and_prints_a_reason(broker, capsys):
    command = ["update", "--url", broker.http, "--run"]
    assert cli.run([*command, "tag", "--bind", "s=urn:c", "--bind", "tags[]=urn:1", "--bind", "tags[]=urn:2"]) == 0
    assert rows(broker, "SELECT ?tag { <urn:c> ?p ?tag }") == ["urn:1", "urn:2"]
    assert cli.run([*command, "book", "--bind", "slot=-1"]) != 0
    assert "Negative" in capsys.readouterr().err


def test_optional_variables_are_listed(broker):
    assert httpx.get(f"{broker.http}/updates/tag").json() == {
        "variables": ["s", "tags", "due"],
        "optional": ["tags", "due"],
    }


@pytest.mark.slow
def test_javascript_client_reports_each_reason_and_sends_lists(broker):
    source = """
        const client = new Triplewire(url);
        const outcomes = await Promise.allSettled([20, 21, 20, -1, 22].map(slot => client.run("book", { slot })));
        assert.deepEqual(outcomes.map(({ value, reason }) => value?.added ?? reason.description),
          [1, 1, "Taken", "Negative", 1]);
        await assert.rejects(client.run("book", { slot: 22 }), { status: 409, code: "refused", mayBeApplied: false });
        const tag = async values => (await client.run("tag", { s: "urn:js", ...values })).added;
        assert.equal(await tag({ tags: undefined, due: null }), 0);
        assert.equal(await tag({ tags: [new Iri("urn:1"), "urn:2"] }), 2);
        assert.equal(await tag({ tags: new Set([new Iri("urn:3")]), due: "2027-03-01" }), 2);
        client.close();
    """
    run_in_node(source, url=broker.http)
