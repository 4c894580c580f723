"""Tests of delay estimates from link measurements, region medians and region labels."""

from __future__ import annotations

import math

import pytest
from hypothesis import given
from hypothesis import strategies as st

from triplewire.gates.relay.overlays import delays as module
from triplewire.gates.relay.overlays.delays import NodeDelayEstimator


@pytest.fixture
def delays():
    """Provide an estimator with four nodes in each of two regions, and one node without a region."""
    estimator = NodeDelayEstimator()
    for number in range(4):
        estimator.set_region(f"eu{number}", "eu")
        estimator.set_region(f"us{number}", "us")
    estimator.set_region("somewhere", "")
    return estimator


def report_from_both_ends(delays, a, b, rtt_ms):
    delays.report_rtt(a, b, rtt_ms)
    delays.report_rtt(b, a, rtt_ms)


def test_unmeasured_delay_is_low_within_a_region_and_high_between_regions(delays):
    assert delays.estimate_delay_ms("eu0", "eu1") == 0.1
    assert delays.estimate_delay_ms("eu0", "us1") == 70.0
    assert delays.estimate_delay_ms("eu0", "somewhere") == 70.0
    assert delays.estimate_delay_ms("somewhere", "nobody") == 70.0
    assert delays.get_measured_delay_ms("eu0", "eu1") is None


def test_two_nodes_without_a_region_get_the_cross_region_default_delay(delays):
    delays.set_region("elsewhere", "")
    assert delays.estimate_delay_ms("elsewhere", "somewhere") == 70.0


def test_link_delay_is_half_of_the_larger_reported_round_trip(delays):
    delays.report_rtt("eu0", "us0", 80.0)
    delays.report_rtt("us0", "eu0", 90.0)

    assert delays.get_measured_delay_ms("eu0", "us0") == 45.0
    assert delays.estimate_delay_ms("eu0", "us0") == delays.estimate_delay_ms("us0", "eu0") == 45.0


def test_low_round_trip_reported_by_one_end_does_not_lower_the_link_delay_estimate(delays):
    delays.report_rtt("us0", "eu0", 0.0)
    assert delays.get_measured_delay_ms("eu0", "us0") == 0.1
    assert delays.estimate_delay_ms("eu0", "us0") == 70.0

    delays.report_rtt("eu0", "us0", 80.0)
    assert delays.estimate_delay_ms("eu0", "us0") == 40.0


def test_high_round_trip_reported_by_one_end_raises_the_link_delay_estimate(delays):
    delays.report_rtt("eu1", "eu0", 300.0)
    assert delays.estimate_delay_ms("eu0", "eu1") == 150.0
    delays.report_rtt("eu0", "eu1", 0.2)
    assert delays.estimate_delay_ms("eu0", "eu1") == 150.0


def test_estimated_delay_is_never_below_the_same_region_default(delays):
    report_from_both_ends(delays, "eu0", "us0", 0.0)
    assert delays.estimate_delay_ms("eu0", "us0") == 0.1


def test_median_of_three_independent_links_sets_the_region_delay(delays):
    report_from_both_ends(delays, "eu0", "us0", 80.0)
    report_from_both_ends(delays, "eu1", "us1", 84.0)
    assert delays.estimate_delay_ms("eu3", "us3") == 70.0

    report_from_both_ends(delays, "eu2", "us2", 300.0)
    delays.set_region("new", "us")
    assert (
        delays.estimate_delay_ms("eu3", "us3")
        == delays.estimate_delay_ms("us3", "eu3")
        == delays.estimate_delay_ms("new", "eu3")
        == 42.0
    )
    assert delays.estimate_delay_ms("eu0", "us0") == 40.0


def test_one_node_cannot_set_the_delay_between_two_regions(delays):
    for number in range(4):
        report_from_both_ends(delays, "eu0", f"us{number}", 1.0)
    assert delays.estimate_delay_ms("eu1", "us1") == 70.0


def test_one_sided_reports_do_not_affect_region_delays(delays):
    for number in range(4):
        delays.report_rtt(f"eu{number}", f"us{number}", 1.0)
    delays.set_region("new", "eu")
    assert delays.estimate_delay_ms("new", "us0") == 70.0


def test_region_delay_follows_new_measurements(delays):
    for rtt_ms in (80.0, 120.0):
        for number in range(3):
            report_from_both_ends(delays, f"eu{number}", f"us{number}", rtt_ms)
    assert delays.estimate_delay_ms("eu3", "us3") == 60.0


def test_measurements_within_a_region_replace_its_default_delay(delays):
    for at in range(4, 8):
        delays.set_region(f"eu{at}", "eu")
    for at in (0, 2, 4):
        report_from_both_ends(delays, f"eu{at}", f"eu{at + 1}", 20.0)
    assert delays.estimate_delay_ms("eu6", "eu7") == 10.0


def test_removed_link_keeps_its_delay_estimate_only_if_both_ends_measured_it(delays):
    report_from_both_ends(delays, "eu0", "us0", 80.0)
    delays.report_rtt("eu1", "us1", 300.0)
    for number in range(2):
        delays.remove_link(f"eu{number}", f"us{number}")

    assert delays.get_measured_delay_ms("eu0", "us0") is None
    assert delays.estimate_delay_ms("eu0", "us0") == 40.0
    assert delays.estimate_delay_ms("eu1", "us1") == 70.0
    delays.remove_link("eu0", "us0")
    delays.remove_link("eu0", "nobody")


def test_removed_node_loses_its_reports_and_region(delays):
    report_from_both_ends(delays, "eu0", "us0", 80.0)
    delays.report_rtt("us1", "eu0", 80.0)
    delays.remove_node("eu0")
    delays.remove_node("eu0")

    assert delays.get_measured_delay_ms("us0", "eu0") is None
    assert delays.get_measured_delay_ms("us1", "eu0") is None
    assert delays.estimate_delay_ms("eu0", "us1") == 70.0
    delays.set_region("eu0", "us")
    assert delays.estimate_delay_ms("eu0", "us1") == 0.1


def test_reports_about_unknown_nodes_or_oneself_are_ignored(delays):
    delays.report_rtt("eu0", "nobody", 1.0)
    delays.report_rtt("nobody", "eu0", 1.0)
    delays.report_rtt("eu0", "eu0", 1.0)
    assert delays.get_measured_delay_ms("eu0", "nobody") is None
    assert delays.get_measured_delay_ms("eu0", "eu0") is None


@pytest.mark.parametrize("rtt_ms", [-0.1, math.nan, math.inf])
def test_negative_or_infinite_round_trip_is_refused(delays, rtt_ms):
    with pytest.raises(ValueError, match=r"round-trip time"):
        delays.report_rtt("eu0", "us0", rtt_ms)


@pytest.mark.parametrize(("same", "other"), [(0.0, 70.0), (80.0, 70.0), (0.1, math.inf)])
def test_inconsistent_default_delays_are_refused(same, other):
    with pytest.raises(ValueError, match="same_region_ms"):
        NodeDelayEstimator(same_region_delay_ms=same, cross_region_delay_ms=other)


def test_number_of_region_pairs_is_bounded(monkeypatch):
    monkeypatch.setattr(module, "MAX_REGION_PAIRS", 10)
    delays = NodeDelayEstimator()
    for number in range(40):
        for node in (f"a{number}", f"b{number}"):
            delays.set_region(node, f"region {node}")
        report_from_both_ends(delays, f"a{number}", f"b{number}", 10.0)
        delays.remove_link(f"a{number}", f"b{number}")
    assert delays.estimate_delay_ms("a0", "b0") == 70.0
    assert delays.estimate_delay_ms("a39", "b39") == 5.0


node_names = st.sampled_from("abcdef")
rtt_reports = st.tuples(node_names, node_names, st.sampled_from([0.0, 0.2, 30.0, 140.0, 900.0]))


def test_node_is_flagged_as_overstating_only_if_its_round_trip_clearly_exceeds_its_peers(delays):
    delays.report_rtt("eu0", "us0", 60_000.0)
    assert delays.is_overstating_rtt("eu0", "us0")
    assert not delays.is_overstating_rtt("us0", "eu0")
    delays.report_rtt("us0", "eu0", 140.0)
    assert delays.is_overstating_rtt("eu0", "us0")
    assert not delays.is_overstating_rtt("us0", "eu0")
    for here, there in ((150.0, 140.0), (140.0, 150.0), (0.3, 2.2)):
        delays.report_rtt("eu0", "us0", here)
        delays.report_rtt("us0", "eu0", there)
        assert not delays.is_overstating_rtt("eu0", "us0")
        assert not delays.is_overstating_rtt("us0", "eu0")
    delays.remove_link("eu0", "us0")
    assert not delays.is_overstating_rtt("eu0", "us0")


@given(st.dictionaries(node_names, st.sampled_from(["", "eu", "us"])), st.lists(rtt_reports))
def test_understating_a_round_trip_never_lowers_the_estimate(regions, reports):
    honest, lying = NodeDelayEstimator(), NodeDelayEstimator()
    for delays in (honest, lying):
        for node in "abcdef":
            delays.set_region(node, regions.get(node, ""))
        for node, peer, rtt_ms in reports:
            if node != "a":
                delays.report_rtt(node, peer, rtt_ms)
    true_ms = {peer: rtt_ms for node, peer, rtt_ms in reports if node != "a" and peer == "a"}
    for delays, share in ((honest, 1.0), (lying, 0.0)):
        for node, rtt_ms in true_ms.items():
            delays.report_rtt("a", node, share * rtt_ms)
    for node in true_ms.keys() - {"a"}:
        assert lying.estimate_delay_ms("a", node) == honest.estimate_delay_ms("a", node)


@given(
    st.lists(
        st.tuples(st.sampled_from(["place", "forget", "report", "cut"]), node_names, node_names, st.floats(0, 500))
    )
)
def test_estimates_are_symmetric_and_positive(calls):
    delays = NodeDelayEstimator()
    for call, node, peer, rtt_ms in calls:
        match call:
            case "place":
                delays.set_region(node, peer)
            case "forget":
                delays.remove_node(node)
            case "report":
                delays.report_rtt(node, peer, rtt_ms)
            case "cut":
                delays.remove_link(node, peer)
        assert delays.estimate_delay_ms(node, peer) == delays.estimate_delay_ms(peer, node) >= 0.1
    for node in "abcdef":
        delays.remove_node(node)
    assert all(delays.get_measured_delay_ms(a, b) is None for a in "abcdef" for b in "abcdef")
