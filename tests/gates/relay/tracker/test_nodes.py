"""Tests of the tracker's node table: timeouts, ownership of IDs, rate limits and load."""

from __future__ import annotations

import contextlib
from dataclasses import replace

import pytest
from support.simulated_nodes import AllowAllPolicy, make_node_status

from triplewire.broker.config.overlay import TrackerConfig
from triplewire.broker.errors import Conflict, NotFound, TooManyRequests
from triplewire.broker.rights import UNRESTRICTED_ACCESS, Access
from triplewire.gates.relay.overlays.delays import NodeDelayEstimator
from triplewire.gates.relay.protocol.statuses import NodeStreamStatus
from triplewire.gates.relay.tracker.nodes import NodeTable

CONFIG = TrackerConfig(silent_s=8.0, gone_s=2.0, nodes=3, statuses_per_s=10.0)


def make_table(**settings):
    return NodeTable(replace(CONFIG, **settings), NodeDelayEstimator(), AllowAllPolicy())


def test_node_that_sends_no_status_within_the_silence_timeout_is_reported_dead():
    found = make_table()
    found.store_status(make_node_status("a"), UNRESTRICTED_ACCESS, 0.0)
    found.store_status(make_node_status("b"), UNRESTRICTED_ACCESS, 5.0)
    found.store_status(make_node_status("a", number=2), UNRESTRICTED_ACCESS, 6.0)
    for now in (3.0, 6.0, 9.0, 11.0, 12.9):
        assert found.find_dead_nodes(now) == []
    assert found.find_dead_nodes(13.0) == ["b"]
    assert found.find_dead_nodes(14.0) == ["b", "a"]


def test_time_during_which_the_tracker_was_stalled_does_not_count_toward_node_timeouts():
    found = make_table()
    assert found.find_dead_nodes(0.0) == []
    for name, now in (("a", 0.0), ("b", 1.0), ("c", 2.0)):
        found.store_status(make_node_status(name), UNRESTRICTED_ACCESS, now)
    found.open_instruction_stream("c", "i")
    found.close_instruction_stream(found.get("c"), 2.0)
    assert found.find_dead_nodes(3.0) == []
    assert found.find_dead_nodes(60.0) == []
    found.store_status(make_node_status("a", number=2), UNRESTRICTED_ACCESS, 60.0)
    assert found.find_dead_nodes(61.0) == ["c"]
    found.remove("c")
    assert found.find_dead_nodes(64.0) == []
    assert found.find_dead_nodes(66.0) == ["b"]


def test_node_is_reported_dead_if_its_last_sse_connection_stays_closed_past_the_timeout():
    found = make_table()
    for name in ("a", "b", "c"):
        found.store_status(make_node_status(name), UNRESTRICTED_ACCESS, 0.0)
        found.open_instruction_stream(name, "i")
    found.open_instruction_stream("c", "i")
    for name in ("a", "b", "c"):
        found.close_instruction_stream(found.get(name), 1.0)
    found.open_instruction_stream("b", "i")
    assert found.find_dead_nodes(2.9) == []
    assert found.find_dead_nodes(3.0) == ["a"]


def test_node_id_belongs_to_one_process_while_that_is_alive():
    found = make_table()
    found.store_status(make_node_status("a", "1"), UNRESTRICTED_ACCESS, 0.0)
    with pytest.raises(Conflict, match="another process") as refused:
        found.must_replace_node_record(make_node_status("a", "2"), UNRESTRICTED_ACCESS)
    assert (refused.value.code, refused.value.status) == ("node_in_use", 409)
    found.open_instruction_stream("a", "1")
    with pytest.raises(Conflict):
        found.must_replace_node_record(make_node_status("a", "2"), UNRESTRICTED_ACCESS)
    with pytest.raises(Conflict):
        found.open_instruction_stream("a", "2")
    found.close_instruction_stream(found.get("a"), 1.0)
    assert found.must_replace_node_record(make_node_status("a", "2"), UNRESTRICTED_ACCESS)
    assert not found.must_replace_node_record(make_node_status("a", "1", number=5), UNRESTRICTED_ACCESS)
    assert not found.must_replace_node_record(make_node_status("b", "2"), UNRESTRICTED_ACCESS)


def test_status_with_a_new_link_url_requires_replacing_the_nodes_record():
    found = make_table()
    found.store_status(make_node_status("a"), UNRESTRICTED_ACCESS, 0.0)
    assert found.must_replace_node_record(make_node_status("a", links_at="ws://elsewhere/links"), UNRESTRICTED_ACCESS)


def test_new_nodes_beyond_the_total_node_limit_are_refused():
    found = make_table()
    for name in ("a", "b", "c"):
        assert not found.must_replace_node_record(make_node_status(name), UNRESTRICTED_ACCESS)
        found.store_status(make_node_status(name), UNRESTRICTED_ACCESS, 0.0)
    with pytest.raises(TooManyRequests, match=r"tracker\.nodes"):
        found.must_replace_node_record(make_node_status("d"), UNRESTRICTED_ACCESS)
    assert not found.must_replace_node_record(make_node_status("a"), UNRESTRICTED_ACCESS)
    found.remove("b")
    assert not found.must_replace_node_record(make_node_status("d"), UNRESTRICTED_ACCESS)


def test_new_nodes_beyond_the_per_client_node_limit_are_refused():
    found = make_table(client_nodes=2, nodes=100)
    ann, bob = Access("ann"), Access("bob")
    for name in ("a", "b"):
        assert not found.must_replace_node_record(make_node_status(name), ann)
        found.store_status(make_node_status(name), ann, 0.0)
    with pytest.raises(TooManyRequests, match=r"'ann' has 2 nodes.*tracker\.client_nodes"):
        found.must_replace_node_record(make_node_status("c"), ann)
    assert not found.must_replace_node_record(make_node_status("a"), ann)
    assert not found.must_replace_node_record(make_node_status("c"), bob)
    assert not found.must_replace_node_record(make_node_status("c"), Access("ann", issuer="another"))
    found.store_status(make_node_status("b", number=1), ann, 0.0)
    found.remove("b")
    assert not found.must_replace_node_record(make_node_status("c"), ann)
    found.remove("a")
    assert not found._node_counts_by_owner
    for number in range(10):
        for who in (UNRESTRICTED_ACCESS, Access(f"client-{number}")):
            assert not found.must_replace_node_record(make_node_status(f"n{number}{who.client_id}"), who)
            found.store_status(make_node_status(f"n{number}{who.client_id}"), who, 0.0)
    free = make_table(client_nodes=0, nodes=100)
    for number in range(50):
        assert not free.must_replace_node_record(make_node_status(f"n{number}"), ann)
        free.store_status(make_node_status(f"n{number}"), ann, 0.0)


def test_node_status_with_an_outdated_sequence_number_is_ignored():
    found = make_table()
    found.store_status(make_node_status("a", number=7, region="eu"), UNRESTRICTED_ACCESS, 0.0)
    for number in (6, 7):
        node, is_new = found.store_status(make_node_status("a", number=number, region="us"), UNRESTRICTED_ACCESS, 1.0)
        assert not is_new
        assert (node.last_reported_status.region, node.last_seen_at) == ("eu", 0.0)
    node, is_new = found.store_status(make_node_status("a", number=8, region="us"), UNRESTRICTED_ACCESS, 1.0)
    assert is_new
    assert (node.last_reported_status.region, node.last_seen_at) == ("us", 1.0)
    assert found.store_status(make_node_status("a", number=0), UNRESTRICTED_ACCESS, 2.0)[1]


def test_status_rate_is_limited_per_node_even_after_removal():
    found = make_table()
    for _ in range(10):
        found.enforce_status_rate_limit("a", UNRESTRICTED_ACCESS, 0.0)
    with pytest.raises(TooManyRequests, match=r"10 times a second \(tracker\.statuses_per_s\)"):
        found.enforce_status_rate_limit("a", UNRESTRICTED_ACCESS, 0.0)
    found.enforce_status_rate_limit("b", UNRESTRICTED_ACCESS, 0.0)
    found.enforce_status_rate_limit("a", UNRESTRICTED_ACCESS, 0.1)
    found.remove("a")
    with pytest.raises(TooManyRequests):
        found.enforce_status_rate_limit("a", UNRESTRICTED_ACCESS, 0.1)
    for step in range(2, 100):
        found.enforce_status_rate_limit("a", UNRESTRICTED_ACCESS, step / 10)


def test_clients_status_rate_limit_grows_with_its_live_nodes_but_not_with_invented_ids():
    found = make_table(nodes=100, client_nodes=100)
    ann, bob = Access("ann"), Access("bob")
    taken = 0
    for number in range(1000):
        with contextlib.suppress(TooManyRequests):
            found.enforce_status_rate_limit(f"made-up-{number}", ann, number / 1000)
            taken += 1
    assert 18 <= taken <= 21  # a burst of ten, and ten more in this second
    with pytest.raises(TooManyRequests, match=r"client 'ann'.*tracker\.statuses_per_s"):
        found.enforce_status_rate_limit("a", ann, 0.999)
    found.enforce_status_rate_limit("b", bob, 1.0)

    waiting, now = [f"n{number}" for number in range(100)], 100.0
    while waiting:
        for name in waiting[:]:
            try:
                found.enforce_status_rate_limit(name, bob, now)
            except TooManyRequests:
                continue
            found.store_status(make_node_status(name), bob, now)
            waiting.remove(name)
        now += 0.1
    assert now < 105.0
    for _ in range(5):
        for number in range(100):
            found.enforce_status_rate_limit(f"n{number}", bob, now)
        now += 0.5
    found.charge_status_rate_limit("n0", bob, 200_000, now)
    with pytest.raises(TooManyRequests, match="client"):
        found.enforce_status_rate_limit("n1", bob, now)


def test_node_rate_limits_are_separate_for_each_source_address():
    found = make_table()
    for _ in range(10):
        found.enforce_status_rate_limit("a", UNRESTRICTED_ACCESS, 0.0, "192.0.2.1")
        found.enforce_request_rate_limit("a", 0.0, "192.0.2.1")
    found.charge_status_rate_limit("a", UNRESTRICTED_ACCESS, 1000, 0.0, "192.0.2.1")
    for does in (
        lambda: found.enforce_status_rate_limit("a", UNRESTRICTED_ACCESS, 0.0, "192.0.2.1"),
        lambda: found.enforce_request_rate_limit("a", 0.0, "192.0.2.1"),
    ):
        with pytest.raises(TooManyRequests):
            does()
    found.enforce_status_rate_limit("a", UNRESTRICTED_ACCESS, 0.0, "198.51.100.7")
    found.enforce_request_rate_limit("a", 0.0, "198.51.100.7")


def test_rate_limiter_forgets_idle_nodes():
    found = make_table(statuses_per_s=1.0)
    for number in range(1000):
        found.enforce_status_rate_limit(f"n{number}", UNRESTRICTED_ACCESS, number / 100)
    assert len(found._node_status_rate_limiter) <= 101


def test_status_rate_may_be_below_one_per_second():
    found = make_table(statuses_per_s=0.1)
    found.enforce_status_rate_limit("a", UNRESTRICTED_ACCESS, 0.0)
    with pytest.raises(TooManyRequests):
        found.enforce_status_rate_limit("a", UNRESTRICTED_ACCESS, 9.0)
    found.enforce_status_rate_limit("a", UNRESTRICTED_ACCESS, 10.0)


def test_require_instance_raises_for_an_unknown_node_or_another_process():
    found = make_table()
    with pytest.raises(NotFound, match="status first"):
        found.require_node_instance("a", "i")
    found.store_status(make_node_status("a"), UNRESTRICTED_ACCESS, 0.0)
    assert found.require_node_instance("a", "i").last_reported_status.node == "a"
    with pytest.raises(Conflict):
        found.require_node_instance("a", "j")


def test_nodes_are_listed_only_for_the_streams_offered_in_their_newest_status():
    found = make_table()
    found.store_status(make_node_status("a", carries=("S", "T")), UNRESTRICTED_ACCESS, 0.0)
    found.store_status(make_node_status("b", carries=("S",)), UNRESTRICTED_ACCESS, 0.0)
    assert (
        found.list_nodes_offering_stream("S"),
        found.list_nodes_offering_stream("T"),
        found.list_nodes_offering_stream("U"),
    ) == (["a", "b"], ["a"], [])
    found.store_status(make_node_status("a", number=1, carries=("U",)), UNRESTRICTED_ACCESS, 1.0)
    assert (
        found.list_nodes_offering_stream("S"),
        found.list_nodes_offering_stream("T"),
        found.list_nodes_offering_stream("U"),
    ) == (["b"], [], ["a"])
    found.remove("b")
    found.remove("a")
    assert not found._offering_nodes_by_stream


def test_stream_that_a_node_may_not_join_is_not_recorded_as_offered():

    class Judge(AllowAllPolicy):
        may = frozenset("ST")

        def get_join_refusal_reason(self, stream, _):
            return "" if stream in self.may else "no"

    judge = Judge()
    found = NodeTable(replace(CONFIG, streams=1), NodeDelayEstimator(), judge)
    found.store_status(
        make_node_status("a", carries=tuple(f"made-up-{number}" for number in range(40))),
        UNRESTRICTED_ACCESS,
        0.0,
    )
    assert not found._offering_nodes_by_stream
    found.store_status(make_node_status("b", carries=("S", "U")), UNRESTRICTED_ACCESS, 0.0)
    assert (found.list_nodes_offering_stream("S"), found.list_nodes_offering_stream("U")) == (["b"], [])
    judge.may = frozenset("U")
    found.store_status(make_node_status("b", carries=("S", "U"), number=1), UNRESTRICTED_ACCESS, 1.0)
    assert (found.list_nodes_offering_stream("S"), found.list_nodes_offering_stream("U")) == ([], ["b"])


def test_estimated_delay_from_a_consumer_is_lower_to_a_node_in_its_own_region():
    found = make_table()
    found.store_status(make_node_status("a", region="eu"), UNRESTRICTED_ACCESS, 0.0)
    found.store_status(make_node_status("b", region="us"), UNRESTRICTED_ACCESS, 0.0)
    assert found.estimate_delay_ms("eu", "a") < found.estimate_delay_ms("eu", "b")
    assert found.estimate_delay_ms("", "a") == found.estimate_delay_ms("", "b") == 0.0
    assert found.estimate_delay_ms("mars", "a") == found.estimate_delay_ms("mars", "b")
    found.store_status(make_node_status("a", number=1, region="us"), UNRESTRICTED_ACCESS, 1.0)
    assert found.estimate_delay_ms("us", "a") == found.estimate_delay_ms("us", "b")


def test_node_load_counts_consumers_of_all_streams_plus_recent_redirects():
    found = make_table()
    streams = {"S": NodeStreamStatus(consumers=30), "T": NodeStreamStatus(consumers=10)}
    node, _ = found.store_status(make_node_status("a", capacity=100, streams=streams), UNRESTRICTED_ACCESS, 0.0)
    assert node.consumer_load_fraction == 0.4
    node.redirect_count_since_last_status += 10
    assert node.consumer_load_fraction == 0.5
    found.store_status(make_node_status("a", capacity=100, streams=streams, number=1), UNRESTRICTED_ACCESS, 1.0)
    assert node.consumer_load_fraction == 0.4
    assert (
        found.store_status(make_node_status("b", capacity=0), UNRESTRICTED_ACCESS, 0.0)[0].consumer_load_fraction >= 1.0
    )


def test_redirects_count_as_load_even_if_the_node_reports_none():
    found = make_table(capacity=1000)
    node, _ = found.store_status(make_node_status("a", capacity=2**53 - 1), UNRESTRICTED_ACCESS, 0.0)
    for number in range(100):
        node.redirect_count_since_last_status += 1
        found.store_status(
            make_node_status("a", capacity=2**53 - 1, number=number + 1), UNRESTRICTED_ACCESS, number / 100
        )
    assert node.consumer_load_fraction == pytest.approx(0.1, rel=0.02)
    found.store_status(make_node_status("a", capacity=2**53 - 1, number=200), UNRESTRICTED_ACCESS, 30.99)
    assert node.consumer_load_fraction == pytest.approx(0.05, rel=0.03)
    full = {"S": NodeStreamStatus(consumers=40)}
    found.store_status(make_node_status("a", capacity=100, streams=full, number=201), UNRESTRICTED_ACCESS, 31.0)
    assert node.consumer_load_fraction == pytest.approx(0.5, rel=0.03)
    found.store_status(make_node_status("a", capacity=100, streams=full, number=202), UNRESTRICTED_ACCESS, 90.0)
    assert node.consumer_load_fraction == 0.4


def test_non_status_requests_do_not_use_up_a_nodes_status_rate_limit():
    found = make_table()
    for _ in range(10):
        found.enforce_request_rate_limit("a", 0.0)
    with pytest.raises(TooManyRequests, match=r"request.*tracker\.statuses_per_s"):
        found.enforce_request_rate_limit("a", 0.0)
    found.enforce_status_rate_limit("a", UNRESTRICTED_ACCESS, 0.0)


def test_expensive_status_lengthens_the_rate_limit_wait_before_the_nodes_next_status():
    found = make_table()
    found.enforce_status_rate_limit("a", UNRESTRICTED_ACCESS, 0.0)
    found.charge_status_rate_limit("a", UNRESTRICTED_ACCESS, 0, 0.0)
    found.enforce_status_rate_limit("b", UNRESTRICTED_ACCESS, 0.0)
    found.charge_status_rate_limit("b", UNRESTRICTED_ACCESS, 20, 0.0)
    found.enforce_status_rate_limit("a", UNRESTRICTED_ACCESS, 0.1)
    with pytest.raises(TooManyRequests):
        found.enforce_status_rate_limit("b", UNRESTRICTED_ACCESS, 1.0)
    found.enforce_status_rate_limit("b", UNRESTRICTED_ACCESS, 2.1)


def test_offered_streams_are_limited_per_node_and_in_total():
    found = make_table(node_streams=2, streams=3, nodes=100)
    found.store_status(make_node_status("a", carries=("A", "B", "C")), UNRESTRICTED_ACCESS, 0.0)
    assert [bool(found.list_nodes_offering_stream(stream)) for stream in "ABC"] == [True, True, False]
    for number in range(50):
        found.store_status(make_node_status(f"n{number}", carries=(f"S{number}", "A")), UNRESTRICTED_ACCESS, 0.0)
    assert len(found._offering_nodes_by_stream) == 10 * 3
    assert len(found.list_nodes_offering_stream("A")) == 51
    for name in list(found):
        found.remove(name)
    assert not found._offering_nodes_by_stream


def test_one_client_offering_many_invented_streams_does_not_exhaust_other_clients_quota():

    class Judge(AllowAllPolicy):
        @staticmethod
        def is_stream_registered(stream):
            return stream == "registered"

    found = NodeTable(
        replace(CONFIG, nodes=100, node_streams=8, streams=4, client_streams=1), NodeDelayEstimator(), Judge()
    )
    ann, bob = Access("ann"), Access("bob")
    for number in range(5):
        made_up = tuple(f"{number}.{one}" for one in range(8))
        found.store_status(make_node_status(f"a{number}", carries=made_up), ann, 0.0)
    assert len(found._offering_nodes_by_stream) == 10
    found.store_status(make_node_status("b", carries=("news",)), bob, 0.0)
    assert found.list_nodes_offering_stream("news") == ["b"]
    found.store_status(make_node_status("a4", carries=("news", "registered", "4.0"), number=1), ann, 0.0)
    assert [found.list_nodes_offering_stream(name) for name in ("news", "registered", "4.0")] == [
        ["b", "a4"],
        ["a4"],
        [],
    ]
    for name in list(found):
        found.remove(name)
    assert not found._offering_nodes_by_stream
    assert not found._offered_stream_quota._holders_by_stream_name
    found.store_status(
        make_node_status("open", carries=tuple(f"s{number}" for number in range(8))), UNRESTRICTED_ACCESS, 0.0
    )
    found.store_status(
        make_node_status("open-too", carries=tuple(f"t{number}" for number in range(8))),
        UNRESTRICTED_ACCESS,
        0.0,
    )
    assert len(found._offering_nodes_by_stream) == 16


def test_closing_an_old_sse_connection_does_not_mark_a_reregistered_node_as_dead():
    found = make_table()
    found.store_status(make_node_status("a"), UNRESTRICTED_ACCESS, 0.0)
    before = found.open_instruction_stream("a", "i")
    found.remove("a")
    found.store_status(make_node_status("a", links_at="ws://elsewhere/links"), UNRESTRICTED_ACCESS, 0.0)
    again = found.open_instruction_stream("a", "i")
    found.close_instruction_stream(before, 1.0)
    assert (before.open_instruction_stream_count, again.open_instruction_stream_count) == (0, 1)
    assert found.find_dead_nodes(5.0) == []
    found.close_instruction_stream(again, 5.0)
    assert found.find_dead_nodes(7.0) == ["a"]
