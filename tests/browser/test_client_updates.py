"""The JavaScript client's updates, when requests and responses are lost."""

from __future__ import annotations

import threading
from http.server import BaseHTTPRequestHandler

import httpx
import pytest
from support.node_client import run_in_node
from support.quiet_server import QuietServer

pytestmark = pytest.mark.slow

SETUP = """
const direct = new Triplewire(url);
await direct.update('DROP ALL ; INSERT DATA { <urn:s> <urn:text> "" }');
const append = text => sparql`DELETE { ?s ?p ?old } INSERT { ?s ?p ?new }
  WHERE { ?s ?p ?old BIND(CONCAT(?old, ${text}) AS ?new) }`;
const read = async () => (await direct.query("SELECT ?text { ?s ?p ?text }"))[0].text;
const cut = () => { throw new TypeError("fetch failed"); };
/** Create a client whose first requests go to these functions. */
const connect = (faults, options) =>
  new Triplewire(url, { ...options, fetch: (...request) => (faults.shift() ?? fetch)(...request) });
"""


@pytest.fixture
def run(broker):
    return lambda source: run_in_node(SETUP + source, url=broker.http)


def test_unawaited_updates_are_applied_in_order_and_once_with_their_counts(run):
    run("""
      const faults = [
        cut,
        (...request) => fetch(...request).then(cut),
        (...request) => fetch(...request).then(() => new Response("<html>", { status: 502 })),
        () => new Response("<html>"),
        () => Response.json({ message: "log in to the network" }),
      ];
      const broker = connect([fetch, ...faults.flatMap(fault => [fault, fetch])]);
      await broker.update(append(""));
      const receipts = await Promise.all([..."check"].map(letter => broker.update(append(letter))));
      assert.equal(await read(), "check");
      for (const { added, removed } of receipts) assert.deepEqual([added, removed], [1, 1]);
    """)


def test_queued_updates_share_requests_and_keep_their_outcomes_although_a_response_is_lost(run):
    run("""
      let requests = 0;
      const broker = new Triplewire(url, {
        fetch: (...request) => (++requests === 3 ? fetch(...request).then(cut) : fetch(...request)),
      });
      const counts = [];
      broker.unsaved.subscribe(count => counts.push(count));
      const numbers = [...Array(100).keys()];
      const updates = numbers.map(n => broker.update(n % 70 === 9 ? "nonsense" : append(`${n} `)));
      const outcomes = await Promise.all(updates.map(update => update.then(it => it.added, error => error.status)));
      assert.deepEqual(outcomes, numbers.map(n => (n % 70 === 9 ? 400 : 1)));
      assert.equal(await read(), numbers.filter(n => n % 70 !== 9).map(n => `${n} `).join(""));
      assert(requests <= 10, requests);
      assert.deepEqual([Math.max(...counts), counts.at(-1)], [100, 0]);
    """)


def test_updates_of_different_users_or_graphs_keep_their_own(run):
    run("""
      await direct.update("INSERT DATA { GRAPH <urn:g> { <urn:s> <urn:p> 1, 2 } }");
      let token = "ann";
      const sent = [];
      const broker = new Triplewire(url, { token: () => token, fetch(address, options) {
        sent.push([options.headers.Authorization, options.body.match(/ann|bob/g).join()]);
        return fetch(address, options);
      } });
      const copy = parameters =>
        broker.update(`INSERT { [] <urn:${token}> ?o } WHERE { ?s <urn:p> ?o }`, { parameters });
      const updates = [copy(), copy({ "using-graph-uri": ["urn:g"] }), copy()];
      token = "bob";
      updates.push(copy({ "using-graph-uri": "urn:g" }), copy());
      assert.deepEqual((await Promise.all(updates)).map(({ added }) => added), [0, 2, 0, 2, 0]);
      assert.deepEqual(sent, [["Bearer ann", "ann"], ["Bearer ann", "ann,ann"], ["Bearer bob", "bob,bob"]]);
    """)


def test_broker_without_bundles_is_sent_only_one(run):
    run("""
      let bundles = 0;
      const broker = new Triplewire(url, { fetch: (address, options) =>
        options.body[0] === "{" ? (bundles++, new Response("", { status: 415 })) : fetch(address, options) });
      await Promise.all([..."older"].map(letter => broker.update(append(letter))));
      assert.deepEqual([await read(), bundles], ["older", 1]);
    """)


def test_update_that_is_cancelled_before_it_has_left_is_never_applied(run):
    run("""
      const controller = new AbortController();
      const broker = connect([(...request) => { controller.abort(); return fetch(...request); }]);
      const updates = [..."abc"].map(letter => broker.update(append(letter), letter < "c" ? controller : {}));
      const statuses = (await Promise.allSettled(updates)).map(({ status }) => status);
      assert.deepEqual([statuses, await read()], [["fulfilled", "rejected", "fulfilled"], "ac"]);
    """)


def test_full_outbox_refuses_further_updates(run):
    run("""
      const broker = connect([cut], { retryMs: 0 });
      const large = broker.update(" ".repeat(2 ** 26));
      await assert.rejects(broker.update(append("a")), { code: "outbox_full", mayBeApplied: false });
      await assert.rejects(large, ConnectionLost);
    """)


def test_slow_update_is_sent_only_once_and_those_behind_it_do_not_expire(run):
    run("""
      let finish, copies = 0, probes = 0;
      const isFinished = new Promise(resolve => { finish = resolve; });
      const broker = new Triplewire(url, { heartbeatMs: 20, retryMs: 0, async fetch(address, options) {
        copies += options.body.includes("slow");
        if (options.body === "INSERT DATA {}" && ++probes === 3) finish();
        const isAborted = new Promise((_, reject) => options.signal.addEventListener("abort", reject));
        await Promise.race([isFinished, isAborted]);
        return options.body === "INSERT DATA {}" ? isAborted : fetch(address, options);
      } });
      await Promise.all([broker.update(append("slow")), broker.update(append("!"))]);
      assert.deepEqual([await read(), copies], ["slow!", 1]);
    """)


def test_refused_update_does_not_stop_later_ones(run):
    run("""
      const [refused, idle] = ["nonsense", "DELETE DATA { <urn:s> <urn:p> 1 }"].map(text => direct.update(text));
      await assert.rejects(refused, { status: 400, mayBeApplied: false });
      assert.equal((await idle).removed, 0);
    """)


def test_update_that_was_given_up_cannot_overtake_a_later_one(run):
    run("""
      let lateRequest;
      const broker = connect([(...request) => { lateRequest = request; cut(); }], { retryMs: 0 });
      const [sent, queued] = await Promise.allSettled([broker.update(append("a")), broker.update(append("b"))]);
      assert(sent.reason instanceof ConnectionLost);
      assert.deepEqual([sent.reason.mayBeApplied, queued.reason.mayBeApplied], [true, false]);
      await broker.update(append("c"));
      assert.equal((await fetch(...lateRequest)).status, 409);
      assert.equal(await read(), "c");
    """)


def test_request_without_a_response_times_out(run):
    run("""
      const hang = (_, { signal }) => new Promise((_, reject) => { signal.onabort = () => reject(signal.reason); });
      await assert.rejects(connect([hang], { timeoutMs: 10, retryMs: 0 }).update(append("a")), ConnectionLost);
    """)


def test_first_update_is_not_retried_if_the_broker_turns_out_to_ignore_keys(run):
    run("""
      const broker = connect([cut, () => Response.json({ response: {} })]);
      await assert.rejects(broker.update(append("a")), { mayBeApplied: true });
      assert.equal(await read(), "");
    """)


def test_failure_of_a_remote_store_is_not_retried(run):
    """The store may have applied the update, and ignores its key."""
    run("""
      const fail = () => Response.json({ error: "sparql11_endpoint" }, { status: 502 });
      const broker = connect([fail, () => Response.json({ response: {} })]); // an empty update gets no counts
      await assert.rejects(broker.update(append("a")), { status: 502, mayBeApplied: true });
      const other = connect([() => Response.json({ response: {}, receipt: { added: null, removed: null } }), cut]);
      await other.update(append("a"));
      await assert.rejects(other.update(append("b")), ConnectionLost);
    """)


def test_update_is_applied_once_through_a_proxy_whose_cors_rules_forbid_the_key_header(browser, empty_broker):
    class RepeatingProxy(BaseHTTPRequestHandler):
        def do_OPTIONS(self, status=200):
            self.send_response(status)
            self.send_header("Access-Control-Allow-Origin", "*")
            self.send_header("Access-Control-Allow-Headers", "Content-Type")
            self.end_headers()

        def do_POST(self):
            body = self.rfile.read(int(self.headers["Content-Length"]))
            for _ in range(2):
                response = httpx.post(empty_broker.http + self.path, content=body, headers=dict(self.headers))
            self.do_OPTIONS(response.status_code)
            self.wfile.write(response.content)

    with QuietServer(("127.0.0.1", 0), RepeatingProxy) as proxy, browser.new_page() as page:
        page.goto(f"{empty_broker.http}/triplewire.js")
        threading.Thread(target=proxy.serve_forever).start()
        try:
            rows = page.evaluate(
                """async url => {
                  const broker = new (await import("/triplewire.js")).Triplewire(url);
                  await broker.update("INSERT DATA { [] <urn:p> 1 }");
                  return broker.query("SELECT ?o { ?s ?p ?o }");
                }""",
                f"http://127.0.0.1:{proxy.server_port}",
            )
        finally:
            proxy.shutdown()
    assert rows == [{"o": 1}]
