"""Cross-origin access from Chromium, depending on `http.allowed_origins`."""

from __future__ import annotations

import httpx
import pytest
from support.running import RunningBroker

pytestmark = pytest.mark.slow

USE_BROKER = """async ([http, ws]) => {
  const update = (value) => `INSERT DATA { <urn:s> <urn:p> ${value} }`;
  const post = (options) => fetch(`${http}/update`, { method: "POST", ...options }).catch(() => {});
  await post({ mode: "no-cors", body: new URLSearchParams({ update: update(1) }) });
  await post({ headers: { "Content-Type": "application/sparql-update" }, body: update(2) });
  const subscribe = (source) => new Promise((resolve) => {
    source.onopen = () => source.send?.(JSON.stringify({ subscribe: { sparql: "ASK {}" } }));
    source.onmessage = ({ data }) => resolve("notification" in JSON.parse(data));
    source.onerror = () => resolve(false);
  }).finally(() => source.close());
  return Promise.all([
    new WebSocket(ws),
    new WebSocket(`${http.replace("http", "ws")}/subscribe`),
    new EventSource(`${http}/subscribe?query=ASK{}`),
  ].map(subscribe));
}"""


@pytest.mark.parametrize("is_listed", [False, True])
def test_page_updates_and_subscribes_only_if_its_origin_is_listed(browser, broker, is_listed):
    """The page is another broker's /health, which has no Content-Security-Policy."""
    target = RunningBroker.start("--allow-origin", broker.http if is_listed else "https://app.example")
    try:
        with browser.new_page() as page:
            page.goto(f"{broker.http}/health")
            assert page.evaluate(USE_BROKER, [target.http, target.ws]) == [is_listed] * 3
        results = httpx.get(f"{target.http}/query", params={"query": "SELECT * { ?s ?p ?o }"}, timeout=30)
        assert len(results.json()["results"]["bindings"]) == (2 if is_listed else 0)
    finally:
        target.stop()
