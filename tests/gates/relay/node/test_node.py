"""Tests of a node in a small overlay: admission, refusals, slow sinks, publishing and shutdown."""

from __future__ import annotations

import asyncio
import time
from contextlib import suppress

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from support.overlay import STREAM, LocalOverlay, RecordingSink, items, neighbors_of, tracker
from support.waiting import until
from websockets.asyncio.client import connect
from websockets.exceptions import ConnectionClosed, InvalidStatus

from triplewire.broker.config.overlay import RelayConfig
from triplewire.broker.errors import Forbidden, NotFound, Overloaded, ShuttingDown
from triplewire.gates.relay.node.links import NODE_ID_HEADER, WEBSOCKET_SUBPROTOCOL
from triplewire.gates.relay.node.node import RelayNode
from triplewire.gates.relay.protocol.messages import (
    CachedEventRangesMessage,
    CertificateMessage,
    CertificateRequest,
    JoinStreamMessage,
    LeaveStreamMessage,
    ResendRequest,
    decode_frame,
    encode_message,
)
from triplewire.gates.relay.protocol.signed_batches import derive_chain_id, sign_batch
from triplewire.gates.relay.protocol.statuses import NeighborContact, StreamInstructions
from triplewire.gates.relay.protocol.tickets import TrackerSigningKey
from triplewire.gates.relay.tracker.access import TrackerAccessControl

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("simulated_time")]


@pytest.fixture
async def overlay():
    """Provide three nodes that are all linked with each other."""
    async with tracker() as url, LocalOverlay(url) as three:
        await three.grow(3)
        yield three


def add_trusted_key(overlay, name) -> TrackerSigningKey:
    """Create a tracker key, and make the node trust it."""
    key = TrackerSigningKey(Ed25519PrivateKey.generate())
    overlay.nodes[name]._tracker_sessions.trusted_public_keys.add_tracker_keys(key.export_jwks(), "http://a-test")
    return key


class RawPeer:
    """A link to a node over which the test sends arbitrary messages. `heard` collects the replies."""

    def __init__(self, node, name, ticket):
        self._connecting = connect(
            node.link_url,
            additional_headers={NODE_ID_HEADER: name, "Authorization": f"Bearer {ticket}"},
            subprotocols=[WEBSOCKET_SUBPROTOCOL],
            max_size=None,
        )
        self.heard: list = []

    async def __aenter__(self):
        self.link = await self._connecting
        self._task = asyncio.create_task(self._receive_messages())
        return self

    async def __aexit__(self, *_):
        await self.link.close()
        await asyncio.gather(self._task, return_exceptions=True)

    async def _receive_messages(self):
        async for frame in self.link:
            self.heard += decode_frame(frame)

    async def say(self, *messages):
        for message in messages:
            await self.link.send(encode_message(message))


async def test_invalid_or_foreign_tickets_are_refused_with_401(overlay):
    node = overlay.nodes["n00"]
    key = add_trusted_key(overlay, "n00")
    later, stranger = time.time() + 600, TrackerSigningKey(Ed25519PrivateKey.generate())
    certificate = key.sign_publisher_certificate(STREAM, bytes(32), "", "x", "ws://x", later)
    bad = [
        key.sign_link_ticket(STREAM, "x", "n01", "e", later),
        key.sign_link_ticket(STREAM, "n02", "n00", "e", later),
        key.sign_link_ticket("other", "x", "n00", "e", later),
        key.sign_link_ticket(STREAM, "x", "n00", "e", time.time() - 60),
        stranger.sign_link_ticket(STREAM, "x", "n00", "e", later),
        certificate,
        "no.ticket.atall",
    ]
    for ticket in bad:
        with pytest.raises(InvalidStatus) as refused:
            async with RawPeer(node, "x", ticket):
                pass
        assert refused.value.response.status_code == 401
    assert node.counters.links_refused == len(bad)


async def test_peer_with_a_valid_ticket_gets_no_events_unless_the_tracker_assigns_it(overlay):
    node = overlay.nodes["n00"]
    ticket = add_trusted_key(overlay, "n00").sign_link_ticket(STREAM, "x", "n00", "e", time.time() + 600)
    async with RawPeer(node, "x", ticket) as stranger:
        await stranger.say(JoinStreamMessage(STREAM, ticket))
        await overlay.nodes["n01"].wait_until_allowed_to_publish(STREAM)
        await overlay.nodes["n01"].publish_events(STREAM, items(5))
        await until(lambda: len(overlay.sinks["n00"].ids) == 5)
        assert len(neighbors_of(node)) == 2
        await until(lambda: stranger.heard == [LeaveStreamMessage(STREAM)])
        await until(lambda: stranger.link.close_code == 1000)
    assert set(neighbors_of(node)) == {"n01", "n02"}


async def test_ticket_for_one_stream_does_not_join_another(overlay):
    node = overlay.nodes["n00"]
    node.add_stream("other", RecordingSink())
    node.set_consumer_count("other", 1)
    ticket = add_trusted_key(overlay, "n00").sign_link_ticket("other", "x", "n00", "e", time.time() + 600)
    async with RawPeer(node, "x", ticket) as stranger:
        await stranger.say(JoinStreamMessage(STREAM, ticket))
        await until(lambda: stranger.heard == [LeaveStreamMessage(STREAM)])
        assert node.counters.links_refused == 1


async def test_forged_and_uncertified_batches_are_counted_and_not_forwarded(overlay):
    node = overlay.nodes["n00"]
    await overlay.nodes["n01"].wait_until_allowed_to_publish(STREAM)
    await overlay.nodes["n01"].publish_events(STREAM, items(3, "true"))
    await until(lambda: len(overlay.sinks["n00"].ids) == 3)
    chain = overlay.nodes["n01"]._memberships_by_stream[STREAM].local_publisher_chain.chain_id
    mine = Ed25519PrivateKey.generate()
    key = add_trusted_key(overlay, "n00")
    later = time.time() + 600
    ticket = key.sign_link_ticket(STREAM, "x", "n00", "e", later)
    public = mine.public_key().public_bytes_raw()
    async with RawPeer(node, "x", ticket) as stranger:
        await stranger.say(JoinStreamMessage(STREAM, ticket))
        await stranger.say(sign_batch(bytes(8), 1, items(1, "none"), mine))
        await until(lambda: node.counters.uncertified == 1)
        liar = TrackerSigningKey(Ed25519PrivateKey.generate())
        made_up = liar.sign_publisher_certificate(STREAM, public, "somebody", "x", "ws://x:1/links", later)
        await stranger.say(CertificateMessage(made_up))
        await until(lambda: node.counters.certificates_refused == 1)
        await stranger.say(sign_batch(chain, 4, items(1, "forged"), mine))
        await until(lambda: node.counters.forged == 1)
        await until(lambda: stranger.link.close_code == 1002)
    # The forged batch has not hidden the real one.
    await overlay.nodes["n01"].publish_events(STREAM, items(3, "true"))
    await until(lambda: len(overlay.sinks["n00"].ids) == len(overlay.sinks["n02"].ids) == 6)
    assert all(each.startswith("true") for each in overlay.sinks["n00"].ids + overlay.sinks["n02"].ids)
    assert overlay.nodes["n02"].counters.forged == 0


async def test_resend_request_for_an_unjoined_stream_is_ignored(overlay):
    node = overlay.nodes["n00"]
    await node.wait_until_allowed_to_publish(STREAM)
    await node.publish_events(STREAM, items(3))
    chain = node._memberships_by_stream[STREAM].local_publisher_chain.chain_id
    node.add_stream("other", RecordingSink())
    node.set_consumer_count("other", 1)
    ticket = add_trusted_key(overlay, "n00").sign_link_ticket("other", "x", "n00", "e", time.time() + 600)
    async with RawPeer(node, "x", ticket) as stranger:
        await stranger.say(ResendRequest(chain, 1, 3))
        await until(lambda: node.counters.misfit == 1)
        assert stranger.heard == []


async def test_announced_event_range_is_recorded_after_the_certificates_signing_key_is_fetched(overlay, monkeypatch):
    node, later = overlay.nodes["n00"], time.time() + 600
    newer, publisher = (
        TrackerSigningKey(Ed25519PrivateKey.generate()),
        Ed25519PrivateKey.generate().public_key(),
    )
    chain = derive_chain_id(STREAM, "x", publisher.public_bytes_raw())
    token = newer.sign_publisher_certificate(STREAM, publisher.public_bytes_raw(), "", "x", "ws://x:1/links", later)

    async def learn():
        await asyncio.sleep(0.05)
        node._tracker_sessions.trusted_public_keys.add_tracker_keys(newer.export_jwks(), "http://another")

    monkeypatch.setattr(node._unverified_messages, "_refresh_keys", learn)
    ticket = add_trusted_key(overlay, "n00").sign_link_ticket(STREAM, "x", "n00", "e", later)
    async with RawPeer(node, "x", ticket) as stranger:
        await stranger.say(
            JoinStreamMessage(STREAM, ticket),
            CertificateMessage(token),
            CachedEventRangesMessage({chain: (3, 7)}),
        )
        heads = node._memberships_by_stream[STREAM].event_forwarder._sequencer
        await until(
            lambda: (
                chain in heads._publisher_chains_by_id
                and heads._publisher_chains_by_id[chain].announced_ranges_by_peer == {"x": (3, 7)}
            )
        )


async def test_event_range_announced_for_an_unknown_publisher_triggers_a_certificate_request(overlay):
    node, later = overlay.nodes["n00"], time.time() + 600
    key, mine = add_trusted_key(overlay, "n00"), Ed25519PrivateKey.generate()
    public = mine.public_key().public_bytes_raw()
    chain = derive_chain_id(STREAM, "x", public)
    ticket = key.sign_link_ticket(STREAM, "x", "n00", "e", later)
    for name in ("n01", "n02"):
        overlay.nodes[name]._tracker_sessions.trusted_public_keys.add_tracker_keys(key.export_jwks(), "http://a-test")
    async with RawPeer(node, "x", ticket) as stranger:
        await stranger.say(CachedEventRangesMessage({chain: (3, 4)}))
        await stranger.say(JoinStreamMessage(STREAM, ticket), CachedEventRangesMessage({chain: (3, 4)}, {chain: 4}))
        await until(lambda: stranger.heard == [CertificateRequest((chain,))])
        token = key.sign_publisher_certificate(STREAM, public, "", "x", "ws://x:1/links", later)
        await stranger.say(CertificateMessage(token, has_published_events=True))
        heads = node._memberships_by_stream[STREAM].event_forwarder._sequencer
        await until(
            lambda: (
                chain in heads._publisher_chains_by_id
                and heads._publisher_chains_by_id[chain].announced_ranges_by_peer == {"x": (4, 4)}
            )
        )
        await stranger.say(sign_batch(chain, 4, items(1), mine))
        for each in overlay.sinks.values():
            await until(lambda each=each: len(each.ids) == 1)
            assert not each.gaps
        assert len(node._control_message_router) == 0


async def test_batch_from_an_unknown_publisher_triggers_a_certificate_request(overlay):
    node, later = overlay.nodes["n00"], time.time() + 600
    key, mine = add_trusted_key(overlay, "n00"), Ed25519PrivateKey.generate()
    public = mine.public_key().public_bytes_raw()
    chain = derive_chain_id(STREAM, "x", public)
    ticket = key.sign_link_ticket(STREAM, "x", "n00", "e", later)
    async with RawPeer(node, "x", ticket) as stranger:
        await stranger.say(JoinStreamMessage(STREAM, ticket), sign_batch(chain, 1, items(1), mine))
        await until(lambda: stranger.heard == [CertificateRequest((chain,))])
        token = key.sign_publisher_certificate(STREAM, public, "", "x", "ws://x:1/links", later)
        await stranger.say(CertificateMessage(token, has_published_events=True), sign_batch(chain, 2, items(1), mine))
        await until(lambda: len(overlay.sinks["n00"].ids) == 1)
        assert node.counters.uncertified == 1


async def test_new_node_fetches_more_certificates_than_fit_into_a_send_queue():
    async with tracker() as url, LocalOverlay(url, link_bytes=250_000) as overlay:
        one = await overlay.add("n00")
        key, member, size = add_trusted_key(overlay, "n00"), one._memberships_by_stream[STREAM], 0
        for _ in range(700):
            public = Ed25519PrivateKey.generate().public_key().public_bytes_raw()
            token = key.sign_publisher_certificate(STREAM, public, "", "x", "ws://x:1/links", time.time() + 600)
            certificate = one._tracker_sessions.trusted_public_keys.verify_certificate(token, time.time())
            member.event_forwarder.add_publisher_certificate(certificate, token, "x", has_events=True)
            member.event_forwarder._publisher_chains_by_id[certificate.chain_id].newest_event_number = 5
            one._memberships_by_chain[certificate.chain_id] = member
            size += len(token)
        assert size > 250_000
        late = await overlay.add("late")
        late._tracker_sessions.trusted_public_keys.add_tracker_keys(key.export_jwks(), "http://a-test")
        await until(lambda: len(late._memberships_by_chain) == 700)
        assert late.counters.links_lost == one.counters.links_lost == 0
        assert late.counters.control_in_bytes < 2 * size


async def test_certificates_are_sent_only_to_peers_with_a_ticket(overlay):
    one = overlay.nodes["n01"]
    await one.wait_until_allowed_to_publish(STREAM)
    await one.publish_events(STREAM, items(3))
    await until(lambda: len(overlay.sinks["n00"].ids) == 3)
    chain = one._memberships_by_stream[STREAM].local_publisher_chain.chain_id
    late = await overlay.add("late")
    await until(lambda: len(overlay.sinks["late"].ids) == 3)
    assert (
        not late._memberships_by_stream[STREAM]
        .event_forwarder._publisher_chains_by_id[chain]
        .is_known_before_first_event
    )
    assert not overlay.sinks["late"].gaps
    node = overlay.nodes["n00"]
    node.add_stream("other", RecordingSink())
    node.set_consumer_count("other", 1)
    ticket = add_trusted_key(overlay, "n00").sign_link_ticket("other", "x", "n00", "e", time.time() + 600)
    async with RawPeer(node, "x", ticket) as stranger:
        await stranger.say(CertificateRequest((chain,)))
        await until(lambda: node.counters.misfit == 1)
        assert stranger.heard == []


async def test_flood_of_tokens_with_unknown_keys_aborts_only_its_link(overlay, monkeypatch):
    node, later = overlay.nodes["n00"], time.time() + 600

    async def learn():
        await asyncio.sleep(0.5)
        raise ValueError("a bug")

    monkeypatch.setattr(node._unverified_messages, "_refresh_keys", learn)
    ticket = add_trusted_key(overlay, "n00").sign_link_ticket(STREAM, "x", "n00", "e", later)
    unknown = TrackerSigningKey(Ed25519PrivateKey.generate()).sign_link_ticket(STREAM, "x", "n00", "e", later)
    async with RawPeer(node, "x", ticket) as stranger:
        with suppress(ConnectionClosed):
            await stranger.say(*[JoinStreamMessage(STREAM, unknown)] * 1_001)
        await until(lambda: node._link_manager.get("x") is None)
    await until(lambda: not len(node._unverified_messages))
    async with RawPeer(node, "x", ticket) as stranger:
        await stranger.say(JoinStreamMessage(STREAM, unknown))
        await until(lambda: stranger.heard == [LeaveStreamMessage(STREAM)])
    assert len(neighbors_of(node)) == 2


async def test_batch_with_an_expired_certificate_is_refused_only_if_a_tracker_could_renew_it(overlay):
    node = overlay.nodes["n00"]
    mine = Ed25519PrivateKey.generate()
    key = add_trusted_key(overlay, "n00")
    ticket = key.sign_link_ticket(STREAM, "x", "n00", "e", time.time() + 600)
    public = mine.public_key().public_bytes_raw()
    name = derive_chain_id(STREAM, "x", public)
    token = key.sign_publisher_certificate(STREAM, public, "", "x", "ws://x:1/links", time.time() + 600)
    async with RawPeer(node, "x", ticket) as stranger:
        await stranger.say(
            JoinStreamMessage(STREAM, ticket), CertificateMessage(token), sign_batch(name, 1, items(1), mine)
        )
        await until(lambda: len(overlay.sinks["n00"].ids) == 1)
        chain = node._memberships_by_stream[STREAM].event_forwarder._publisher_chains_by_id[name]
        ended = time.time() - 100
        object.__setattr__(chain.certificate, "expires_at", ended)
        await stranger.say(sign_batch(name, 2, items(1), mine))
        await until(lambda: len(overlay.sinks["n00"].ids) == 2)
        talk = node._tracker_sessions._clients_by_url[node._tracker_sessions._default_tracker_url]
        talk.answering_since -= 100
        await stranger.say(sign_batch(name, 3, items(1), mine))
        await until(lambda: node.counters.uncertified == 1)
        assert len(overlay.sinks["n00"].ids) == 2


async def test_node_ignores_outdated_neighbor_instructions_from_its_tracker(overlay):
    node = overlay.nodes["n00"]
    member = node._memberships_by_stream[STREAM]
    epoch, counter = member._tracker_epoch, member._last_instruction_number
    before = set(neighbors_of(node))
    ignored = node.counters.instructions_ignored
    node.apply_stream_instructions(STREAM, epoch, StreamInstructions(counter - 1), None)
    assert node.counters.instructions_ignored == ignored + 1
    node.apply_stream_instructions("unknown", epoch, StreamInstructions(counter + 1), None)
    await asyncio.sleep(0.05)
    assert set(neighbors_of(node)) == before
    assert (member._tracker_epoch, member._last_instruction_number) == (epoch, counter)


async def test_slow_sink_does_not_delay_forwarding_and_later_gets_everything():
    async with tracker() as url, LocalOverlay(url, store_queue_batches=5) as overlay:
        await overlay.grow(3)
        slow = overlay.sinks["n01"]
        slow.may_take = asyncio.Event()
        await overlay.nodes["n00"].wait_until_allowed_to_publish(STREAM)
        some = items(200, "n00")
        for item in some:
            await overlay.nodes["n00"].publish_events(STREAM, [item])
            await asyncio.sleep(0.006)
        await until(lambda: len(overlay.sinks["n02"].ids) == 200)
        assert slow.ids == []
        assert overlay.nodes["n01"].counters.parcels > 20
        assert len(overlay.nodes["n01"]._memberships_by_stream[STREAM].event_forwarder._delivery_queue) <= 6
        slow.may_take.set()
        await until(lambda: len(slow.ids) == 200)
        assert slow.ids == [item.event_id for item in some]
        assert not slow.gaps


async def test_events_evicted_before_a_slow_sink_took_them_are_reported_as_lost():
    async with tracker() as url, LocalOverlay(url, store_queue_batches=2, kept_bytes=3_000, gap_tries=2) as overlay:
        await overlay.grow(2)
        slow = overlay.sinks["n01"]
        slow.may_take = asyncio.Event()
        await overlay.nodes["n00"].wait_until_allowed_to_publish(STREAM)
        some = items(60, "n00")
        for item in some:
            await overlay.nodes["n00"].publish_events(STREAM, [item])
            await asyncio.sleep(0.006)
        await until(lambda: overlay.nodes["n01"].counters.items == 60)
        slow.may_take.set()
        await until(lambda: slow.ids and slow.ids[-1] == some[-1].event_id)
        assert len(slow.gaps) == 1
        _, first, last = slow.gaps[0]
        ids = [item.event_id for item in some]
        assert slow.ids == ids[: first - 1] + ids[last:]
        assert overlay.nodes["n01"].counters.gaps == 1


async def test_events_that_no_neighbor_has_are_fetched_from_the_publishing_node():
    async with tracker(improve_s=100.0) as url, LocalOverlay(url, gap_tries=5) as overlay:
        await overlay.grow(8)
        far = next(name for name in overlay.nodes if name not in neighbors_of(overlay.nodes["n00"]))
        if far == "n00":
            far = next(
                name for name in overlay.nodes if name != "n00" and name not in neighbors_of(overlay.nodes["n00"])
            )
        # Only the origin will have the middle batch.
        await overlay.nodes["n00"].wait_until_allowed_to_publish(STREAM)
        some = items(12, "n00")
        await overlay.nodes["n00"].publish_events(STREAM, some[:4])
        await until(lambda: len(overlay.sinks[far].ids) == 4)
        overlay.networks["n00"].silent.update(overlay.nodes)
        await overlay.nodes["n00"].publish_events(STREAM, some[4:8])
        # Stop the other nodes from recovering the gap, so that no neighbor can supply it.
        overlay.networks["n00"].silent.clear()
        for name in overlay.nodes:
            if name not in {"n00", far}:
                overlay.nodes[name]._memberships_by_stream[
                    STREAM
                ].event_forwarder._sequencer.pop_due_resend_requests = lambda now: []  # noqa: ARG005
        await overlay.nodes["n00"].publish_events(STREAM, some[8:])
        await until(lambda: len(overlay.sinks[far].ids) == 12, message=lambda: str(overlay.sinks[far].ids))
        assert overlay.sinks[far].ids == [item.event_id for item in some]
        assert overlay.nodes[far].counters.origins >= 1
        await until(lambda: "n00" not in {link.peer_id for link in overlay.nodes[far]._link_manager})


async def test_concurrently_published_events_share_batches(overlay):
    node = overlay.nodes["n00"]
    await node.wait_until_allowed_to_publish(STREAM)
    some = items(200, "n00")
    await asyncio.gather(*(node.publish_events(STREAM, [item]) for item in some))
    assert node.counters.published_items == 200
    assert node.counters.published <= 5
    await until(lambda: len(overlay.sinks["n01"].ids) == 200)
    assert overlay.sinks["n01"].ids == [item.event_id for item in some]
    many = items(100, "n00", size=3_000)
    before = node.counters.published
    await node.publish_events(STREAM, many)
    assert node.counters.published - before == 300_000 // (64 * 1024) + 1
    await until(lambda: len(overlay.sinks["n01"].ids) == 300)


async def test_events_of_a_cancelled_publish_are_still_sent(overlay):
    node = overlay.nodes["n00"]
    await node.wait_until_allowed_to_publish(STREAM)
    await node.publish_events(STREAM, items(1, "first"))
    task = asyncio.create_task(node.publish_events(STREAM, items(1, "second")))
    await asyncio.sleep(0)
    task.cancel()
    await node.publish_events(STREAM, items(1, "third"))
    await until(lambda: len(overlay.sinks["n01"].ids) == 3)


async def test_publishing_fails_without_a_tracker_for_an_unknown_stream_or_after_close():
    node = RelayNode(RelayConfig(node="lonely", port=0, trackers=("http://127.0.0.1:9",), dial_s=0.3))
    node.add_stream(STREAM, RecordingSink())
    await node.start()
    with pytest.raises(Overloaded, match="no tracker"):
        await node.wait_until_allowed_to_publish(STREAM)
    with pytest.raises(Overloaded):
        await node.publish_events(STREAM, items(1))
    with pytest.raises(NotFound):
        await node.wait_until_allowed_to_publish("other")
    await node.close()
    with pytest.raises(ShuttingDown):
        await node.wait_until_allowed_to_publish(STREAM)
    node.add_stream("more", RecordingSink())
    node.set_consumer_count(STREAM, 3)
    await node.remove_stream(STREAM)


async def get_publish_error(node, stream=STREAM):
    """Return why the node cannot publish, or "" if it can."""
    try:
        await node.wait_until_allowed_to_publish(stream)
    except (Forbidden, Overloaded) as error:
        return error.description
    return ""


async def wait_for_publish_error(node, expected):
    """Wait until the node's publish error contains `expected`, or until publishing works if that is ""."""
    async with asyncio.timeout(30):
        while (error := await get_publish_error(node)) != expected and not (expected and expected in error):
            await asyncio.sleep(0.02)


async def test_node_refused_from_a_stream_is_unavailable_until_readmitted(monkeypatch):
    async with tracker(heartbeat_s=0.5, rejoin_s=0.0) as url, LocalOverlay(url, dial_s=0.4) as overlay:
        await overlay.grow(3)
        node = overlay.nodes["n00"]
        await node.wait_until_allowed_to_publish(STREAM)
        with monkeypatch.context() as patched:
            patched.setattr(TrackerAccessControl, "get_join_refusal_reason", lambda *_: "not for you")
            await wait_for_publish_error(node, "not for you")
            assert not neighbors_of(node)
            with pytest.raises(Forbidden, match="not for you"):
                await node.publish_events(STREAM, items(1))
            await until(lambda: not node.is_stream_available(STREAM))
        await wait_for_publish_error(node, "")
        await overlay.linked()
        assert node.is_stream_available(STREAM)
        await node.publish_events(STREAM, items(1))
        await until(lambda: len(overlay.sinks["n01"].ids) == 1)


async def test_node_rejected_by_its_tracker_cannot_publish(monkeypatch):

    def turned_away(*_):
        raise Forbidden("no node of ours")

    async with tracker(heartbeat_s=0.5) as url, LocalOverlay(url) as overlay:
        node = await overlay.add("n00")
        await node.wait_until_allowed_to_publish(STREAM)
        with monkeypatch.context() as patched:
            patched.setattr(TrackerAccessControl, "check_node_owner", staticmethod(turned_away))
            await wait_for_publish_error(node, "refuses this node")
            assert not node.is_stream_available(STREAM)
        await wait_for_publish_error(node, "")
        assert node.is_stream_available(STREAM)


async def test_publishing_resumes_when_the_permission_returns(monkeypatch):
    async with tracker(heartbeat_s=0.5) as url, LocalOverlay(url) as overlay:
        node = await overlay.add("n00")
        await node.wait_until_allowed_to_publish(STREAM)
        with monkeypatch.context() as patched:
            patched.setattr(TrackerAccessControl, "get_publisher_client_id", lambda *_: None)
            await wait_for_publish_error(node, "does not let this node publish")
        await wait_for_publish_error(node, "")


async def test_publisher_waits_for_renewal_of_an_expired_certificate(overlay):
    """Without a tracker, the expired certificate stays in use."""
    late = await overlay.add("late", follows=False, on_demand=True, linger_s=1.0)
    await late.wait_until_allowed_to_publish(STREAM)
    own, talk = (
        late._memberships_by_stream[STREAM].local_publisher_chain,
        late._tracker_sessions._clients_by_url[late._tracker_sessions._default_tracker_url],
    )
    assert own.certificate_expires_at > time.time() + 100
    await until(lambda: late.health()["members"] == 0)
    own.certificate_token, own.certificate_expires_at = "of.long.ago", time.time() - 60
    talk.answering_since = None
    await late.wait_until_allowed_to_publish(STREAM)
    assert own.certificate_token == "of.long.ago"
    await until(lambda: own.certificate_token != "of.long.ago")  # replaced by the tracker's next reply
    await until(lambda: late.health()["members"] == 0)
    own.certificate_token, own.certificate_expires_at = "of.long.ago", time.time() - 60
    talk.answering_since = asyncio.get_running_loop().time() - 100
    await late.wait_until_allowed_to_publish(STREAM)
    assert own.certificate_token != "of.long.ago"
    assert own.certificate_expires_at > time.time() + 100


async def test_stream_becomes_unavailable_on_a_node_that_no_peer_can_reach():
    settings = {"heartbeat_s": 0.5, "unlinked_s": 0.2, "relink_s": 100.0}
    async with tracker(**settings) as url, LocalOverlay(url, dial_s=0.5) as overlay:
        for name in ("n00", "n01"):
            await overlay.add(name)
        lost = await overlay.add("n02", links_at="ws://127.0.0.1:9/links")
        assert lost.is_stream_available(STREAM)  # during the dial timeout
        member = lost._memberships_by_stream[STREAM]
        await until(lambda: member._last_instruction_number and not member.assigned_neighbors)
        await until(lambda: not lost.is_stream_available(STREAM))
        with pytest.raises(Overloaded, match="not linked"):
            await lost.wait_until_allowed_to_publish(STREAM)
        assert all(overlay.nodes[name].is_stream_available(STREAM) for name in ("n00", "n01"))
        assert not lost.is_stream_available("other")


async def test_node_that_lost_all_neighbors_is_unavailable_until_one_arrives():
    settings = {"heartbeat_s": 0.5, "silent_s": 100.0, "gone_s": 100.0, "unlinked_s": 100.0}
    async with tracker(**settings) as url, LocalOverlay(url, dial_s=0.5) as overlay:
        await overlay.grow(2)
        node = overlay.nodes["n01"]
        await node.wait_until_allowed_to_publish(STREAM)
        await overlay.lose("n00")
        await until(lambda: not node.is_stream_available(STREAM))
        with pytest.raises(Overloaded, match="not linked"):
            await node.wait_until_allowed_to_publish(STREAM)
        await overlay.add("n02")
        await until(lambda: node.is_stream_available(STREAM))
        await node.wait_until_allowed_to_publish(STREAM)


async def test_only_node_of_a_stream_is_available_even_without_its_tracker():
    async with LocalOverlay(dial_s=0.3) as overlay:
        async with tracker() as url:
            overlay.trackers = (url,)
            node = await overlay.add("n00", follows=False)
            assert node.is_stream_available(STREAM)
            node.set_consumer_count(STREAM, 1)
            assert node.is_stream_available(STREAM)
            await node.wait_until_allowed_to_publish(STREAM)
            await asyncio.sleep(0.6)  # twice the dial timeout
            assert node.is_stream_available(STREAM)
        await until(lambda: node.health()["tracker_trouble"])
        await asyncio.sleep(0.6)
        assert node.is_stream_available(STREAM)
        await node.wait_until_allowed_to_publish(STREAM)


async def test_expired_token_keeps_the_link_but_a_forged_one_closes_it(overlay):
    node, later = overlay.nodes["n00"], time.time() + 600
    key = add_trusted_key(overlay, "n00")
    forger = TrackerSigningKey(Ed25519PrivateKey.generate())
    forger.kid = key.kid
    ticket = key.sign_link_ticket(STREAM, "x", "n00", "e", later)
    async with RawPeer(node, "x", ticket) as stranger:
        ended = time.time() - 60
        await stranger.say(
            JoinStreamMessage(STREAM, key.sign_link_ticket(STREAM, "x", "n00", "e", ended)),
            CertificateMessage(key.sign_publisher_certificate(STREAM, bytes(32), "", "x", "ws://x", ended)),
        )
        await until(lambda: (node.counters.links_refused, node.counters.certificates_refused) == (1, 1))
        await until(lambda: stranger.heard == [LeaveStreamMessage(STREAM)])
        with suppress(ConnectionClosed):
            await stranger.say(JoinStreamMessage(STREAM, forger.sign_link_ticket(STREAM, "x", "n00", "e", later)))
        await until(lambda: stranger.link.close_code == 1002)
    assert node.counters.links_refused == 2


async def test_removed_stream_is_left_and_its_idle_links_close(overlay):
    await overlay.nodes["n00"].remove_stream(STREAM)
    await until(lambda: "n00" not in neighbors_of(overlay.nodes["n01"]))
    await until(lambda: overlay.nodes["n00"].health()["links"] == 0)
    await overlay.nodes["n00"].remove_stream(STREAM)
    assert overlay.nodes["n00"].build_status_report([]).carries == ()


async def test_pending_events_are_sent_before_a_stream_is_removed(overlay):
    one = overlay.nodes["n00"]
    await one.wait_until_allowed_to_publish(STREAM)
    published = [asyncio.create_task(one.publish_events(STREAM, items(1))) for _ in range(3)]
    await asyncio.sleep(0)
    await one.remove_stream(STREAM)
    async with asyncio.timeout(30):
        await asyncio.gather(*published)
    await until(lambda: len(overlay.sinks["n01"].ids) == 3)


async def test_node_that_left_an_idle_stream_rejoins_it_to_deliver_a_late_publish(overlay):
    """A slow store can delay `publish` until the node has left the stream."""
    late = await overlay.add("late", follows=False, on_demand=True, linger_s=1.0)
    await late.wait_until_allowed_to_publish(STREAM)
    await until(lambda: late.health()["members"] == 0)
    await late.publish_events(STREAM, items(1))
    await until(lambda: len(overlay.sinks["n01"].ids) == 1)


async def test_events_of_a_publisher_that_exits_right_after_publishing_reach_all_nodes(overlay):
    short = await overlay.add("short", follows=False)
    await short.wait_until_allowed_to_publish(STREAM)
    await short.publish_events(STREAM, items(2))
    await short.remove_stream(STREAM)
    await short.close()
    del overlay.nodes["short"]
    await until(lambda: all(len(overlay.sinks[name].ids) == 2 for name in overlay.nodes))


async def test_events_sent_to_a_dead_neighbor_are_resent_to_a_new_one_before_leaving_the_stream():
    async with tracker() as url, LocalOverlay(url) as overlay:
        await overlay.grow(2)
        node = overlay.nodes["n00"]
        await node.wait_until_allowed_to_publish(STREAM)
        overlay.networks["n00"].silent.add("n01")
        await node.publish_events(STREAM, items(2))
        await overlay.lose("n01")
        await until(lambda: not neighbors_of(node))
        ending = asyncio.create_task(node.remove_stream(STREAM))
        await overlay.add("n02")
        await ending
        await until(lambda: len(overlay.sinks["n02"].ids) == 2)
        assert not overlay.sinks["n02"].gaps


async def test_one_link_carries_all_streams_of_two_nodes(overlay):
    for name in ("n00", "n01"):
        overlay.nodes[name].add_stream("more", RecordingSink())
        overlay.nodes[name].set_consumer_count("more", 1)
    links = overlay.nodes["n00"]._link_manager
    await until(lambda: "n01" in overlay.nodes["n00"]._memberships_by_stream["more"].event_forwarder.neighbor_links)
    assert len(links) == 2
    link = links.get("n01")
    await overlay.nodes["n00"].remove_stream("more")
    await asyncio.sleep(0.2)
    assert links.get("n01") is link
    assert "n01" in neighbors_of(overlay.nodes["n00"])


async def test_neighbor_with_a_wrong_address_is_reported_unreachable(overlay):
    node = overlay.nodes["n00"]
    member = node._memberships_by_stream[STREAM]
    wanted = (*member.assigned_neighbors.values(), NeighborContact("zz", "ws://127.0.0.1:9/links", "a.b.c"))
    node.apply_stream_instructions(
        STREAM, member._tracker_epoch, StreamInstructions(member._last_instruction_number + 1, wanted), None
    )
    await until(lambda: member.build_status_report().neighbours.get("zz", 1) is None)
    await until(lambda: node.counters.dials_failed >= 2)
    node.apply_stream_instructions(
        STREAM,
        member._tracker_epoch,
        StreamInstructions(member._last_instruction_number + 1, wanted[:2]),
        None,
    )
    await until(lambda: "zz" not in node._link_manager._dial_tasks)
    assert "zz" not in member.build_status_report().neighbours


async def test_neighbor_that_never_dials_is_reported_unreachable():
    async with tracker() as url, LocalOverlay(url, dial_s=0.4) as overlay:
        node = await overlay.add("n00")
        member = node._memberships_by_stream[STREAM]
        await until(lambda: node.counters.instructions)
        wanted = (NeighborContact("a0", "ws://127.0.0.1:9/links", "a.b.c"),)
        node.apply_stream_instructions(
            STREAM,
            member._tracker_epoch,
            StreamInstructions(member._last_instruction_number + 1, wanted),
            None,
        )
        assert "a0" not in member.build_status_report().neighbours
        await until(lambda: member.unreachable_neighbors == {"a0"})
        assert node.counters.dials_failed == 0


async def test_shared_link_carries_only_the_streams_that_both_ends_have_joined(overlay):
    bystander = await overlay.add("on-demand", on_demand=True)
    await overlay.linked()
    sink = RecordingSink()
    for name, recorder in (("n00", RecordingSink()), ("n01", sink)):
        overlay.nodes[name].add_stream("more", recorder)
        overlay.nodes[name].set_consumer_count("more", 1)
    publisher = overlay.nodes["n00"]
    bystander.add_stream("more", RecordingSink())
    await publisher.wait_until_allowed_to_publish("more")
    await publisher.publish_events("more", items(5, size=10_000))
    await until(lambda: len(sink.ids) == 5)

    await publisher.wait_until_allowed_to_publish(STREAM)
    await publisher.publish_events(STREAM, items(1, "marker"))
    await until(lambda: overlay.sinks["on-demand"].ids)
    assert bystander.counters.data_in_bytes < 10_000


async def test_node_adopts_the_delay_that_its_tracker_estimates(overlay):
    """The estimate decides how long the node waits before it asks for a missing item."""
    node = overlay.nodes["n00"]
    member = node._memberships_by_stream[STREAM]
    instructions = StreamInstructions(
        member._last_instruction_number, tuple(member.assigned_neighbors.values()), p99_ms=432.0
    )
    node.apply_stream_instructions(STREAM, member._tracker_epoch, instructions, None)
    assert member.event_forwarder._sequencer.delivery_delay_p99_ms == 432.0
