"""`restarts` as a setting, and as a parameter of each client that reads a history."""

from __future__ import annotations

from contextlib import ExitStack

import pytest
from support.agents import connect_over_http, run_mcp_server
from support.following import wait_until_caught_up
from support.node_client import run_in_node
from support.reloading import ReloadableBroker
from support.running import RunningBroker
from support.value_histories import (
    HTTP,
    OBSERVATIONS,
    OBSERVATIONS_QUERY,
    backfill,
    get_history,
    read_points,
)

from triplewire.clients import SparqlClient, cli

# A pump that runs once a day. Its use is 800 if it restarts, and 400 if the second zero is a dropout.
PUMP = [("pump", f"2020-01-0{day}T0{hour}:00:00Z", 80 * hour) for day in (1, 2) for hour in (0, 5)]


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    arguments = ("--data", str(tmp_path_factory.mktemp("data")), "--set=history.observations.restarts=true")
    broker = RunningBroker.start(*arguments, *OBSERVATIONS, memory=False)
    backfill(broker, "observations", PUMP)
    yield broker
    broker.stop()


def read_increase(broker, **parameters):
    [(_, _, increase)] = read_points(broker, "observations", aggregates="increase", **parameters)
    return int(increase)


def test_request_overrides_the_setting(broker):
    assert read_increase(broker) == 800
    assert [read_increase(broker, restarts=text) for text in ("true", "false", "auto")] == [800, 400, 400]
    assert get_history(broker, "observations", aggregates="increase", restarts="daily").status_code == 400
    assert HTTP.get(f"{broker.http}/history").json()["histories"][0]["restarts"] is True


@pytest.mark.parametrize(("restarts", "expected"), [(None, (800, 0)), (False, (400, 1)), ("auto", (400, 1))])
def test_python_client_sends_restarts(broker, restarts, expected):
    with SparqlClient(broker.http) as client:
        [row] = client.points("observations", aggregates=["increase", "ignored"], restarts=restarts)
    assert (row.increase, row.ignored) == expected


def test_command_sends_restarts(broker, capsysbinary):
    options = ["--aggregates=increase,ignored", "--restarts=false", "--format=csv"]
    assert cli.run(["points", "--url", broker.http, "observations", *options]) == 0
    assert capsysbinary.readouterr().out.split()[-1].endswith(b",400,1")


@pytest.mark.slow
def test_javascript_client_sends_restarts(broker):
    source = """
      const [row] = await new Triplewire(url).points("observations", { aggregates: ["increase"], restarts: false });
      assert.equal(row.increase, 400);
    """
    run_in_node(source, url=broker.http)


@pytest.mark.slow
async def test_agent_sends_restarts(broker):
    with run_mcp_server("--url", broker.http) as url:
        async with connect_over_http(url) as agent:
            result = await agent.call("read_history", history="observations", aggregates=["ignored"], restarts=False)
    assert result["rows"][0][-1] == "1"


@pytest.mark.slow
def test_reload_applies_restarts_to_the_past_of_a_leader_and_its_follower(tmp_path):
    section = {"query": OBSERVATIONS_QUERY, "key": "s", "value": "v", "time": "t"}
    history = {"observations": section}
    with ExitStack() as stack:
        leader = ReloadableBroker(tmp_path / "leader.toml", "--data", tmp_path / "data", history=history)
        stack.callback(leader.running.kill)
        arguments = ("--follow", leader.http, f"--set=store.history_directory={tmp_path / 'own'}")
        follower = ReloadableBroker(tmp_path / "follower.toml", *arguments, history=history)
        stack.callback(follower.running.kill)
        backfill(leader, "observations", PUMP)
        wait_until_caught_up(leader, follower)
        for restarts, increase in ((True, 800), ("auto", 400)):
            for each in (leader, follower):
                each.reload(history={"observations": section | {"restarts": restarts}})
                assert read_increase(each, from_="2020-01-01", to="2020-02-01") == increase
                assert not each.health()["problems"]
