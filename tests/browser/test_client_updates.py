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


@pytest.mark.quick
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
                response = httpx.post(
                    empty_broker.http + self.path, content=body, headers=dict(self.headers), timeout=30
                )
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
