"""The JavaScript client's tokens, users and rights."""

from __future__ import annotations

import pytest
from support.node_client import run_in_node
from support.secured import SecuredBroker

pytestmark = pytest.mark.slow

SETUP = """
const post = (path, name, fields) => fetch(url + path,
  { method: "POST", body: new URLSearchParams({ client_id: name, client_secret: secrets[name], ...fields }) });
const requestToken = async name =>
  (await (await post("/oauth/token", name, { grant_type: "client_credentials" })).json()).access_token;
let tokenRequests = 0;
const broker = new Triplewire(url, {
  fetch(address, options) { tokenRequests += address.endsWith("/token"); return fetch(address, options); },
});
const insert = (graph, n) =>
  broker.update(`INSERT DATA { GRAPH <http://localhost/${graph}> { <urn:s> <urn:p> ${n} } }`);
await broker.logIn("all", secrets.all);
await Promise.all([insert("g", 1), insert("hidden", 2)]);
const QUERY = "SELECT ?n { GRAPH ?g { ?s ?p ?n } } ORDER BY ?n";
const describe = ({ status, rows }) => [status, ...rows.map(({ n }) => n)].join(" ");
const states = [];
const live = broker.live(QUERY);
live.subscribe(state => states.push(describe(state)));
const reach = state => until(() => states.at(-1) === state);
await reach("live 1 2");
"""


@pytest.fixture
def run(tmp_path):
    def run_with_broker(source, *settings):
        with SecuredBroker(tmp_path, *settings) as secured:
            run_in_node(
                f"{SETUP}{source}; broker.close();",
                url=secured.running.http,
                secrets={name: secured.secret(name) for name in ("all", "some")},
                permissions=str(secured.permissions),
                pid=secured.running.process.pid,
            )

    return run_with_broker


def test_login_that_is_repeated_at_once_succeeds_and_a_replaced_one_has_a_code(run):
    run("""
      await Promise.all([broker.logIn("some", secrets.some), broker.logOut(), broker.logIn("some", secrets.some)]);
      await reach("live 1");
      const replaced = broker.logIn("all", secrets.all);
      broker.logOut();
      await assert.rejects(replaced, { code: "login_replaced" });
    """)


def test_guest_gets_the_same_advice_for_each_kind_of_request_and_no_name_of_a_header(run):
    run("""
      await broker.logOut();
      await reach("failed");
      const errors = await Promise.all([broker.query(QUERY), insert("g", 3)].map(reply => reply.catch(error => error)));
      for (const { status, code, message } of [...errors, live.getSnapshot().error]) {
        assert.deepEqual([status, code], [401, "invalid_request"]);
        assert.doesNotMatch(message, /Authorization/);
      }
    """)


def test_login_requests_one_token_and_a_wrong_secret_changes_nothing(run):
    run("""
      await Promise.all([broker.query(QUERY), insert("g", 3)]);
      assert.equal(tokenRequests, 1);
      await assert.rejects(broker.logIn("some", "wrong"), { status: 401 });
      await insert("hidden", 4);
      await reach("live 1 2 3 4");
    """)


def test_subscription_outlasts_several_tokens(run):
    source = """
      await until(() => tokenRequests >= 4);
      await insert("g", 3);
      await reach("live 1 2 3");
      assert.equal(states.lastIndexOf("loading"), 0);
    """
    run(source, "security.token_s=3")


def test_change_of_user_clears_all_rows_at_once(run):
    """That includes a store without readers, and the rows that one keeps of the previous query."""
    run("""
      const idle = broker.live("ASK {}", { previous: live });
      assert.equal(describe(idle.getSnapshot()), "loading 1 2");
      broker.logOut();
      assert.deepEqual([states.at(-1), describe(idle.getSnapshot())], ["loading", "loading"]);
      await reach("failed");
      await broker.logIn("some", secrets.some);
      await reach("live 1");
    """)


def test_token_function_can_change_the_user_but_not_that_of_queued_updates(run):
    run("""
      let token = await requestToken("all");
      const otherToken = await requestToken("some");
      broker.setToken(() => token);
      await reach("live 1 2");
      const queued = [broker.update("CLEAR DEFAULT"), broker.update("CLEAR DEFAULT")];
      token = otherToken;
      const forbidden = broker.update("CLEAR DEFAULT");
      assert.equal(states.at(-1), "loading");
      await Promise.all([...queued, assert.rejects(forbidden, { status: 403 })]);
      await reach("live 1");
    """)


def test_subscription_and_update_wait_while_a_refused_token_is_refreshed(run):
    run("""
      let token = await requestToken("all"), refusals = 0;
      broker.setToken(({ refused }) => { refusals += refused; return token; });
      await reach("live 1 2");
      await post("/oauth/revoke", "all", { token });
      await reach("offline 1 2");
      const update = insert("g", 3);
      await until(() => refusals > 4);
      token = await requestToken("all");
      await update;
      await reach("live 1 2 3");
    """)


def test_subscription_fails_if_all_tokens_are_refused_and_recovers_when_told_of_a_new_one(run):
    run("""
      const [setRealTimeout, validToken] = [setTimeout, await requestToken("all")];
      // Only the delays of retries are random, and therefore fractional.
      globalThis.setTimeout = (callback, ms, ...rest) => setRealTimeout(callback, ms % 1 ? 1 : ms, ...rest);
      let token = `${validToken}broken`;
      broker.setToken(() => token);
      await reach("failed");
      assert.equal(live.getSnapshot().error.status, 401);
      token = validToken;
      broker.refreshToken();
      await reach("live 1 2");
    """)


def test_subscription_follows_granted_and_withdrawn_rights(run):
    run("""
      const fs = await import("node:fs");
      await broker.logIn("some", secrets.some);
      await reach("live 1");
      const original = fs.readFileSync(permissions, "utf8");
      const granted = original.replace('read = ["http://localhost/g"]', 'read = ["*"]');
      for (const [text, state] of [[granted, "live 1 2"], [original, "live 1"]]) {
        fs.writeFileSync(permissions, text);
        process.kill(pid, "SIGHUP");
        await reach(state);
      }
    """)
