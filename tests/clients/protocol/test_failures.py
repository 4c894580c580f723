"""Which failures are temporary, and how reads in Python and JavaScript get past them."""

import asyncio
import json

import pytest
from support.faulty_proxy import Fault, FaultyProxy
from support.node_client import run_in_node

from triplewire.broker.errors import BrokerMisbehaved, BrokerRefused, ConnectionLost
from triplewire.clients import ClientSettings, SparqlClient, connect
from triplewire.clients.protocol.failures import FailureKind, classify_failure

QUERY = "SELECT (1 AS ?x) {}"
FAST = ClientSettings(backoff_first_s=0.001, retry_after_max_s=0.001)
PROXY_FAULTS = [Fault(502), Fault(503), Fault(504), Fault(504, b'{"error": "Gateway Timeout"}')]


def build_brokers_error(status, code):
    return Fault(status, json.dumps({"error": code, "error_description": "why", "status_code": status}).encode())


def open_proxy(broker, *faults):
    """Return a proxy that responds with the faults, and then passes all requests on."""
    remaining = iter(faults)
    return FaultyProxy(int(broker.http.rpartition(":")[2]), lambda: next(remaining, None))


@pytest.mark.parametrize(
    ("error", "kind"),
    [
        (ConnectionLost(), FailureKind.UNANSWERED),
        (BrokerMisbehaved(), FailureKind.REFUSED),
        (BrokerRefused("http_error", 404, ""), FailureKind.REFUSED),
        (BrokerRefused("http_error", 429, ""), FailureKind.THROTTLED),
        (BrokerRefused("too_many_requests", 500, ""), FailureKind.THROTTLED),
        (BrokerRefused("store_error", 500, ""), FailureKind.SERVER_ERROR),
        (BrokerRefused("http_error", 502, ""), FailureKind.UNANSWERED),
        (BrokerRefused("sparql11_endpoint", 502, ""), FailureKind.BACKEND_FAILED),
        (BrokerRefused("http_error", 503, ""), FailureKind.ABSENT),
        (BrokerRefused("shutting_down", 503, ""), FailureKind.ABSENT),
        (BrokerRefused("not_the_writer", 503, ""), FailureKind.BUSY),
        (BrokerRefused("outcome_unknown", 503, ""), FailureKind.BACKEND_FAILED),
        (BrokerRefused("http_error", 504, ""), FailureKind.UNANSWERED),
        (BrokerRefused("timeout", 504, ""), FailureKind.TIMED_OUT),
    ],
)
def test_kind_depends_on_status_and_code(error, kind):
    assert classify_failure(error) is kind


@pytest.mark.parametrize(("status", "code"), [(502, "sparql11_endpoint"), (503, "outcome_unknown")])
def test_update_is_repeated_with_its_key_if_the_brokers_backend_has_failed(broker, status, code):
    fault = build_brokers_error(status, code)
    with open_proxy(broker, fault) as proxy, connect(proxy.url, settings=FAST) as app:
        assert app.update(f"INSERT DATA {{ <urn:x:{code}> <urn:x:p> 1 }}").added == 1
        assert proxy.faults == [fault]


@pytest.mark.slow
@pytest.mark.parametrize("fault", PROXY_FAULTS)
def test_reads_are_retried_after_a_proxys_error(broker, fault):
    with open_proxy(broker, *[fault] * 10) as proxy, connect(proxy.url, settings=FAST) as app:
        with SparqlClient(proxy.url, settings=FAST) as client, pytest.raises(BrokerRefused):
            client.rows(QUERY)
        assert len(proxy.faults) == 1 + FAST.retries
        assert app.query(QUERY) == [{"x": 1}]


@pytest.mark.parametrize("fault", [*PROXY_FAULTS, build_brokers_error(503, "shutting_down")])
def test_reads_turn_to_the_next_broker_after_one_error(broker, fault):
    with open_proxy(broker, *[fault] * 10) as proxy, connect(f"{proxy.url},{broker.http}", settings=FAST) as app:
        assert [app.query(QUERY) for _ in range(3)] == [[{"x": 1}]] * 3
        assert len(proxy.faults) == 1


def test_reads_that_fail_together_switch_the_broker_once(broker):
    async def read_twice(urls):
        async with connect(urls, settings=ClientSettings(backoff_first_s=0.2)) as app:
            await asyncio.gather(app.query(QUERY), app.query(QUERY))

    with open_proxy(broker, *[Fault(502)] * 10) as proxy:
        asyncio.run(read_twice(f"{proxy.url},{broker.http}"))
        assert len(proxy.faults) == 2


@pytest.mark.parametrize("create_client", [SparqlClient, connect])
def test_brokers_own_timeout_is_not_retried(broker, create_client):
    with (
        open_proxy(broker, build_brokers_error(504, "timeout")) as proxy,
        create_client(proxy.url, settings=FAST) as client,
        pytest.raises(BrokerRefused, match="timeout"),
    ):
        client.query(QUERY)


@pytest.mark.parametrize("fault", [Fault(502), Fault(504), build_brokers_error(503, "outcome_unknown")])
def test_update_without_a_key_is_not_repeated_if_it_may_have_been_applied(broker, fault):
    with (
        open_proxy(broker, fault) as proxy,
        SparqlClient(proxy.url, settings=FAST) as client,
        pytest.raises(BrokerRefused),
    ):
        client.update("INSERT DATA {}")


@pytest.mark.slow
def test_javascript_retries_a_read_after_a_proxys_error_but_not_after_the_brokers_timeout(broker):
    faults = [build_brokers_error(504, "timeout"), Fault(502), *PROXY_FAULTS]
    with open_proxy(broker, *faults) as proxy:
        source = """
          await assert.rejects(new Triplewire(url).query(query), { code: "timeout" });
          await assert.rejects(new Triplewire(url, { retryMs: 0 }).query(query), { status: 502 });
          Math.random = () => -0.99; // shortens the delays
          assert.deepEqual(await new Triplewire(url).query(query), [{ x: 1 }]);
        """
        run_in_node(source, url=proxy.url, query=QUERY)
        assert proxy.faults == faults
