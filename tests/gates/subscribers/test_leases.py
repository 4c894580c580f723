"""The expiry, renewal and revocation of the tokens of subscriptions, with a simulated clock."""

from __future__ import annotations

import asyncio
import time
from dataclasses import replace

import pytest
from support.counting import measure_metric_increases
from support.fake_authority import ScriptedAuthority, access
from support.loop_control import run_ready_tasks
from support.outboxes import delta_of, notification, step
from support.waiting import until

from triplewire.broker.config import LimitsConfig
from triplewire.broker.errors import UnknownSubscription
from triplewire.broker.model import Failure, Notification, Query, Unsubscribed
from triplewire.broker.rights import Rights, Scope
from triplewire.broker.security.authority import AllowAllAuthority
from triplewire.broker.telemetry import metrics
from triplewire.gates.subscribers.leases import SubscriptionTokenGuard, create_send_queue
from triplewire.gates.subscribers.send_queue import BoundedSendQueue
from triplewire.gates.subscribers.withholding import WithholdingSendQueue

QUERY, OTHER = Query("SELECT * { ?s ?p ?o }"), Query("ASK {}")
RESTRICTED_RIGHTS = Rights(readable_graphs=frozenset({"urn:g"}))


class LeasedQueue:
    """A send queue with its leases, without a socket or a core."""

    def __init__(self, renew_s=60.0):
        self.now = 1000.0
        self.judge = ScriptedAuthority()
        self.outbox = WithholdingSendQueue(LimitsConfig())
        self.ended = []
        self.leases = SubscriptionTokenGuard(self.judge, self.outbox, renew_s, self.ended.extend, self.clock)

    def clock(self):
        return self.now

    def subscribe(self, access, spuid, query=QUERY, alias=None):
        self.leases.end_expired_duplicate_subscription(access, alias, query)
        self.leases.renew_client_token(access)
        self.start(access, spuid, query, alias)

    def start(self, access, spuid, query=QUERY, alias=None):
        self.leases.put(Notification(spuid, alias, 0, delta_of(1)))
        self.leases.track_subscription(access, alias, query, spuid)

    def at(self, now):
        self.now = now
        self.outbox.on_token_expiry()

    async def heard(self):
        """Send the queued messages, and return the spuid and the sequence number or error status of each."""
        sent = []
        send_task = asyncio.create_task(self.outbox.run_send_loop(sent.extend))
        await run_ready_tasks()
        send_task.cancel()
        return [
            (message.spuid, message.status if isinstance(message, Failure) else message.sequence)
            for message, _ in sent
            if isinstance(message, Notification | Failure)
        ]


@pytest.fixture
async def leased():
    connection = LeasedQueue()
    yield connection
    connection.leases.close()
    assert connection.judge.listeners == []


async def test_token_expiry_is_reported_with_401_to_each_subscription_after_a_grace_period(leased):
    leased.subscribe(access(1010), "a", alias="mine")
    leased.subscribe(access(1010), "b", OTHER)
    assert await leased.heard() == [("a", 0), ("b", 0)]
    leased.at(1009)
    assert await leased.heard() == []
    leased.at(1010)
    assert await leased.heard() == []
    leased.at(1011)
    sent = []
    leased.outbox.finish()
    await leased.outbox.run_send_loop(sent.extend)

    assert {(message.spuid, message.alias) for message, _ in sent} == {("a", "mine"), ("b", None)}
    assert {(message.code, message.status) for message, _ in sent} == {("invalid_grant", 401)}


async def test_valid_token_renews_all_subscriptions_of_the_same_client_only(leased):
    leased.subscribe(access(1010), "a")
    leased.subscribe(access(1010), "b", OTHER)
    await leased.heard()
    leased.at(1010)
    leased.leases.put(step(1, "a"))
    assert await leased.heard() == [("a", 401)]
    leased.at(1011)
    assert await leased.heard() == [("b", 401)]
    leased.leases.renew_client_token(access(1020, client="other"))
    leased.leases.renew_client_token(replace(access(1020), issuer="elsewhere"))
    assert await leased.heard() == []
    leased.leases.renew_client_token(access(1020, jti="2"))
    leased.leases.put(step(1, "b"))

    assert await leased.heard() == [("a", 1), ("b", 1)]


async def test_token_renewed_in_time_keeps_the_subscription_running_until_the_latest_expiry(leased):
    leased.subscribe(access(1010), "a")
    await leased.heard()
    leased.leases.renew_client_token(access(1030, jti="2"))
    leased.leases.renew_client_token(access(1020, jti="3"))
    leased.at(1029)
    assert await leased.heard() == []
    leased.at(1030)
    leased.leases.put(step(1, "a"))

    assert await leased.heard() == [("a", 401)]


async def test_subscription_ends_if_its_expired_token_is_not_renewed_within_the_time_limit(leased):
    leased.subscribe(access(1010), "a")
    await leased.heard()
    leased.at(1010)
    leased.at(1069)
    assert leased.ended == []
    leased.at(1070)
    leased.leases.renew_client_token(access(2000, jti="2"))
    leased.leases.put(step(1, "a"))
    leased.leases.put(Unsubscribed("a"))

    assert leased.ended == ["a"]
    assert await leased.heard() == [("a", 401), ("a", 401)]


async def test_subscribing_again_with_the_same_alias_and_query_replaces_the_expired_subscription(leased):
    """sepa-js does this, even for a subscription that another subscribe request has already renewed."""
    leased.subscribe(access(1010), "a", alias="x")
    leased.subscribe(access(1010), "b", alias="y")
    await leased.heard()
    leased.at(1010)
    leased.at(1011)
    leased.subscribe(access(1020, jti="2"), "c", alias="x")
    leased.subscribe(access(1020, jti="2"), "d", alias="y")
    for spuid in "abcd":
        leased.leases.put(step(1, spuid))

    assert leased.ended == ["a", "b"]
    assert await leased.heard() == [("a", 401), ("b", 401), ("c", 0), ("d", 0), ("c", 1), ("d", 1)]


async def test_token_renewal_shortly_after_expiry_causes_no_error(leased):
    leased.subscribe(access(1010), "a", alias="x")
    await leased.heard()
    leased.at(1010)
    leased.now = 1010.5
    leased.leases.renew_client_token(access(1020, jti="2"))
    leased.at(1012)
    leased.leases.put(step(1, "a"))

    assert leased.ended == []
    assert await leased.heard() == [("a", 1)]


async def test_subscribing_again_after_an_explicit_token_renewal_keeps_the_old_subscription(leased):
    leased.subscribe(access(1010), "a", alias="x")
    leased.at(1010)
    leased.leases.renew_client_token(access(1020, jti="2"), is_explicit=True)
    leased.subscribe(access(1020, jti="2"), "b", alias="x")

    assert leased.ended == []


@pytest.mark.parametrize(("alias", "query"), [("y", QUERY), ("x", OTHER), (None, QUERY)])
async def test_subscribing_with_another_alias_or_query_keeps_the_subscription_whose_token_expired(leased, alias, query):
    leased.subscribe(access(1010), "a", alias="x")
    leased.at(1010)
    leased.subscribe(access(1020, jti="2"), "b", query, alias)
    leased.leases.put(step(1, "a"))

    assert leased.ended == []
    assert ("a", 1) in await leased.heard() or ("a", 0) in await leased.heard()


async def test_subscribe_by_another_client_does_not_replace_a_subscription_whose_token_expired(leased):
    leased.subscribe(access(1010), "a", alias="x")
    leased.at(1010)
    leased.subscribe(access(1020, client="other"), "b", alias="x")

    assert leased.ended == []


async def test_other_clients_subscription_and_unknown_subscription_give_the_same_error(leased):
    leased.subscribe(access(1010), "a")
    leased.leases.check_subscription_owner("a", access(1020, jti="2"))
    texts = set()
    for spuid, caller in (("a", access(1020, client="other")), ("b", access(1020))):
        with pytest.raises(UnknownSubscription) as refused:
            leased.leases.check_subscription_owner(spuid, caller)
        texts.add(refused.value.description.replace(f" {spuid} ", " ? "))

    assert len(texts) == 1


async def test_revoked_token_is_treated_as_expired(leased):
    leased.subscribe(access(1050), "a")
    await leased.heard()
    leased.judge.change(**{"1": None})
    leased.judge.change(**{"1": None})
    leased.leases.put(step(1, "a"))
    assert await leased.heard() == [("a", 401)]
    leased.leases.renew_client_token(access(1020, jti="2"))

    assert await leased.heard() == [("a", 1)]


@pytest.mark.parametrize(
    "now",
    [
        access(1050, rights=RESTRICTED_RIGHTS),
        access(1050, scopes=frozenset({Scope.QUERY})),
    ],
)
async def test_changed_read_rights_or_lost_scope_end_the_subscription_with_403(leased, now):
    leased.subscribe(access(1050), "a")
    await leased.heard()
    leased.judge.change(**{"1": now})
    leased.leases.put(step(1, "a"))

    assert leased.ended == ["a"]
    assert await leased.heard() == [("a", 403)]


async def test_changed_write_rights_do_not_end_the_subscription(leased):
    leased.subscribe(access(1050), "a")
    leased.judge.change(**{"1": access(1050, rights=Rights(writable_graphs=frozenset()))})
    leased.leases.put(step(1, "a"))

    assert await leased.heard() == [("a", 0), ("a", 1)]


async def test_renewal_with_different_read_rights_ends_only_subscriptions_whose_token_expired(leased):
    leased.subscribe(access(1010), "a")
    leased.subscribe(access(1050, jti="2", rights=RESTRICTED_RIGHTS), "b")
    await leased.heard()
    leased.at(1010)
    leased.leases.renew_client_token(access(1020, jti="3", rights=Rights(readable_graphs=frozenset())))

    assert leased.ended == ["a"]
    assert await leased.heard() == [("a", 403)]


async def test_initial_results_are_withheld_if_the_token_expired_meanwhile(leased):
    leased.now = 1010.0
    leased.subscribe(access(1010), "a")
    leased.outbox.on_token_expiry()

    assert await leased.heard() == [("a", 401)]


async def test_ended_subscription_gets_no_error_when_its_token_expires(leased):
    leased.subscribe(access(1010), "a")
    leased.leases.put(Unsubscribed("a"))
    leased.subscribe(access(1020, jti="2"), "b")
    leased.leases.put(Failure("subscription_failed", 500, "no", spuid="b"))
    await leased.heard()
    leased.at(1030)

    assert await leased.heard() == []
    assert leased.leases.seconds_until_token_expiry is None


async def test_subscription_with_an_expired_token_can_be_resumed(leased):
    leased.leases.start_resumable(notification(0, spuid="a"))
    leased.leases.track_subscription(access(1010), None, QUERY, "a")
    await leased.heard()
    leased.at(1010)
    leased.leases.put(step(1, "a"))
    assert leased.leases.mark_lost() == {"a"}
    leased.leases.put(step(2, "a"))

    assert leased.leases.can_replay_from("a", 0)
    assert leased.leases.pop_missed_changes("a", 0) is not None


@pytest.mark.parametrize("has_other_subscription", [False, True])
async def test_token_revoked_during_a_slow_subscribe_gets_no_results_until_renewed(leased, has_other_subscription):
    if has_other_subscription:
        leased.subscribe(access(1010), "other", OTHER)
        await leased.heard()
    leased.judge.change(**{"1": None})
    await leased.heard()

    leased.start(access(1010), "slow")
    assert await leased.heard() == [("slow", 401)]
    leased.leases.renew_client_token(access(1020, jti="2"))
    assert await leased.heard() == [("slow", 0)]


async def test_rights_changed_during_a_slow_subscribe_end_the_subscription_without_results(leased):
    leased.judge.change(**{"1": access(1010, rights=RESTRICTED_RIGHTS)})
    leased.start(access(1010), "slow")

    assert await leased.heard() == [("slow", 403)]
    assert leased.ended == ["slow"]


async def test_timer_ends_an_expired_subscription_without_further_activity():
    outbox, ended = WithholdingSendQueue(LimitsConfig()), []
    leases = SubscriptionTokenGuard(ScriptedAuthority(), outbox, 0.05, ended.extend)
    leases.put(notification(0, spuid="a"))
    leases.track_subscription(access(time.time() + 0.05), None, QUERY, "a")
    await until(lambda: ended)
    leases.close()

    assert ended == ["a"]


async def test_subscription_tokens_are_monitored_only_if_security_is_enabled():
    outbox, leases = create_send_queue(AllowAllAuthority(), LimitsConfig(), 1.0)
    assert (type(outbox), leases) == (BoundedSendQueue, None)
    outbox, leases = create_send_queue(ScriptedAuthority(), LimitsConfig(), 1.0)
    assert isinstance(outbox, WithholdingSendQueue)
    assert isinstance(leases, SubscriptionTokenGuard)


async def test_metrics_count_token_expiry_and_late_renewal_once_per_client_not_per_subscription(leased):
    with measure_metric_increases(out=metrics.TOKENS_EXPIRED, renewed=metrics.TOKENS_RENEWED) as counted:
        leased.subscribe(access(1010), "a")
        leased.subscribe(access(1010), "b", OTHER)
        await leased.heard()
        leased.leases.renew_client_token(access(1020))
        leased.at(1020)
        await leased.heard()
        leased.leases.renew_client_token(access(1030))
    assert counted == {"out": 1, "renewed": 1}
