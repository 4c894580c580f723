"""The JavaScript client in Node and in a browser, compared with the Python client across broker restarts."""

from __future__ import annotations

import json
import subprocess
import threading
import time
from collections import deque
from pathlib import Path

import pyoxigraph as ox
import pytest
from support.requirements import program
from support.running import RunningBroker, free_port
from support.waiting import wait_until

from triplewire.clients import ClientSettings, Iri, connect

pytestmark = pytest.mark.slow
MODULE = Path(__file__).parents[2] / "gates" / "web" / "client" / "triplewire.js"
FAST_RETRIES = ClientSettings(backoff_first_s=0.02, backoff_longest_s=0.2)
QUERY = "SELECT ?n ?v { ?n <urn:v> ?v }"
SET_VALUE = "DELETE { ?n <urn:v> ?old } INSERT { ?n <urn:v> ?v } WHERE { OPTIONAL { ?n <urn:v> ?old } }"
# Records the rows of a store, and the rows that a listener's changes add up to.
SUBSCRIBE_SCRIPT = """
  const state = { store: [], sum: {}, initialCount: 0 };
  const broker = new Triplewire(URL);
  broker.store(QUERY).subscribe(rows => { state.store = rows.map(({ n, v }) => [n, v]).sort(); });
  broker.subscribe(QUERY, ({ added, removed, first }) => {
    state.initialCount += first;
    for (const { n, v } of removed) delete state.sum[n + "=" + v];
    for (const { n, v } of added) state.sum[n + "=" + v] = true;
  });
"""


def start_node(source):
    """Start a Node program that has imported the client."""
    module_source = f"import {{ Iri, Triplewire, sparql }} from {json.dumps(MODULE.as_uri())};\n{source}"
    return subprocess.Popen(
        [program("node"), "--experimental-websocket", "--input-type=module", "-e", module_source],
        stdout=subprocess.PIPE,
        text=True,
    )


def assert_rows_match_across_restarts(read_js_state, broker, port, broker_arguments):
    """Change values while the broker is stopped and killed, then compare the rows of both clients."""
    with connect(f"http://127.0.0.1:{port}", settings=FAST_RETRIES) as app:
        changes = app.follow(QUERY)
        python_rows = {tuple(row.values()) for row in next(changes).rows}
        for restart in range(3):
            for number in range(5):
                app.update(SET_VALUE, n=Iri(f"urn:{number}"), v=restart * 10 + number)
            broker.kill() if restart % 2 else broker.stop()
            broker = RunningBroker.start("--http-port", port, *broker_arguments, memory=False)
        app.update(SET_VALUE, n=Iri("urn:last"), v=21.5)
        while ("urn:last", 21.5) not in python_rows:
            python_rows = {tuple(row.values()) for row in next(changes).rows}
        deadline = time.monotonic() + 30
        while sorted(map(tuple, (js_state := read_js_state())["store"])) != sorted(python_rows) or len(
            js_state["sum"]
        ) != len(python_rows):
            assert time.monotonic() < deadline, (js_state, python_rows)
            time.sleep(0.05)
        assert set(js_state["sum"]) == {f"{n}={v}" for n, v in python_rows}
        assert js_state["initialCount"] == 1
    broker.stop()


@pytest.fixture
def persistent_broker(tmp_path):
    """Return a broker with a data directory, its port, and the arguments to restart it with."""
    broker_arguments = ("--data", str(tmp_path / "data"))
    port = str(free_port())
    return RunningBroker.start("--http-port", port, *broker_arguments, memory=False), port, broker_arguments


def test_js_client_in_node_has_the_same_rows_as_the_python_client_after_broker_restarts(persistent_broker):
    broker, port, broker_arguments = persistent_broker
    process = start_node(
        f"const URL = {json.dumps(broker.http)}, QUERY = {json.dumps(QUERY)};\n{SUBSCRIBE_SCRIPT}"
        "setInterval(() => console.log(JSON.stringify(state)), 50);"
    )
    latest_output = deque(maxlen=1)
    reader = threading.Thread(target=lambda: latest_output.extend(process.stdout))
    reader.start()
    try:
        wait_until(lambda: latest_output)
        assert_rows_match_across_restarts(lambda: json.loads(latest_output[0]), broker, port, broker_arguments)
    finally:
        process.kill()
        process.wait()
        reader.join()
        process.stdout.close()


def test_js_client_in_a_browser_has_the_same_rows_as_the_python_client_after_broker_restarts(
    browser, persistent_broker
):
    """The page has another local origin, and imports the module from the broker."""
    broker, port, broker_arguments = persistent_broker
    page = browser.new_page()
    page.goto(f"http://localhost:{port}/health")
    page.evaluate(
        f"""async ([URL, QUERY]) => {{
          const {{ Triplewire }} = await import(URL + "/triplewire.js");
          {SUBSCRIBE_SCRIPT}
          globalThis.state = state;
        }}""",
        [broker.http, QUERY],
    )
    assert_rows_match_across_restarts(lambda: page.evaluate("globalThis.state"), broker, port, broker_arguments)


def test_subscribe_is_retried_when_the_broker_is_busy(browser, broker):
    """The client must look at the error code, because SEPA's status is 500."""
    page = browser.new_page()
    rejected_aliases = []

    def intercept(route):
        server = route.connect_to_server()

        def on_message(message):
            request = json.loads(message).get("subscribe")
            if request and len(rejected_aliases) < 4:
                rejected_aliases.append(request["alias"])
                error = {"error": "too_many_requests", "status_code": 500, "error_description": "full"}
                route.send(json.dumps({**error, "alias": request["alias"]}))
            else:
                server.send(message)

        route.on_message(on_message)

    page.route_web_socket("**/subscribe", intercept)
    page.goto(f"{broker.http}/health")
    numbers = page.evaluate(
        """async URL => {
          const { Triplewire } = await import(URL + "/triplewire.js");
          const broker = new Triplewire(URL);
          const first = number => new Promise((resolve, reject) => {
            const end = broker.subscribe(`SELECT (${number} AS ?n) {}`, ({ rows }) => {
              end(); resolve(rows[0].n);
            }, reject);
          });
          const both = await Promise.all([first(1), first(2)]);
          return [...both, await first(3)];
        }""",
        broker.http,
    )
    assert numbers == [1, 2, 3]
    assert len(set(rejected_aliases)) == 2


def test_values_in_a_sparql_template_round_trip_and_cannot_inject_sparql(broker):
    process = start_node(
        f"const broker = new Triplewire({json.dumps(broker.http)});"
        """
        const values = ['" } ; DROP ALL #', "a\\\\\\n\\r\\t\\u0001'", 5, 21.5, 1e300, true, 2n ** 70n, new Date(0)];
        const texts = values.map(value => sparql`SELECT (${value} AS ?v) {}`);
        const returned = [];
        for (const text of texts) returned.push((await broker.query(text))[0].v);
        const isUnchanged = returned.every((value, at) => String(value) === String(values[at])
          && typeof value === typeof values[at]);
        await broker.update(sparql`INSERT DATA { ${new Iri("urn:js")} <urn:p> ${values[0]} }`);
        const [{ boolean }] = await broker.query(sparql`ASK { <urn:js> <urn:p> ${values[0]} }`);
        const errorStatus = await broker.update("nonsense").catch(error => error.status);
        let iriError;
        try { new Iri("a> b") } catch (error) { iriError = error.name }
        console.log(JSON.stringify({ isUnchanged, boolean, errorStatus, iriError, texts }));
        """
    )
    output, _ = process.communicate(timeout=60)
    report = json.loads(output)
    assert {name: report[name] for name in ("isUnchanged", "boolean", "errorStatus", "iriError")} == {
        "isUnchanged": True, "boolean": True, "errorStatus": 400, "iriError": "TypeError"
    }  # fmt: skip
    for text in report["texts"]:
        assert len(list(ox.Store().query(text))) == 1
