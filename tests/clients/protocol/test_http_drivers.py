"""Tests of the blocking and the asyncio HTTP driver."""

import httpx
import pytest

from triplewire.broker.errors import BrokerMisbehaved, ClientError, ConnectionLost
from triplewire.clients.protocol.flows import (
    ConnectFailed,
    ConnectionDropped,
    HttpReply,
    HttpRequestAction,
    ResponseTimedOut,
    SleepAction,
)
from triplewire.clients.protocol.http_drivers import AsyncHttpDriver, HttpDriver, translate_httpx_error
from triplewire.clients.settings import ClientSettings

SETTINGS = ClientSettings()
GET = HttpRequestAction("GET", "http://broker/query")


def single_step_flow(step):
    return (yield step)


def flow_returning_error(step):
    try:
        yield step
    except ClientError as error:
        return error


def test_driver_sends_the_request_a_generator_yields_and_returns_the_generators_result():
    driver = HttpDriver(SETTINGS, transport=httpx.MockTransport(lambda _: httpx.Response(200, text="yes")))

    reply = driver.run_flow(single_step_flow(GET))

    assert (reply.status, reply.body) == (200, b"yes")
    driver.close()


async def test_async_driver_sends_the_request_a_generator_yields_and_returns_its_result():
    transport = httpx.MockTransport(lambda _: httpx.Response(200, text="yes"))
    driver = AsyncHttpDriver(SETTINGS, transport=transport)

    reply = await driver.run_flow(single_step_flow(GET))

    assert (reply.status, reply.body) == (200, b"yes")
    await driver.close()


def test_parameters_are_merged_with_query_string_of_url():
    seen = []
    transport = httpx.MockTransport(lambda request: seen.append(request.url) or httpx.Response(200))
    driver = HttpDriver(SETTINGS, transport=transport)

    driver.run_flow(
        single_step_flow(
            HttpRequestAction("GET", "http://broker/query?apikey=1", (("query", "ASK {}"), ("query", "b")))
        )
    )
    driver.run_flow(single_step_flow(HttpRequestAction("POST", "http://broker/query?apikey=1", body=b"ASK {}")))

    assert [*seen[0].params.multi_items()] == [("apikey", "1"), ("query", "ASK {}"), ("query", "b")]
    assert str(seen[1]) == "http://broker/query?apikey=1"
    driver.close()


def test_response_header_names_are_lowercase():
    transport = httpx.MockTransport(lambda _: httpx.Response(200, headers={"Retry-After": "1"}))
    driver = HttpDriver(SETTINGS, transport=transport)

    assert driver.run_flow(single_step_flow(GET)).headers["retry-after"] == "1"
    driver.close()


def test_driver_sleeps_for_the_requested_number_of_seconds():
    waited = []
    driver = HttpDriver(SETTINGS, sleep=waited.append)

    assert driver.run_flow(single_step_flow(SleepAction(2.5))) is None
    assert waited == [2.5]
    driver.close()


async def test_async_driver_sleeps_for_the_requested_number_of_seconds():
    waited = []

    async def sleep(seconds):
        waited.append(seconds)

    driver = AsyncHttpDriver(SETTINGS, sleep=sleep)

    await driver.run_flow(single_step_flow(SleepAction(2.5)))

    assert waited == [2.5]
    await driver.close()


def reset_connection(_):
    raise httpx.ReadError("reset by peer")


def test_network_error_is_raised_as_connection_dropped_inside_the_requesting_generator():
    driver = HttpDriver(SETTINGS, transport=httpx.MockTransport(reset_connection))

    assert isinstance(driver.run_flow(flow_returning_error(GET)), ConnectionDropped)
    driver.close()


async def test_async_network_error_is_raised_as_connection_dropped_inside_the_requesting_generator():
    driver = AsyncHttpDriver(SETTINGS, transport=httpx.MockTransport(reset_connection))

    assert isinstance(await driver.run_flow(flow_returning_error(GET)), ConnectionDropped)
    await driver.close()


@pytest.mark.parametrize(
    ("error", "kind"),
    [
        (httpx.ConnectError("refused"), ConnectFailed),
        (httpx.ConnectTimeout(""), ConnectFailed),
        (httpx.ReadTimeout(""), ResponseTimedOut),
        (httpx.PoolTimeout(""), ResponseTimedOut),
        (httpx.ReadError(""), ConnectionDropped),
        (httpx.RemoteProtocolError("no response"), ConnectionDropped),
        (httpx.DecodingError("not gzip"), BrokerMisbehaved),
    ],
)
def test_httpx_errors_become_client_errors_that_include_the_url(error, kind):
    translation = translate_httpx_error(error, "http://broker/query")

    assert type(translation) is kind
    assert "http://broker/query" in str(translation)


class BrokenBody(httpx.SyncByteStream, httpx.AsyncByteStream):
    """A response body that breaks halfway."""

    closed = False

    def __iter__(self):
        yield b"half"
        raise httpx.ReadError("reset by peer")

    async def __aiter__(self):
        yield b"half"
        raise httpx.ReadError("reset by peer")

    def close(self):
        self.closed = True

    async def aclose(self):
        self.closed = True


def test_broken_streamed_body_raises_and_is_closed():
    body, got = BrokenBody(), []
    driver = HttpDriver(SETTINGS, transport=httpx.MockTransport(lambda _: httpx.Response(200, stream=body)))
    reply = driver.run_flow(
        single_step_flow(HttpRequestAction("GET", "http://broker/query", is_response_streamed=True))
    )

    with pytest.raises(ConnectionLost):
        got.extend(driver.iter_response_body(reply))

    assert body.closed
    driver.close()


async def test_async_broken_streamed_body_raises_and_is_closed():
    body = BrokenBody()
    transport = httpx.MockTransport(lambda _: httpx.Response(200, stream=body))
    driver = AsyncHttpDriver(SETTINGS, transport=transport)
    reply = await driver.run_flow(
        single_step_flow(HttpRequestAction("GET", "http://broker/query", is_response_streamed=True))
    )

    with pytest.raises(ConnectionLost):
        [chunk async for chunk in driver.iter_response_body(reply)]

    assert body.closed
    await driver.close()


def test_error_response_is_read_completely_for_streamed_call():
    transport = httpx.MockTransport(lambda _: httpx.Response(400, text="no"))
    driver = HttpDriver(SETTINGS, transport=transport)

    reply = driver.run_flow(
        single_step_flow(HttpRequestAction("GET", "http://broker/query", is_response_streamed=True))
    )

    assert reply == HttpReply(400, reply.headers, b"no")
    driver.close()
