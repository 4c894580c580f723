"""Tests of the nodes to which a tracker redirects consumers, with simulated nodes."""

from __future__ import annotations

from collections import Counter

import pytest
from support.simulated_nodes import (
    OnlyAnnPolicy,
    TrackerSimulation,
    make_node_status,
    make_overlay,
)

from triplewire.broker.rights import UNRESTRICTED_ACCESS, Access

pytestmark = pytest.mark.slow


def test_resuming_consumers_are_redirected_to_nodes_that_joined_before_their_position():
    world = TrackerSimulation()
    world.join("old", region="far")
    world.step(1.0)
    position = world.now
    world.step(1.0)
    world.join("new", region="near")
    world.settle()

    def choose(**options):
        redirector = world.tracking.consumer_redirector
        return {redirector.choose_node("S", "near", count_as_load=False, **options)[0] for _ in range(20)}

    assert "new" in choose()
    assert "new" in choose(resumes_from=world.now)
    assert choose(resumes_from=position) == {"old"}
    assert choose(resumes_from=position, avoid=["old"]) == {"new"}


def test_consumers_are_redirected_to_nodes_in_the_stream_before_nodes_that_only_offer_it():
    world = TrackerSimulation()
    assert world.tracking.consumer_redirector.choose_node("S") is None
    carrier = make_node_status("carrier", streams={}, carries=("S",))
    world.tracking.handle_node_status(carrier, UNRESTRICTED_ACCESS, world.now)
    assert world.tracking.consumer_redirector.choose_node("S") == ("carrier", "http://carrier.example:8001")
    assert world.tracking.consumer_redirector.choose_node("S", avoid=["carrier"]) is None
    world.tracking.handle_node_status(make_node_status("silent", streams_at=""), UNRESTRICTED_ACCESS, world.now)
    assert world.tracking.consumer_redirector.choose_node("S") == ("carrier", "http://carrier.example:8001")
    world.tracking.handle_node_status(make_node_status("member"), UNRESTRICTED_ACCESS, world.now)
    assert world.tracking.consumer_redirector.choose_node("S") == ("member", "http://member.example:8001")
    for avoided in ("member", "http://member.example:8001"):
        assert world.tracking.consumer_redirector.choose_node("S", avoid=[avoided]) == (
            "carrier",
            "http://carrier.example:8001",
        )
    assert (world.tracking.counters.sent, world.tracking.counters.not_sent) == (5, 2)


def test_node_without_links_is_the_last_choice_for_consumer_redirects():
    world = TrackerSimulation()
    for number in range(12):
        world.join(f"n{number:03}", reaches=lambda *pair: "bad" not in pair, more={"consumers": 500})
    world.join("bad", reaches=lambda *pair: "bad" not in pair)
    world.run(10)
    best = world.tracking.consumer_redirector.choose_node
    assert "bad" not in {best("S")[0] for _ in range(300)}
    honest = [name for name in world.nodes if name != "bad"]
    assert best("S", avoid=honest)[0] == "bad"
    world.tracking.handle_node_status(
        make_node_status("carrier", streams={}, carries=("S",)), UNRESTRICTED_ACCESS, world.now
    )
    assert best("S", avoid=honest)[0] == "carrier"
    for name in honest:
        world.tracking.nodes.get(name).consumer_count = 10_000
    assert best("S", avoid=["carrier"])[0] != "bad"


def test_consumers_are_redirected_to_nodes_in_the_stream_even_if_none_has_links_yet():
    world = TrackerSimulation()
    for name in "ab":
        world.tracking.handle_node_status(make_node_status(name), UNRESTRICTED_ACCESS, world.now)
    world.tracking.handle_node_status(
        make_node_status("carrier", streams={}, carries=("S",)), UNRESTRICTED_ACCESS, world.now
    )
    assert {world.tracking.consumer_redirector.choose_node("S")[0] for _ in range(40)} == {"a", "b"}


def test_consumer_is_redirected_to_a_node_offering_the_stream_if_the_joined_nodes_are_full():
    world = TrackerSimulation()
    world.tracking.handle_node_status(make_node_status("member", capacity=2), UNRESTRICTED_ACCESS, world.now)
    world.tracking.handle_node_status(
        make_node_status("carrier", streams={}, carries=("S",), capacity=3), UNRESTRICTED_ACCESS, world.now
    )
    sent = [world.tracking.consumer_redirector.choose_node("S")[0] for _ in range(10)]
    assert sent[:5] == ["member", "member", "carrier", "carrier", "carrier"]
    assert Counter(sent[5:]) == {"member": 2, "carrier": 3}


def test_consumers_are_spread_over_near_nodes_in_a_large_overlay():
    world = make_overlay(400, regions=4, silent_s=1000.0)
    sent = Counter(world.tracking.consumer_redirector.choose_node("S", "r1")[0] for _ in range(1000))
    near = {f"n{number:03}" for number in range(400) if number % 4 == 1}
    assert set(sent) <= near
    assert len(sent) >= 90
    assert max(sent.values()) <= 25


def test_redirect_checks_the_permission_of_only_the_chosen_node():
    asked = []

    class Asked(OnlyAnnPolicy):
        def get_join_refusal_reason(self, stream, who):
            asked.append(who)
            return super().get_join_refusal_reason(stream, who)

    world = TrackerSimulation(judge=Asked())
    for number in range(40):
        who = Access("ann" if number % 4 else "bob")
        world.tracking.handle_node_status(
            make_node_status(f"n{number}", streams={}, carries=("T",), capacity=1000), who, world.now
        )
    asked.clear()
    sent = {world.tracking.consumer_redirector.choose_node("T")[0] for _ in range(20)}
    assert all(int(name[1:]) % 4 for name in sent)
    assert len(asked) == 20
    asked.clear()
    world.judge.allowed = frozenset()  # The offering nodes lose their permission.
    assert (
        world.tracking.consumer_redirector.choose_node("T", avoid=[f"n{number}" for number in range(40) if number != 5])
        is None
    )
    assert len(asked) == 1


def test_redirect_checks_each_forbidden_node_about_once():
    asked = []

    class Asked(OnlyAnnPolicy):
        def get_join_refusal_reason(self, stream, who):
            asked.append(who)
            return super().get_join_refusal_reason(stream, who)

    world = TrackerSimulation(judge=Asked(), client_nodes=0)
    for number in range(1000):
        status = make_node_status(f"n{number}", streams={}, carries=("T",))
        world.tracking.handle_node_status(status, Access("ann"), world.now)
    asked.clear()
    world.judge.allowed = frozenset()
    assert world.tracking.consumer_redirector.choose_node("T") is None
    assert len(asked) <= 1000 + 256
