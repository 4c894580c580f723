"""A client's outbox delivers each update once and in order, although bundles fail and connections break."""

from __future__ import annotations

import asyncio
from urllib.parse import urlsplit

import pytest
from support.cutting_proxy import CuttingProxy
from support.following import rows
from support.running import RunningBroker
from support.waiting import until

from triplewire.clients import ClientSettings, connect

pytestmark = pytest.mark.slow

APPEND = "INSERT { [] <urn:item> ?item; <urn:place> ?n } WHERE { SELECT (COUNT(*) AS ?n) { ?s <urn:place> ?any } }"
ITEMS = "SELECT ?n ?item { ?s <urn:item> ?item; <urn:place> ?n }"


async def test_outbox_survives_refusals_cut_connections_and_a_kill(tmp_path, request):
    brokers = [RunningBroker.start(f"--data={tmp_path / 'data'}", memory=False)]
    request.addfinalizer(lambda: brokers[-1].stop())  # noqa: PLW0108 - the test appends a broker
    refusals = []
    options = {
        "outbox": tmp_path / "outbox",
        "on_refused": lambda *arguments: refusals.append(arguments),
        "settings": ClientSettings(backoff_longest_s=0.05),
    }
    async with (
        CuttingProxy(lambda _: urlsplit(brokers[-1].http).port, cut_probability=0.15) as proxy,
        connect(proxy.url, **options) as app,
    ):
        for number in range(200):
            if number % 17 == 8:
                app.send("DROP GRAPH <urn:missing>")
            app.send(APPEND, item=number)
        await until(lambda: len(refusals) >= 3)
        brokers[-1].kill()
        brokers.append(await asyncio.to_thread(RunningBroker.start, f"--data={tmp_path / 'data'}", memory=False))
        await app.flush()
    assert proxy.cut_count
    assert len(refusals) == 12
    assert rows(brokers[-1], ITEMS) == sorted(f"{number},{number}" for number in range(200))
