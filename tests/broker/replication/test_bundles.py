"""A follower forwards a bundle as one request, and each update keeps its own outcome."""

from __future__ import annotations

import asyncio
import json
from types import SimpleNamespace
from urllib.parse import urlsplit

import httpx
import pytest
from support import requirements
from support.bundles import COUNTER, count_up, post_bundle, post_keyless_bundle, send_all, summarize
from support.checkout import ROOT, extract_source
from support.cutting_proxy import CuttingProxy
from support.following import rows
from support.running import RunningBroker
from support.scheduling import SchedulerHarness

from triplewire.broker.engine.bundles import BundleOutcome
from triplewire.broker.errors import UpdateOutcomeUnknown
from triplewire.broker.model import QuadCounts, Refusal, Update, UpdateResult
from triplewire.broker.replication.shared_writes import ElectedWriterRouter
from triplewire.broker.replication.write_format import (
    decode_bundle_outcome,
    decode_write,
    encode_bundle,
    encode_bundle_outcome,
)
from triplewire.broker.rights import NO_RIGHTS

LAST_COMMIT_WITHOUT_FORWARDED_BUNDLES = "139b77f"
TEXTS = [count_up("a")] * 10 + ["wrong"] + [count_up("a")] * 5
SUMMARY = [1] * 10 + [400] + [1] * 5


def test_bundle_and_its_outcome_survive_encoding():
    updates = [
        Update("CLEAR\nALL", ("urn:a",), idempotency_key="k", sender_client_id="bob", request_digest="0"),
        Update("# é", rights=NO_RIGHTS, is_trusted=True, refusals=(Refusal("no", "ASK {}"),)),
    ]
    assert decode_write(encode_bundle(updates)) == updates
    for results in ([], [UpdateResult(), UpdateResult(was_already_applied=True, earlier_quad_counts=QuadCounts(1, 2))]):
        outcome = decode_bundle_outcome(encode_bundle_outcome(BundleOutcome(results, UpdateOutcomeUnknown("why"), 3)))
        assert (outcome.results, outcome.unconfirmed_count) == (results, 3)
        assert (outcome.error.code, outcome.error.status) == (UpdateOutcomeUnknown.code, 503)


async def test_retry_at_the_writer_covers_all_that_a_lost_attempt_has_applied(monkeypatch):
    engine = SchedulerHarness()
    submit_bundle = engine.scheduler.submit_bundle

    async def lose_outcome(updates, **options):
        monkeypatch.undo()
        await submit_bundle(updates, **options)
        monkeypatch.setattr("triplewire.broker.engine.pipeline.MAX_PIPELINE_S", 0)  # each retry ends after one update
        monkeypatch.setattr("triplewire.broker.engine.bundles.MAX_BUNDLE_S", 0)
        return BundleOutcome([], UpdateOutcomeUnknown("the writer has changed"), len(updates))

    monkeypatch.setattr(engine.scheduler, "submit_bundle", lose_outcome)
    writer = SimpleNamespace(writer=True, election=None, damage="", wait_until_caught_up=lambda _: asyncio.sleep(0))
    router = ElectedWriterRouter(writer, engine.scheduler, None, 60)
    outcome = await router.submit_bundle([Update("INSERT DATA { [] <urn:p> 1 }")] * 3)
    assert [result.was_already_applied for result in outcome.results] == [False] * 3
    assert len(await engine.whole("SELECT * { ?s ?p ?o }")) == 3
    await engine.scheduler.close()


@pytest.mark.slow
async def test_follower_forwards_a_bundle_as_one_and_reports_a_lost_response(pair):
    async with CuttingProxy(lambda _: urlsplit(pair.leader.http).port) as link:
        follower = await asyncio.to_thread(pair.follow, url=link.url)
        url = f"{follower.http}/update"
        await asyncio.to_thread(post_bundle, url, "first", [count_up("a")])
        post_count = link.post_count
        assert summarize(await asyncio.to_thread(send_all, url, "b", TEXTS)) == SUMMARY
        assert link.post_count - post_count < 5  # a slow leader ends a bundle early
        assert rows(follower, COUNTER) == ["16"]

        link.should_cut = lambda data: b'"following": [{"record"' in data
        assert summarize(await asyncio.to_thread(post_bundle, url, "c", TEXTS)) == [502]
        assert summarize(await asyncio.to_thread(post_keyless_bundle, url, ["INSERT DATA {}"] * 3)) == [502] * 3
        link.should_cut = lambda _: False
        assert summarize(await asyncio.to_thread(send_all, url, "c", TEXTS)) == SUMMARY
        assert rows(follower, COUNTER) == ["31"]


@pytest.mark.slow
def test_bundle_fits_the_leaders_limit_if_it_fits_the_followers(pair):
    texts = ["INSERT DATA { [] <urn:p> 1 }"] * 40
    body = json.dumps({"updates": [{"update": text} for text in texts]})
    pair.leader.stop()
    follower = pair.follow(url=pair.lead(f"--set=limits.body_bytes={len(body)}").http)
    headers = {"Content-Type": "application/json", "Prefer": "receipt"}
    response = httpx.post(f"{follower.http}/update", content=body, headers=headers)
    assert set(summarize(response.json()["outcomes"])) == {1}


@pytest.mark.slow
def test_leader_of_version_2_0_applies_a_forwarded_bundle_once(pair, tmp_path, request):
    if not (ROOT / ".git").exists():
        requirements.missing("the project's Git history")
    environment = {"PYTHONPATH": str(extract_source(LAST_COMMIT_WITHOUT_FORWARDED_BUNDLES, tmp_path / "source").parent)}
    leader = RunningBroker.start(f"--data={tmp_path / 'old'}", memory=False, env=environment)
    request.addfinalizer(leader.stop)
    follower = pair.follow(url=leader.http)
    assert summarize(post_bundle(f"{follower.http}/update", "b", TEXTS)) == [1]
    assert summarize(send_all(f"{follower.http}/update", "b", TEXTS)) == SUMMARY
    assert rows(follower, COUNTER) == ["15"]
