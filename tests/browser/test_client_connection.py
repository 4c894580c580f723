"""How the JavaScript client recovers from dead connections and failing token functions."""

from __future__ import annotations

import pytest
from support.node_client import run_in_node

pytestmark = pytest.mark.slow

SETUP = """
import net from "node:net";
const writer = new Triplewire(url);
await writer.update("DROP ALL");
const QUERY = "SELECT ?o { ?s ?p ?o }";
const insert = number => writer.update(`INSERT DATA { <urn:s> <urn:p> ${number} }`);
const [added, errors] = [[], []];
let calls = 0;
const subscribe = client =>
  client.subscribe(QUERY, change => { calls++; added.push(...change.added.map(row => row.o)); }, error =>
    errors.push(error));
"""
# A TCP relay that can stop passing bytes without closing
RELAY = """
const sockets = [];
let isFrozen = false, connections = 0;
const relay = net.createServer(client => {
  connections++;
  sockets.push(client.on("error", () => {}));
  if (isFrozen) return;
  const server = net.connect(new URL(url).port, "127.0.0.1").on("error", () => {});
  sockets.push(server);
  client.pipe(server).pipe(client);
});
await new Promise(resolve => relay.listen(0, "127.0.0.1", resolve));
const relayUrl = `http://127.0.0.1:${relay.address().port}`;
const freeze = () => { isFrozen = true; for (const socket of sockets) socket.unpipe(); };
const stopRelay = () => { relay.close(); for (const socket of sockets) socket.destroy(); };
"""


def test_client_reconnects_when_its_connection_goes_silent_and_misses_no_change(broker):
    """A handshake that gets no response is given up too, and the listener misses nothing."""
    source = """
      const client = new Triplewire(relayUrl, { heartbeatMs: 300 });
      subscribe(client);
      await insert(1);
      await until(() => added.length === 1);
      freeze();
      const before = connections;
      await insert(2);
      await until(() => connections > before);
      isFrozen = false;
      await until(() => added.length === 2);
      assert.deepEqual([added, errors], [[1, 2], []]);
      client.close();
      stopRelay();
    """
    run_in_node(SETUP + RELAY + source, url=broker.http)


def test_edits_and_queries_outlast_connections_that_fall_silent(broker):
    source = """
      const client = new Triplewire(relayUrl, { heartbeatMs: 1000, timeoutMs: 3_600_000, retryMs: 0 });
      subscribe(client);
      const add = number => client.update(`INSERT DATA { [] <urn:p> ${number} }`);
      await Promise.all([add(0), ...Array.from({ length: 9 }, () => client.query(QUERY))]); // more than a browser pools
      await until(() => added.length === 1);
      freeze();
      isFrozen = false;
      const [, ...receipts] = await Promise.all([client.query(QUERY), add(1), add(2), add(3)]);
      assert.deepEqual(receipts.map(receipt => receipt.added), [1, 1, 1]);
      await until(() => added.length === 4);
      assert.deepEqual([(await writer.query(QUERY)).length, errors], [4, []]);
      client.close();
      stopRelay();
    """
    run_in_node(SETUP + RELAY + source, url=broker.http)


def test_query_without_a_response_rejects_with_connection_lost(broker):
    source = """
      isFrozen = true;
      await assert.rejects(new Triplewire(relayUrl, { timeoutMs: 50 }).query(QUERY), ConnectionLost);
      stopRelay();
      await assert.rejects(new Triplewire(relayUrl).query(QUERY), ConnectionLost);
    """
    run_in_node(SETUP + RELAY + source, url=broker.http)


@pytest.mark.parametrize("spuid", ["urn:triplewire:ping", "urn:unknown"])
def test_client_keeps_an_idle_connection_open_while_its_pings_are_answered(broker, spuid):
    """With another spuid the broker answers pings with an error, as SEPA and released brokers do."""
    source = """
      let sockets = 0, responses = 0;
      class Observed extends WebSocket {
        constructor(address) {
          super(address);
          sockets++;
          this.addEventListener("message", ({ data }) => { responses += /"(unsubscribed|error)"/.test(data); });
        }
        send(text) {
          super.send(text.replace("urn:triplewire:ping", spuid));
        }
      }
      // Only the delay before a ping is shortened, so that a busy machine has time for each response.
      const [setRealTimeout, now] = [setTimeout, performance.now.bind(performance)];
      globalThis.setTimeout = (callback, ms, ...values) =>
        setRealTimeout(callback, ms > 5000 && ms <= 10_000 ? ms / 100 : ms, ...values);
      performance.now = () => 100 * now();
      const client = new Triplewire(url, { WebSocket: Observed });
      subscribe(client);
      await until(() => calls === 1 && responses >= 5);
      await insert(1);
      await until(() => added.length === 1);
      assert.deepEqual([sockets, errors], [1, []]);
      client.close();
    """
    run_in_node(SETUP + source, url=broker.http, spuid=spuid)


def test_failing_token_function_is_reported_once_and_retried(broker):
    """Queries reject with the function's own error."""
    source = """
      const cause = new Error("the login service is down");
      let attempts = 0, isDown = true;
      const client = new Triplewire(url, {
        token: async () => { attempts++; if (isDown) throw cause; return "token"; },
      });
      await assert.rejects(client.query(QUERY), cause);
      await insert(1);
      subscribe(client);
      await until(() => attempts > 3);
      isDown = false;
      await until(() => added.length === 1);
      assert.equal(errors.length, 1);
      assert(errors[0] instanceof TokenError && errors[0].cause === cause);
      client.close();
    """
    run_in_node(SETUP + source, url=broker.http)


def test_unsubscribe_succeeds_while_the_token_function_throws(broker):
    """Otherwise the broker would keep the subscription for as long as the connection."""
    source = """
      let failures = 0, unsubscribed = 0;
      class Observed extends WebSocket {
        constructor(address) {
          super(address);
          this.addEventListener("message", ({ data }) => { unsubscribed += data.includes("unsubscribed")
            && !data.includes("ping"); });
        }
      }
      const client = new Triplewire(url, {
        WebSocket: Observed, token() { if (failures-- > 0) throw new Error("down"); },
      });
      const [end] = [subscribe(client), subscribe(client)];
      await until(() => calls === 2);
      failures = 2;
      end();
      await until(() => unsubscribed === 1);
      assert.deepEqual(errors, []);
      client.close();
    """
    run_in_node(SETUP + source, url=broker.http)
