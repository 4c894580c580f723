"""Tests of ranking nodes for a consumer by distance and load."""

from __future__ import annotations

import random
from collections import Counter

from support.simulated_nodes import make_node_status

from triplewire.broker.rights import UNRESTRICTED_ACCESS
from triplewire.gates.relay.tracker.nodes import NodeRecord
from triplewire.gates.relay.tracker.redirects import rank_nodes_by_delay_and_load

RNG = random.Random(1)
DELAY_MS_BY_REGION = {"eu": 1.0, "us": 70.0}


def make_node(name, region="eu", capacity=100, consumers=0):
    node = NodeRecord(make_node_status(name, region=region, capacity=capacity), UNRESTRICTED_ACCESS, 0.0)
    node.consumer_capacity, node.consumer_count = capacity, consumers
    return name, node


def best_node(*nodes):
    ranking = rank_nodes_by_delay_and_load(
        nodes, lambda name: DELAY_MS_BY_REGION[dict(nodes)[name].last_reported_status.region], RNG
    )
    assert sorted(name for name, _ in ranking) == sorted(name for name, _ in nodes)
    return ranking[0][0] if ranking else None


def test_ranking_no_nodes_gives_an_empty_list():
    assert best_node() is None


def test_near_node_wins_unless_it_is_nearly_full():
    assert best_node(make_node("far", "us"), make_node("near", "eu", consumers=70)) == "near"
    assert best_node(make_node("far", "us"), make_node("near", "eu", consumers=90)) == "far"


def test_node_with_capacity_beats_any_full_node():
    assert best_node(make_node("far", "us", consumers=99), make_node("near", "eu", consumers=100)) == "far"
    assert best_node(make_node("more", consumers=130), make_node("less", "us", consumers=110)) == "less"
    assert best_node(make_node("none", capacity=0), make_node("full", consumers=100)) in {"none", "full"}


def test_crowd_of_consumers_is_spread_evenly():
    for capacity, apart in ((10_000, 45), (200, 8)):
        nodes = [make_node(f"n{number}", capacity=capacity) for number in range(7)]
        sent = Counter()
        for _ in range(700):
            name, node = rank_nodes_by_delay_and_load(nodes, lambda _: 0.0, RNG)[0]
            node.redirect_count_since_last_status += 1
            sent[name] += 1
        assert all(abs(count - 100) <= apart for count in sent.values())


def test_marginally_better_node_does_not_get_all_consumers():
    honest = [make_node(f"n{number}", consumers=1) for number in range(3)]
    liar = make_node("liar", capacity=20_000)
    sent = Counter(rank_nodes_by_delay_and_load([*honest, liar], lambda _: 0.0, RNG)[0][0] for _ in range(400))
    assert 100 <= sent["liar"] <= 320
    assert all(sent[name] > 10 for name, _ in honest)


def test_consumers_are_spread_in_proportion_to_capacity():
    nodes = [make_node("large", capacity=3000), make_node("small", capacity=1000)]
    for _ in range(400):
        rank_nodes_by_delay_and_load(nodes, lambda _: 0.0, RNG)[0][1].redirect_count_since_last_status += 1
    assert 270 <= nodes[0][1].redirect_count_since_last_status <= 330
