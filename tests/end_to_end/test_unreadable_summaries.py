"""A summary affects no response to a client that may not read its graph.

Two real brokers get the same updates, except in a hidden graph. Each graph has a history and a summary. The client and
anonymous callers may read one summary, and neither of the sources.
"""

from __future__ import annotations

import random
from contextlib import ExitStack
from urllib.parse import quote

import pytest
from support.secured import PERMISSIONS, SecuredBroker
from support.subscriber import values
from support.waiting import wait_until

pytestmark = pytest.mark.slow

SHOWN, HIDDEN = "urn:triplewire:summary:shown", "urn:triplewire:summary:hidden"
RIGHTS = f'scopes = ["query", "subscribe"]\nread = ["{SHOWN}"]\n'
ALL_VALUES = "SELECT ?g ?v { GRAPH ?g { ?s ?p ?v } }"
QUERIES = [
    ALL_VALUES,
    "SELECT ?g { GRAPH ?g {} }",
    f"SELECT * FROM <{HIDDEN}> {{ ?s ?p ?v }}",
    f"SELECT * {{ GRAPH <{HIDDEN}> {{ ?s ?p ?v }} }}",
]
PATHS = ["/health", "/metrics", "/history", f"/rdf-graph-store?graph={SHOWN}", f"/rdf-graph-store?graph={HIDDEN}"]
PATHS += [f"/query?format=csv&query={quote(query)}" for query in QUERIES]


def start_broker(directory):
    directory.mkdir()
    settings = [f"store.data={directory / 'data'}", "summaries.shown.reveals=urn:shown"]
    for name in ("shown", "hidden"):
        settings += [
            f"history.{name}.query=SELECT * {{ GRAPH <urn:{name}> {{ ?s <urn:v> ?v }} }}",
            f"history.{name}.key=s",
            f"history.{name}.value=v",
            f"summaries.{name}.every_s=0.1",
            f"""summaries.{name}.query=PREFIX h: <urn:triplewire:history:>
                CONSTRUCT {{ ?s <urn:max> ?v }} {{ SERVICE h:{name} {{ [] h:key ?s ; h:max ?v }} }}""",
        ]
    permissions = f"{PERMISSIONS}[clients.limited]\n{RIGHTS}[anonymous]\n{RIGHTS}"
    return SecuredBroker(directory, *settings, permissions=permissions)


def write_new_maximum(secured, name, key, value):
    text = f"DROP SILENT GRAPH <urn:{name}> ; INSERT DATA {{ GRAPH <urn:{name}> {{ <urn:{key}> <urn:v> {value} }} }}"
    secured.update(text).raise_for_status()
    query = {"query": f"ASK FROM <urn:triplewire:summary:{name}> {{ ?s ?p ?v FILTER(?v = {value}) }}"}
    headers = secured.headers()
    wait_until(lambda: secured.http.get("/query", params=query, headers=headers).json()["boolean"])


def observe(secured):
    responses = []
    for headers in (secured.headers("limited"), {}):
        responses += [secured.http.get(path, headers=headers) for path in PATHS]
    return [(response.status_code, sorted(response.text.splitlines())) for response in responses]


def test_client_cannot_distinguish_brokers_that_differ_in_an_unreadable_summary(tmp_path):
    draw = random.Random(1)
    with ExitStack() as stack:
        one, other = [stack.enter_context(start_broker(tmp_path / name)) for name in ("one", "other")]
        subscriber = stack.enter_context(other.subscriber())
        subscriber.subscribe(ALL_VALUES, authorization=other.headers("limited")["Authorization"])
        for value in sorted(draw.sample(range(100), 5)):
            write_new_maximum(other, "hidden", draw.choice("abc"), value)
            key = draw.choice("abc")
            for broker in (one, other):
                write_new_maximum(broker, "shown", key, value)
            assert observe(one) == observe(other)
            assert values(subscriber.notification()["addedResults"]) == [{"g": SHOWN, "v": str(value)}]
