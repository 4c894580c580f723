"""The MCP tools that read histories, against real brokers."""

from __future__ import annotations

import pytest
from support.agents import connect_over_http, run_mcp_server
from support.value_histories import EX


@pytest.mark.slow
async def test_agent_lists_histories_and_reads_points_and_groups(recording):
    keys = f"SELECT * {{ VALUES ?s {{ <{EX}a> <{EX}b> }} BIND('all' AS ?group) }}"
    with run_mcp_server("--url", recording.leader) as url:
        async with connect_over_http(url) as agent:
            histories = (await agent.call("list_histories"))["histories"]
            points = await agent.call("read_history", history="observations", key=f"{EX}a", last=5, limit=2)
            groups = await agent.call(
                "read_history", history="observations", keys=keys, aggregates=["count"], combine="sum"
            )
            assert "?s" in await agent.refused("read_history", history="observations", keys="SELECT ?x {}")
            assert "history" in await agent.refused("read_history", history="../query")

    assert {history["name"] for history in histories} == {"observations", "values", "pairs"}
    assert (points["vars"], len(points["rows"])) == (["key", "time", "value"], 2)
    assert [(group, series, count) for group, _, series, count in groups["rows"]] == [('"all"', "2", "144")]
    assert "missing" not in groups


@pytest.mark.slow
async def test_agent_learns_of_a_missing_period(recording):
    with run_mcp_server("--url", recording.follower) as url:
        async with connect_over_http(url) as agent:
            (period,) = (await agent.call("read_history", history="observations"))["missing"]

    assert period.startswith("../")
