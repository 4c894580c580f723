"""An update that exceeds `limits.update_s` is attempted once, and its sender gets that error."""

from __future__ import annotations

import httpx
import pytest
from prometheus_client.parser import text_string_to_metric_families
from support.node_client import run_in_node
from support.running import RunningBroker

from triplewire.broker.errors import BrokerRefused
from triplewire.clients import ClientSettings, SparqlClient, connect

pytestmark = pytest.mark.slow

LIMIT_S = 2
NUMBERS = " ".join(f"<urn:n{number}> <urn:v> {number} ." for number in range(1000))
ENDLESS = """INSERT { <urn:s> <urn:count> ?n } WHERE {
  SELECT (COUNT(*) AS ?n) { ?a <urn:v> ?w . ?b <urn:v> ?x . ?c <urn:v> ?y . ?d <urn:v> ?z
  FILTER(?w + ?x < ?y * ?z) } }"""


@pytest.fixture(scope="module")
def limited():
    broker = RunningBroker.start(f"--set=limits.update_s={LIMIT_S}")
    httpx.post(f"{broker.http}/update", data={"update": f"INSERT DATA {{ {NUMBERS} }}"}).raise_for_status()
    yield broker
    broker.stop()


def count_long_jobs(broker):
    """Return the number of requests on which the core has spent more than half of the limit."""
    families = text_string_to_metric_families(httpx.get(f"{broker.http}/metrics").text)
    (samples,) = (family.samples for family in families if family.name == "triplewire_core_work_seconds")
    buckets = {float(sample.labels["le"]): sample.value for sample in samples if "le" in sample.labels}
    return buckets[float("inf")] - buckets[max(bound for bound in buckets if bound <= LIMIT_S / 2)]


@pytest.fixture
def attempted_once(limited):
    count = count_long_jobs(limited)
    yield
    httpx.post(f"{limited.http}/update", data={"update": "INSERT DATA {}"})  # waits for queued retries
    assert count_long_jobs(limited) == count + 1


@pytest.mark.usefixtures("attempted_once")
@pytest.mark.parametrize("timeout_s", [LIMIT_S / 4, 30], ids=["impatient", "patient"])
def test_python_connection_raises_the_error_of_the_broker(limited, timeout_s):
    settings = ClientSettings(timeout_s=timeout_s)
    with connect(limited.http, settings=settings) as app, pytest.raises(BrokerRefused, match=r"limits\.update_s"):
        app.update(ENDLESS)


@pytest.mark.usefixtures("attempted_once")
def test_python_client_with_retries_raises_the_error_of_the_broker(limited):
    with SparqlClient(limited.http, settings=ClientSettings(check_after_s=LIMIT_S / 8)) as client:
        client.update("INSERT DATA {}", retry=True)  # From now on, the first attempt waits only briefly.
        with pytest.raises(BrokerRefused, match=r"limits\.update_s"):
            client.update(ENDLESS, retry=True)


@pytest.mark.usefixtures("attempted_once")
def test_javascript_client_rejects_with_the_error_of_the_broker(limited):
    source = f"""
      let attempts = 0;
      const countingFetch = (address, options) => {{
        attempts += options.body.includes("COUNT");
        return fetch(address, options);
      }};
      const error = await new Triplewire(url, {{ fetch: countingFetch }}).update(`{ENDLESS}`).catch(error => error);
      assert.deepEqual([error.code, error.mayBeApplied, attempts], ["timeout", false, 1]);
    """
    run_in_node(source, url=limited.http)
