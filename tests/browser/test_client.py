"""The module for others' pages and for Node: the same rows as the Python client, over cuts and restarts."""

from __future__ import annotations

import json
import subprocess
import threading
import time
from collections import deque
from pathlib import Path

import pyoxigraph as ox
import pytest
from support.faults import until
from support.requirements import program
from support.running import RunningBroker, free_port

from triplewire.clients import ClientSettings, Iri, connect

pytestmark = pytest.mark.slow
MODULE = Path(__file__).parents[2] / "gates" / "web" / "client" / "triplewire.js"
QUICK = ClientSettings(backoff_first_s=0.02, backoff_longest_s=0.2)
QUERY = "SELECT ?n ?v { ?n <urn:v> ?v }"
SET = "DELETE { ?n <urn:v> ?old } INSERT { ?n <urn:v> ?v } WHERE { OPTIONAL { ?n <urn:v> ?old } }"
# What the store shows, and what the changes add up to
FOLLOW = """
  const shown = { store: [], sum: {}, firsts: 0 };
  const broker = new Triplewire(URL);
  broker.store(QUERY).subscribe(rows => { shown.store = rows.map(({ n, v }) => [n, v]).sort(); });
  broker.subscribe(QUERY, ({ added, removed, first }) => {
    shown.firsts += first;
    for (const { n, v } of removed) delete shown.sum[n + "=" + v];
    for (const { n, v } of added) shown.sum[n + "=" + v] = true;
  });
"""


def node(text):
    """A program of Node's that has the module."""
    whole = f"import {{ Iri, Triplewire, sparql }} from {json.dumps(MODULE.as_uri())};\n{text}"
    return subprocess.Popen(
        [program("node"), "--experimental-websocket", "--input-type=module", "-e", whole],
        stdout=subprocess.PIPE,
        text=True,
    )


def through_restarts(shown, broker, port, start):
    """Change values while the broker is cut and killed; `shown()` must come to what the Python client has."""
    with connect(f"http://127.0.0.1:{port}", settings=QUICK) as app:
        changes = app.follow(QUERY)
        ours = {tuple(row.values()) for row in next(changes).rows}
        for turn in range(3):
            for number in range(5):
                app.update(SET, n=Iri(f"urn:{number}"), v=turn * 10 + number)
            broker.kill() if turn % 2 else broker.stop()
            broker = RunningBroker.start("--http-port", port, *start, memory=False)
        app.update(SET, n=Iri("urn:last"), v=21.5)
        while ("urn:last", 21.5) not in ours:
            ours = {tuple(row.values()) for row in next(changes).rows}
        deadline = time.monotonic() + 30
        while sorted(map(tuple, (said := shown())["store"])) != sorted(ours) or len(said["sum"]) != len(ours):
            assert time.monotonic() < deadline, (said, ours)
            time.sleep(0.05)
        assert set(said["sum"]) == {f"{n}={v}" for n, v in ours}
        assert said["firsts"] == 1
    broker.stop()


@pytest.fixture
def kept(tmp_path):
    """A broker whose dataset outlives it, its port, and how it is started again."""
    start = ("--data", str(tmp_path / "data"))
    port = str(free_port())
    return RunningBroker.start("--http-port", port, *start, memory=False), port, start


def test_node_has_the_rows_of_the_python_client(kept):
    """Over restarts and kills."""
    broker, port, start = kept
    process = node(
        f"const URL = {json.dumps(broker.http)}, QUERY = {json.dumps(QUERY)};\n{FOLLOW}"
        "setInterval(() => console.log(JSON.stringify(shown)), 50);"
    )
    said = deque(maxlen=1)
    reader = threading.Thread(target=lambda: said.extend(process.stdout))
    reader.start()
    try:
        until(lambda: said)
        through_restarts(lambda: json.loads(said[0]), broker, port, start)
    finally:
        process.kill()
        process.wait()
        reader.join()
        process.stdout.close()


def test_a_browser_has_the_rows_of_the_python_client(browser, kept):
    """With the module as the broker serves it, on a page from elsewhere."""
    broker, port, start = kept
    page = browser.new_page()
    page.evaluate(
        f"""async ([URL, QUERY]) => {{
          const {{ Triplewire }} = await import(URL + "/triplewire.js");
          {FOLLOW}
          globalThis.shown = shown;
        }}""",
        [broker.http, QUERY],
    )
    through_restarts(lambda: page.evaluate("globalThis.shown"), broker, port, start)


def test_a_busy_broker_is_asked_again_for_all(browser, broker):
    """By its code, as SEPA's status says nothing; each of several subscriptions comes, also after all had left."""
    page = browser.new_page()
    refused = []

    def between(route):
        server = route.connect_to_server()

        def said(message):
            asked = json.loads(message).get("subscribe")
            if asked and len(refused) < 4:
                refused.append(asked["alias"])
                told = {"error": "too_many_requests", "status_code": 500, "error_description": "full"}
                route.send(json.dumps({**told, "alias": asked["alias"]}))
            else:
                server.send(message)

        route.on_message(said)

    page.route_web_socket("**/subscribe", between)
    found = page.evaluate(
        """async URL => {
          const { Triplewire } = await import(URL + "/triplewire.js");
          const broker = new Triplewire(URL);
          const first = number => new Promise((resolve, reject) => {
            const end = broker.subscribe(`SELECT (${number} AS ?n) {}`, ({ rows }) => { end(); resolve(rows[0].n); }, reject);
          });
          const both = await Promise.all([first(1), first(2)]);
          return [...both, await first(3)];
        }""",
        broker.http,
    )
    assert found == [1, 2, 3]
    assert len(set(refused)) == 2


def test_values_are_terms_whatever_is_in_them(broker):
    """And come back as they went, by queries and updates; an error is the broker's own."""
    process = node(
        f"const broker = new Triplewire({json.dumps(broker.http)});"
        """
        const values = ['" } ; DROP ALL #', "a\\\\\\n\\r\\t\\u0001'", 5, 21.5, 1e300, true, 2n ** 70n, new Date(0)];
        const texts = values.map(value => sparql`SELECT (${value} AS ?v) {}`);
        const back = [];
        for (const text of texts) back.push((await broker.query(text))[0].v);
        const same = back.every((value, at) => String(value) === String(values[at]) && typeof value === typeof values[at]);
        await broker.update(sparql`INSERT DATA { ${new Iri("urn:js")} <urn:p> ${values[0]} }`);
        const [{ boolean }] = await broker.query(sparql`ASK { <urn:js> <urn:p> ${values[0]} }`);
        const wrong = await broker.update("nonsense").catch(error => error.status);
        let refused;
        try { new Iri("a> b") } catch (error) { refused = error.name }
        console.log(JSON.stringify({ same, boolean, wrong, refused, texts }));
        """
    )
    output, _ = process.communicate(timeout=60)
    said = json.loads(output)
    assert {name: said[name] for name in ("same", "boolean", "wrong", "refused")} == {
        "same": True, "boolean": True, "wrong": 400, "refused": "TypeError"
    }  # fmt: skip
    for text in said["texts"]:
        assert len(list(ox.Store().query(text))) == 1
