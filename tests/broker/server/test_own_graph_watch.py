"""The broker notices users' own graphs in its dataset, whatever its settings say."""

import asyncio
from contextlib import closing

import pytest

from triplewire.broker.config import Config
from triplewire.broker.model import Update
from triplewire.broker.server.access.own_graph_watch import watch_for_own_graphs
from triplewire.broker.server.stores import open_store


@pytest.mark.parametrize("quad_count", [1, 20_000])
async def test_own_graph_is_noticed_in_a_write_and_at_the_start(quad_count):
    triples = " ".join(f"<urn:s> <urn:p> {number} ." for number in range(quad_count))
    calls = []
    with closing(open_store(Config())) as store:
        watch_for_own_graphs(store.dataset, lambda: calls.append("write"))
        for graph, expected in (("urn:g", []), ("urn:triplewire:user:client:ann", ["write"])):
            with store.dataset.store_lock:
                store.apply_update(Update(f"INSERT DATA {{ GRAPH <{graph}> {{ {triples} }} }}"))
            await asyncio.sleep(0)
            assert calls == expected
        watch_for_own_graphs(store.dataset, lambda: calls.append("start"))
        assert calls == ["write", "start"]
