"""npm's package `eventsource` keeps its position in a stream. Unlike a browser, it ignores an ID without data."""

from __future__ import annotations

import subprocess

import pytest
from foreign.installs import environment, node_packages
from support.requirements import program

pytestmark = pytest.mark.interop

# The first response ends after its first chunk, and an event is published before the client reconnects.
PROGRAM = """
const { EventSource } = require("eventsource");
const url = process.argv[1];
const publish = (id) => fetch(`${url}/publish`, {
  method: "POST",
  headers: { "Content-Type": "application/json" },
  body: JSON.stringify({ "Event-Id": id, "Source-Id": "s", Syntax: "text/plain", Body: id }),
});
let connections = 0;
async function connect(...request) {
  const response = await fetch(...request);
  if (connections++) return publish("later").then(() => response);
  const reader = response.body.getReader();
  const { value } = await reader.read();
  await reader.cancel();
  await publish("while-away");
  return new Response(value, { headers: { "Content-Type": "text/event-stream" } });
}
new EventSource(`${url}/stream?gap-event=1`, { fetch: connect }).onmessage = (event) => {
  const id = JSON.parse(event.data)["Event-Id"];
  process.stdout.write(`${id} `, () => id === "later" && process.exit());
};
"""


def test_client_that_is_cut_off_before_its_first_event_misses_nothing(broker):
    variables = environment(NODE_PATH=str(node_packages("eventsource")))
    command = [program("node"), "-e", PROGRAM, f"{broker.streams}/events"]
    result = subprocess.run(command, env=variables, capture_output=True, text=True, timeout=90, check=False)
    assert result.stdout.split() == ["while-away", "later"], result.stderr
