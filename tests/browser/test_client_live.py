"""The order, steps and status of the JavaScript client's live queries."""

from __future__ import annotations

import pytest
from support.node_client import MODULE, run_in_node

pytestmark = pytest.mark.slow

SETUP = """
// `intercept(message, socket)` may change a request, or return true to drop it.
let intercept = () => false;
const [sockets, requests] = [[], []];
class Intercepted extends WebSocket {
  constructor(address) { super(address); sockets.push(this); }
  send(text) {
    const message = JSON.parse(text);
    requests.push(message);
    if (!intercept(message, this)) super.send(JSON.stringify(message));
  }
  reply(message) { return setTimeout(() => this.onmessage({ data: JSON.stringify(message) })); }
}
const broker = new Triplewire(url, { WebSocket: Intercepted });
await broker.update("DROP ALL ; INSERT DATA { <urn:a> <urn:n> 1 . <urn:b> <urn:n> 2 }");
const ALL = "SELECT ?s ?n { ?s <urn:n> ?n } ORDER BY ?n";
const set = (name, n) =>
  broker.update(`DELETE WHERE { <urn:${name}> <urn:n> ?n } ; INSERT DATA { <urn:${name}> <urn:n> ${n} }`);
async function follow(query, status = "live") {
  const states = [];
  broker.live(query).subscribe(state => states.push(state));
  await until(() => states.at(-1).status === status);
  return states;
}
"""


@pytest.fixture
def run(broker):
    return lambda source: run_in_node(f"{SETUP}{source}; broker.close();", url=broker.http)


def test_rows_equal_the_ordered_answer_as_soon_as_an_update_resolves(run):
    run("""
      const queries = [
        "SELECT ?s { ?s <urn:n> ?n } ORDER BY DESC(ABS(?n - 2)) ?s LIMIT 4 OFFSET 1",
        "SELECT ?n { ?s <urn:n> ?n } ORDER BY ?s",
      ];
      const lists = await Promise.all(queries.map(query => follow(query)));
      for (let step = 0; step < 20; step++) {
        await set(step * 3 % 7, step % 5);
        // On a busy machine, the broker may evaluate a query in the background.
        await until(() => lists.every(states => states.at(-1).status === "live"));
        const shown = lists.map(states => states.at(-1).rows);
        assert.deepEqual(shown, await Promise.all(queries.map(query => broker.query(query))));
      }
    """)


def test_result_list_equals_a_naive_sort_after_random_notifications():
    source = """
      const { ResultList } = await import(module);
      let seed = 1;
      const random = limit => (seed = (seed * 48271) % 2147483647) % limit;
      const encode = pairs =>
        ({ head: { vars: ["x"] }, results: { bindings: pairs.map(([, value]) => ({ x: { type: "uri", value } })) } });
      const list = new ResultList();
      let [pairs, shown] = [[], []];
      for (let step = 0; step < 3000; step++) {
        const change = list.apply(Array.from({ length: 1 + random(3) }, () => {
          const sequence = step && random(20);
          let removed = pairs.splice(random(pairs.length + 1), random(4));
          let added = Array.from({ length: random(3) }, () => ["k".repeat(random(4)), "v".repeat(random(3))]);
          pairs.push(...added);
          if (sequence === 0) [added, removed] = [pairs, []];
          const [addedKeys, removedKeys] = [added, removed].map(side => side.map(([key]) => key));
          return { sequence, addedResults: encode(added), removedResults: encode(removed), addedKeys, removedKeys };
        }));
        const expected = pairs.toSorted().map(([, value]) => value);
        assert.equal(change === null, JSON.stringify(expected) === JSON.stringify(shown.map(({ x }) => x.value)));
        for (const row of change?.removed ?? []) shown.splice(shown.indexOf(row), 1);
        const sum = [...shown, ...(change?.added ?? [])];
        shown = list.list();
        assert.deepEqual(shown.map(({ x }) => x.value), expected);
        assert(sum.length === shown.length && shown.every(row => sum.includes(row)));
      }
    """
    run_in_node(source, module=(MODULE.parent / "src" / "result_list.js").as_uri())


def test_two_lists_never_disagree_although_the_socket_is_cut(run):
    run("""
      const lists = [1, 2].map(n => broker.live(`SELECT ?s { ?s <urn:n> ${n} }`));
      const totals = new Set();
      for (const list of lists) list.subscribe(() => totals.add(lists.flatMap(one => one.getSnapshot().rows).length));
      await until(() => totals.has(2));
      totals.clear();
      for (let step = 0; step < 30; step++) {
        if (step % 5 === 0) sockets.at(-1).close(4000);
        await set("a", 2 - step % 2);
        assert.equal(lists[0].getSnapshot().rows.length, step % 2);
      }
      assert.deepEqual([...totals], [2]);
    """)


def test_row_that_only_moves_stays_the_same_object_and_is_neither_added_nor_removed(run):
    run("""
      const query = "SELECT ?s { ?s <urn:n> ?n } ORDER BY ?n";
      const changes = [];
      broker.subscribe(query, ({ added, removed }) => changes.push([added.length, removed.length]));
      const states = await follow(query);
      await until(() => changes.length === 1);
      const [a, b] = states.at(-1).rows;
      await set("a", 0);
      await set("a", 3);
      assert(states.at(-1).rows[0] === b && states.at(-1).rows[1] === a);
      assert.deepEqual(changes, [[2, 0], [0, 0]]);
    """)


def test_status_outlasts_an_unreachable_store_and_a_lost_socket(run):
    run("""
      let refusals = 2;
      intercept = ({ subscribe }, socket) => subscribe && refusals-- > 0
        && socket.reply({ error: "sparql11_endpoint", status_code: 502, alias: subscribe.alias });
      const states = await follow(ALL);
      sockets[0].close(4000);
      await until(() => states.length === 5);
      assert.deepEqual(states.map(({ status, error, rows }) => [status, error?.status ?? "", rows.length]),
        [["loading", "", 0], ["loading", 502, 0], ["live", "", 2], ["offline", 0, 2], ["live", "", 2]]);
    """)


def test_query_that_starts_during_an_outage_has_the_error_at_once(run):
    run("""
      await follow(ALL);
      sockets[0].onerror();
      assert((await follow("ASK {}"))[0].error instanceof ConnectionLost);
    """)


def test_invalid_slow_or_oversized_query_fails_alone(run):
    run("""
      const states = await follow(ALL);
      intercept = ({ subscribe }, socket) => subscribe?.sparql === "slow"
        && socket.reply({ error: "timeout", status_code: 500, alias: subscribe.alias });
      const queries = { "parsing failed": "SELECT", timeout: "slow", too_large: "ASK {}".padEnd(2 ** 22) };
      for (const [code, query] of Object.entries(queries))
        assert.equal((await follow(query, "failed")).at(-1).error.code, code);
      await set("c", 3);
      await until(() => states.at(-1).rows.length === 3);
    """)


def test_subscription_that_does_not_resume_holds_up_no_other(run):
    run("""
      const [quick, slow] = [await follow(ALL), await follow("ASK {}")];
      intercept = ({ subscribe }) => subscribe?.sparql === "ASK {}";
      sockets[0].close(4000);
      await set("c", 3);
      await until(() => quick.at(-1).rows.length === 3);
      assert.equal(slow.at(-1).status, "offline");
    """)


def test_update_resolves_with_the_rows_marked_behind_if_the_socket_does_not_confirm_it(run):
    run("""
      const states = await follow(ALL);
      intercept = ({ sync }) => sync;
      await set("c", 3);
      assert.equal(states.at(-1).status, "behind");
      intercept = () => false;
      await set("c", 3);
      assert.equal(states.at(-1).status, "live");
    """)


def test_rows_are_behind_until_a_new_socket_confirms_the_last_update(run):
    run("""
      const states = await follow(ALL);
      await set("c", 3);
      intercept = ({ sync }) => sync;
      sockets[0].close(4000);
      await until(() => states.at(-1).status === "behind");
      assert.deepEqual(states.slice(-2).map(({ status }) => status), ["offline", "behind"]);
      sockets[1].reply({ step: { synced: requests.at(-1).sync.id } });
      await until(() => states.at(-1).status === "live");
    """)


def test_rows_are_behind_while_the_broker_lags(run):
    run("""
      const states = await follow(ALL);
      assert(requests[0].subscribe.lag);
      for (const lagging of [true, false]) {
        sockets[0].reply({ step: { lagging } });
        await until(() => states.at(-1).status === (lagging ? "behind" : "live"));
      }
    """)


def test_equal_queries_share_a_subscription_until_the_last_reader_leaves(run):
    run("""
      const stop = broker.live(ALL).subscribe(() => {});
      const states = await follow(ALL);
      assert.deepEqual(broker.live(ALL).getSnapshot(), states.at(-1));
      assert.equal(broker.live(ALL, { parameters: { "default-graph-uri": "urn:g" } }).getSnapshot().status, "loading");
      stop();
      await set("c", 3);
      assert.deepEqual([states.at(-1).rows.length, requests.filter(({ subscribe }) => subscribe).length], [3, 1]);
    """)


def test_abandoned_subscriptions_are_canceled_on_the_same_socket(run):
    run("""
      let stop;
      await new Promise(resolve => { stop = broker.subscribe(ALL, resolve); });
      for (let n = 0; n < 5; n++) {
        stop();
        stop = broker.subscribe(`ASK { ?s ?p ${n} }`, () => assert.equal(n, 4));
        await new Promise(resolve => { intercept = () => resolve(); });
      }
      assert.deepEqual([sockets.length, requests.filter(({ cancel }) => cancel).length], [1, 4]);
      await set("c", 3);
      while ((await (await fetch(`${url}/health`)).json()).subscriptions !== 1);
    """)


def test_exception_in_a_listener_is_reported_and_does_not_affect_others(run):
    run("""
      const errors = [];
      process.setUncaughtExceptionCaptureCallback(null);
      process.setUncaughtExceptionCaptureCallback(error => errors.push(error.message));
      await new Promise(resolve => broker.subscribe(ALL, ({ first }) => first ? resolve() : assert.fail("mistake")));
      const states = await follow(ALL);
      await set("c", 3);
      process.setUncaughtExceptionCaptureCallback(null);
      assert.deepEqual([errors, states.at(-1).rows.length], [["mistake"], 3]);
    """)


def test_broker_that_ignores_the_options_is_sent_no_new_kind_of_message(run):
    run("""
      intercept = ({ subscribe = {} }) => { delete subscribe.order; delete subscribe.steps; };
      const states = await follow(ALL);
      await new Triplewire(url).update("INSERT DATA { <urn:c> <urn:n> 0 }");
      await until(() => states.at(-1).rows.length === 3);
      assert.deepEqual(states.at(-1).rows.map(({ n }) => n), [1, 2, 0]);
      const stop = broker.subscribe("ASK {}", assert.fail);
      while (requests.length < 2) await null;
      stop();
      await until(() => requests.length === 3);
      assert.deepEqual(requests.flatMap(Object.keys), ["subscribe", "subscribe", "unsubscribe"]);
    """)
