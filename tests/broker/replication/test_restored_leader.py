"""The histories of a follower whose leader is restored."""

from __future__ import annotations

import pytest
from support.following import following, wait_until_caught_up
from support.running import free_port
from support.value_histories import EX, VALUES, get_history, post_points, read_points, set_value, update
from support.waiting import wait_until

from triplewire.clients import cli

pytestmark = pytest.mark.slow
BACKFILL = f"?key\t?time\t?value\n<{EX}old>\t2025-01-01T00:00:00Z\t1\n<{EX}old>\t2025-12-01T00:00:00Z\t2\n"


@pytest.fixture
def brokers(pair, tmp_path):
    """Provide a leader with a history and a fixed port, its follower, and a function that restores the leader."""
    port = free_port()
    pair.leader.stop()
    leader = pair.lead(*VALUES, port=port)
    follower = pair.follow(*VALUES, f"--set=store.history_directory={tmp_path}/histories", url=leader.http)

    def restore(source, *arguments):
        wait_until_caught_up(leader, follower)
        leader.stop()
        pair.directory = tmp_path / "restored"
        assert cli.run(["restore", str(source), "--data", str(pair.directory), *arguments]) == 0
        connection_count = following(follower)["connections"]
        restored = pair.lead(*VALUES, port=port)
        set_value(restored, "b", 9)
        wait_until(lambda: following(follower)["connections"] > connection_count)
        wait_until_caught_up(restored, follower)
        return restored

    return leader, follower, restore


def test_restore_to_a_time_costs_a_follower_no_point(brokers, pair):
    leader, follower, restore = brokers
    post_points(leader, "values", BACKFILL).raise_for_status()
    set_value(leader, "a", 1)
    update(leader, "CLEAR ALL")

    restored = restore(pair.directory, "--at", "2")

    assert read_points(follower) == read_points(restored)
    assert len(read_points(follower)) >= 5
    assert following(follower)["snapshots"] == 1


def test_follower_notices_the_records_that_an_older_backup_lacks(brokers, pair, tmp_path):
    leader, follower, restore = brokers
    set_value(leader, "a", 1)
    assert cli.run(["backup", str(tmp_path / "backup"), "--data", str(pair.directory)]) == 0
    set_value(leader, "a", 2)

    restore(tmp_path / "backup")

    assert "Triplewire-Missing" in get_history(follower, "values").headers
    assert following(follower)["snapshots"] == 2
