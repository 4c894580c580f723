"""The assembly of a broker's streams and their port."""

from __future__ import annotations

import httpx
import pytest
from support.scheduling import SchedulerHarness

from triplewire.broker.config import Config, StreamConfig, StreamGateConfig
from triplewire.broker.errors import ConfigError
from triplewire.broker.security.authority import AllowAllAuthority
from triplewire.broker.server.streams.broker_streams import BrokerEventStreams


@pytest.fixture
async def make_streams():
    broker = SchedulerHarness()

    def make(host="127.0.0.1", **streams):
        config = Config(stream=StreamGateConfig(host=host, port=0), streams=streams)
        return BrokerEventStreams(config, broker.scheduler, broker.scheduler, AllowAllAuthority())

    yield make
    await broker.scheduler.close()


async def test_stream_port_lists_streams_and_accepts_events_until_it_is_closed(make_streams):
    streams = make_streams(events=StreamConfig(title="What happens"))
    async with streams.serve(None) as (address, over_tls, links), httpx.AsyncClient(timeout=60) as client:
        assert over_tls == links == ""
        listed = await client.get(f"http://{address}/streams")
        (only,) = listed.json()["dcat:dataset"]
        assert (only["@id"], only["dct:title"]) == (f"http://{address}/events", "What happens")
        response = await client.post(
            f"http://{address}/events/publish",
            content=b'{"Event-Id": "e1", "Source-Id": "s", "Syntax": "text/plain", "Body": "x"}',
            headers={"Content-Type": "application/json"},
        )
        assert response.status_code == 200
        health = streams.status().report["streams"]
        assert (health["count"], health["taken"], health["consumers"], health["shed"]) == (1, 1, 0, 0)
        assert health["of"]["events"]["kept"] == 1
        assert (health["workers"], health["replaced"], health["selections"]) == (0, 0, 0)
    async with httpx.AsyncClient(timeout=60) as client:
        with pytest.raises(httpx.ConnectError):
            await client.get(f"http://{address}/streams")
    assert streams.status().report["streams"]["count"] == 0


async def test_invalid_stream_setting_raises_config_error_at_startup(make_streams):
    streams = make_streams(a=StreamConfig(kind="relay", url="nonsense"))
    with pytest.raises(ConfigError, match=r"streams\.a\.url"):
        async with streams.serve(None):
            pytest.fail("it listens")
