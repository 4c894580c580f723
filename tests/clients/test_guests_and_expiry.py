"""Tests for refused guest calls and token expiry in the Python and JavaScript clients."""

import threading

import pytest
from support.node_client import run_in_node
from support.secured import PERMISSIONS, SecuredBroker
from support.waiting import wait_until

from triplewire.clients import BrokerRefused, Subscriber, SubscriptionStatus, connect

UPDATES = "".join(
    f'[updates.{name}]\nupdate = "INSERT DATA {{ [] a <urn:{name}> }}"\n' for name in ("book", "feedback")
)
QUERY = "SELECT ?n { GRAPH <urn:expiry> { ?s ?p ?n } }"


@pytest.fixture(scope="module")
def secured(tmp_path_factory):
    folder = tmp_path_factory.mktemp("guests")
    config = folder / "broker.toml"
    config.write_text(UPDATES)
    with SecuredBroker(folder, permissions=PERMISSIONS + '[anonymous]\nrun = ["feedback"]\n', config=config) as broker:
        yield broker


def revoke(secured, token):
    """End a token, which the broker treats like its expiry."""
    secured.http.post("/oauth/revoke", data={"token": token}, auth=("all", secured.secret("all"))).raise_for_status()


@pytest.mark.parametrize("authorization", [None, lambda: None])
def test_guests_refused_call_fails_and_the_calls_behind_it_are_applied(secured, authorization):
    refused = []
    options = {"authorization": authorization, "on_refused": lambda update, _: refused.append(update.call.name)}
    with connect(secured.running.http, **options) as app:
        with pytest.raises(BrokerRefused, match="401"):
            app.run("book")
        for name in ("book", "feedback", "book"):
            app.run(name, wait=False)
        app.run("feedback")
        assert app.unsaved_count == 0
    assert refused == ["book", "book"]


def test_outbox_file_keeps_a_guests_refused_update_for_a_run_with_a_login(secured, tmp_path):
    with connect(secured.running.http, outbox=tmp_path / "outbox") as app:
        app.send("INSERT DATA { <urn:kept> <urn:p> 1 }")
    token = secured.token()
    with connect(secured.running.http, outbox=tmp_path / "outbox", authorization=lambda: token) as app:
        app.flush()
        assert app.query("SELECT ?n { <urn:kept> ?p ?n }") == [{"n": 1}]


@pytest.mark.slow
def test_guests_refused_call_in_javascript_is_sent_once_and_the_calls_around_it_are_applied(secured):
    source = """
      let refusals = 0, requests = 0;
      const broker = new Triplewire(url, {
        token({ refused }) { refusals += refused; },
        fetch(...request) { requests++; return fetch(...request); },
      });
      await assert.rejects(broker.run("book"), { status: 401, mayBeApplied: false });
      assert.deepEqual([requests, refusals], [1, 1]);
      const calls = ["feedback", "feedback", "book", "feedback"].map(name => broker.run(name));
      const outcomes = await Promise.allSettled(calls);
      assert.deepEqual(outcomes.map(({ status }) => status === "fulfilled"), [true, true, false, true]);
    """
    run_in_node(source, url=secured.running.http)


@pytest.mark.slow
def test_update_with_a_refused_token_in_javascript_loses_no_call_of_the_next_user(secured):
    source = """
      const broker = new Triplewire(url, { token: () => "invalid", retryMs: 100 });
      const refused = broker.run("book");
      broker.logOut();
      await Promise.all([assert.rejects(refused, { status: 401 }), broker.run("feedback")]);
    """
    run_in_node(source, url=secured.running.http)


@pytest.mark.parametrize("next_token", ["valid", "same", "none"])
def test_ended_token_shows_only_if_no_valid_one_replaces_it(secured, next_token):
    tokens, statuses, is_renewed = [secured.token()], [], threading.Event()
    with Subscriber(secured.running.ws, authorization=lambda: tokens[-1]) as subscriber:
        live = subscriber.subscribe(
            QUERY, on_status_changed=statuses.append, on_added=lambda rows: rows and is_renewed.set()
        )
        tokens.append({"valid": secured.token(), "same": tokens[0], "none": None}[next_token])
        revoke(secured, tokens[0])
        if next_token == "valid":
            is_renewed.clear()
            update = {"update": "INSERT DATA { GRAPH <urn:expiry> { [] <urn:p> 1 } }"}
            secured.http.post("/update", data=update, headers=secured.headers()).raise_for_status()
            wait_until(is_renewed.is_set)
            assert statuses == [SubscriptionStatus.LIVE]
        else:
            wait_until(lambda: SubscriptionStatus.OFFLINE in statuses)
            assert live.error.status == 401


@pytest.mark.slow
@pytest.mark.parametrize("is_slow", [False, pytest.param(True, marks=pytest.mark.slow)])
def test_ended_token_shows_in_javascript_only_if_its_replacement_takes_long(secured, is_slow):
    source = """
      const states = [];
      const broker = new Triplewire(url, {
        async token({ refused }) {
          if (refused && tokens.length > 1) tokens.shift();
          if (refused && isSlow) await until(() => states.includes("offline"));
          return tokens[0];
        },
      });
      const live = broker.live(query);
      live.subscribe(({ status }) => status === states.at(-1) || states.push(status));
      await until(() => states.includes("live"));
      const [count, writer] = [live.getSnapshot().rows.length, new Triplewire(url, { token: tokens[1] })];
      const form = new URLSearchParams({ client_id: "all", client_secret: secret, token: tokens[0] });
      await fetch(`${url}/oauth/revoke`, { method: "POST", body: form });
      await writer.update("INSERT DATA { GRAPH <urn:expiry> { [] <urn:p> 1 } }");
      await until(() => live.getSnapshot().rows.length > count && tokens.length === 1);
      assert.deepEqual(states, isSlow ? ["loading", "live", "offline", "live"] : ["loading", "live"]);
      broker.close();
    """
    tokens = [secured.token(), secured.token()]
    constants = {"query": QUERY, "tokens": tokens, "secret": secured.secret("all"), "isSlow": is_slow}
    run_in_node(source, url=secured.running.http, **constants)
