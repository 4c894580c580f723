"""A client learns nothing about graphs that it may not read, and changes no graph that it may not write.

The first property compares two brokers ("worlds"). They agree in the graphs that the client may read, and differ in
the others, which also receive different updates. Every response and notification must be the same in both.

The client also runs named updates. Their texts copy nothing out of a fixed graph, which would be the operator's choice.
It can also be an anonymous caller, whose rights come from a permissions file in which every client may do everything.

A further property has two users with the right "self", whose subscriptions share their plans and the cache of results.
`tests/end_to_end/test_unreadable_graphs.py` extends it to resumption, reports, histories and export, on whole brokers.
"""

from __future__ import annotations

import json
import os
import re
import tempfile
from collections import Counter
from contextlib import suppress
from dataclasses import replace
from functools import cache, partial
from operator import itemgetter
from pathlib import Path

import pytest
from hypothesis import HealthCheck, assume, given, settings
from hypothesis import strategies as st
from pyoxigraph import BlankNode, DefaultGraph, NamedNode, Quad
from support.examples import examples
from support.sparql_strategies import (
    EX_GRAPHS,
    PROLOGUE,
    data_blocks,
    iris,
    objects,
    predicates,
    queries,
    updates,
)
from support.stores import embedded

from triplewire.broker.config import Config, LimitsConfig, NamedUpdateConfig, SparqlConfig
from triplewire.broker.engine.core import Core
from triplewire.broker.engine.subscriptions import SubscriptionRegistry
from triplewire.broker.errors import BrokerError
from triplewire.broker.model import (
    BindingsDelta,
    Failure,
    GraphStoreOperation,
    GraphStoreWrite,
    Notification,
    Query,
    SubscribeRequest,
    Update,
)
from triplewire.broker.rights import ALL_RIGHTS, DEFAULT_GRAPH, Access, Rights, Scope, graph_name_for_rights
from triplewire.broker.security.permissions import Permissions
from triplewire.gates.http.admission import Grant
from triplewire.gates.named_updates.definition import NamedUpdate
from triplewire.gates.named_updates.registry import NamedUpdates
from triplewire.spu.analysis.analysis import analyze_query

EXAMPLES = int(os.environ.get("TRIPLEWIRE_EXAMPLES", examples(600)))
RELAXED = settings(max_examples=EXAMPLES, deadline=None, suppress_health_check=list(HealthCheck))
SPARQL = SparqlConfig()
NAMES = (DEFAULT_GRAPH, *EX_GRAPHS)
TRIPLES = "<http://example.org/a> <http://example.org/p> <http://example.org/c> ."

some_graphs = st.sets(st.sampled_from(NAMES)).map(frozenset)
reads = st.one_of(st.just(frozenset({DEFAULT_GRAPH})), some_graphs, some_graphs, st.none())
writes = st.one_of(some_graphs, st.none())
rights = st.builds(Rights, reads, writes, writes)
graph_writes = st.builds(
    GraphStoreWrite,
    st.sampled_from(GraphStoreOperation),
    st.sampled_from([None, *EX_GRAPHS]),
    st.just(TRIPLES),
)
# Queries that reach graphs in every possible way.
seeing = st.builds(
    "{} {}WHERE {{ {} }}".format,
    st.sampled_from(["SELECT *", "ASK", "SELECT (COUNT(*) AS ?n)", "CONSTRUCT { ?s ?p ?o }", "DESCRIBE ?s"]),
    st.sampled_from(["", "", "FROM :g ", "FROM NAMED :h ", "FROM :g FROM NAMED :g ", "FROM :h FROM NAMED :unknown "]),
    st.sampled_from(
        [
            "?s ?p ?o",
            "GRAPH ?g { ?s ?p ?o }",
            "GRAPH :g { ?s ?p ?o }",
            "GRAPH :h { ?s ?p ?o } OPTIONAL { GRAPH :g { ?s ?q ?x } }",
            "GRAPH ?g { ?s :p* ?o }",
            "?s :p+ ?o FILTER EXISTS { GRAPH ?g { ?x ?p ?o } }",
            "?s ?p ?o FILTER NOT EXISTS { GRAPH :g { ?s ?p ?o } }",
            "?s ?p ?o MINUS { GRAPH ?g { ?s ?p ?o } }",
            "{ SELECT ?g (COUNT(*) AS ?n) { GRAPH ?g { ?s ?p ?o } } GROUP BY ?g }",
            "GRAPH ?g {}",
            ":a :p? ?o",
            "?s !:unknown ?o",
        ]
    ),
).map(PROLOGUE.__add__)
asked = st.one_of(queries, seeing)
# Updates that copy what they can see into a readable graph. After an earlier operation, the planner takes another
# path.
peeking = st.builds(
    "{}{}{{ :copy ?p ?o }} {}WHERE {{ {} }}".format,
    st.sampled_from(["", "INSERT DATA { :x :q 7 } ; ", "DELETE DATA { :a :p 1 } ; "]),
    st.sampled_from(["INSERT ", "INSERT ", "WITH :g INSERT ", "WITH :h INSERT "]),
    st.sampled_from(["", "", "USING :g ", "USING NAMED :h ", "USING :h USING NAMED :g "]),
    st.sampled_from(
        [
            "?s ?p ?o",
            "GRAPH ?g { ?s ?p ?o }",
            "GRAPH :h { ?s ?p ?o }",
            "GRAPH :g { ?s ?p ?o }",
            "?s ?p ?o FILTER EXISTS { GRAPH ?g { ?x :p ?y } }",
            "?s ?p ?o OPTIONAL { GRAPH ?g { ?x :p 1 } } FILTER(!BOUND(?g))",
            "SELECT (:n AS ?p) (COUNT(*) AS ?o) { GRAPH ?g { ?s :p ?x } }",
        ]
    ),
).map(PROLOGUE.__add__)
triples_data = st.lists(st.builds("{} {} {}".format, iris, predicates, objects), min_size=1, max_size=4).map(" . ".join)
elsewhere = st.builds(
    "{} {{ {} }}".format, st.sampled_from(["INSERT DATA", "INSERT DATA", "DELETE DATA"]), triples_data
)
given_graphs = st.sampled_from([((), ()), ((), ()), ((), ()), ((EX_GRAPHS[0],), ()), ((EX_GRAPHS[1],), EX_GRAPHS)])
# Named updates that change fixed graphs, hidden or not. What they write to one graph depends on no other fixed graph.
FIXED_GRAPH_TEXTS = (
    "INSERT DATA { ?s :p ?o GRAPH :g { ?s :p ?o } GRAPH :h { ?s :q ?o } }",
    "DELETE WHERE { GRAPH :g { ?s ?p ?o } }",
    "DELETE { ?s :p ?old } INSERT { ?s :p ?o } WHERE { OPTIONAL { ?s :p ?old } }",
    "INSERT DATA { ?s :q 7 } ; WITH :h DELETE { ?x :p ?y } INSERT { ?s :p ?o } WHERE { ?x :p ?y }",
    "CREATE GRAPH :g ; INSERT DATA { ?s :p ?o }",
    "DROP GRAPH :h ; INSERT DATA { ?s :p ?o }",
)
# Those whose values choose the graphs to read, and those whose values choose the graphs to change.
CHOSEN_SOURCE_TEXTS = (
    "INSERT { :copy ?p ?x } WHERE { GRAPH ?from { ?y ?p ?x } }",
    "INSERT { :copy ?p ?x } USING ?from WHERE { ?y ?p ?x }",
    "INSERT { :copy :p 1 } WHERE { FILTER EXISTS { GRAPH ?from { ?s ?p ?x } } }",
    "WITH ?from INSERT { GRAPH :g { :copy ?p ?x } } WHERE { ?y ?p ?x }",
    "ADD ?from TO DEFAULT",
)
CHOSEN_TARGET_TEXTS = (
    "INSERT DATA { GRAPH ?to { ?s :p ?o } }",
    "DELETE WHERE { GRAPH ?to { ?s ?p ?x } }",
    "WITH ?to DELETE { ?s ?p ?x } INSERT { ?s :p ?o } WHERE { ?s ?p ?x }",
    "CLEAR GRAPH ?to",
    "CREATE GRAPH ?to",
    "COPY ?from TO ?to",
    "MOVE ?from TO ?to",
)
VALUE_TYPES = {"s": "iri", "o": "xsd:integer", "from": "iri", "to": "iri"}
all_values = st.fixed_dictionaries(
    {
        "s": st.sampled_from([":a", ":b", ":x", "UNDEF"]),
        "o": st.integers(0, 2),
        "from": st.sampled_from([*EX_GRAPHS, ":g"]),
        "to": st.sampled_from([*EX_GRAPHS, ":h"]),
    }
)
calls = st.tuples(st.sampled_from(FIXED_GRAPH_TEXTS + CHOSEN_SOURCE_TEXTS + CHOSEN_TARGET_TEXTS), all_values)


def _bind_call(text, values, may, scopes=frozenset()):
    """Return the update for a call by a client that has the right `run`, besides `may`."""
    types = {name: type_ for name, type_ in VALUE_TYPES.items() if re.search(rf"\?{name}\b", text)}
    registry = NamedUpdates(Config())
    registry.by_name = {"u": NamedUpdate("u", NamedUpdateConfig(update=PROLOGUE + text, types=types), Config())}
    access = Access("caller", scopes, replace(may, runnable_updates=frozenset({"u"})))
    return registry.bind("u", json.dumps({name: values[name] for name in types}), access)


@st.composite
def actions(draw):
    """Draw the next step: the client queries, updates or subscribes, or another client updates a hidden graph."""
    kind = draw(st.sampled_from(["ask", "update", "update", "peek", "peek", "graph", "hold", "others", "others"]))
    if kind == "update" and draw(st.booleans()):
        return "call", draw(calls), None
    if kind == "ask":
        return kind, draw(asked), draw(given_graphs)
    if kind == "hold":
        return kind, draw(asked), draw(given_graphs)
    if kind == "graph":
        return kind, draw(graph_writes), None
    if kind == "others":
        return kind, draw(elsewhere), draw(st.integers(0, 2))
    return kind, draw(peeking if kind == "peek" else updates), None


class World:
    """A broker core with one client."""

    def __init__(self, union):
        self.store = embedded(union_default_graph=union)
        known = partial(analyze_query, base_iri=SPARQL.base_iri, prefixes=SPARQL.prefixes, union_default_graph=union)
        self.core = Core(self.store, SubscriptionRegistry(LimitsConfig(), analyze_query=known))
        self.spuids = {}

    def handle(self, request):
        """Return the response and the notifications for `request`, without blank node labels."""
        try:
            outcome = self.core.execute_request(request)
        except BrokerError as error:
            # Oxigraph names an arbitrary one of several invalid labels.
            return type(error), error.code, re.sub(r"_:\w+", "_:", error.description)
        reply = (
            None
            if outcome.update_result is None
            else (outcome.update_result.was_graph_created, outcome.update_result.delta)
        )
        return None, reply, tuple(self._normalize(message) for _, message in outcome.subscriber_messages)

    def _normalize(self, message):
        assert isinstance(message, Notification | Failure)
        number = self.spuids.setdefault(message.spuid, len(self.spuids))
        if isinstance(message, Failure):
            return number, message.code, message.description
        return number, message.sequence, _without_blank_labels(message.delta)

    def quads(self):
        """Return the triples of each graph."""
        found = {name: set() for name in NAMES}
        for quad in self.store.dataset.store:
            found.setdefault(graph_name_for_rights(quad.graph_name), set()).add(quad.triple)
        return found


def _without_blank_labels(delta: BindingsDelta):
    def bag(rows):
        return Counter(
            tuple("_:" if isinstance(term, BlankNode) else str(term) for term in row) for row in rows.elements()
        )

    return delta.vars, bag(delta.added), bag(delta.removed)


def _visible_to_client(outcome, may):
    """Restrict the delta in `outcome` to the graphs that the client may read."""
    if outcome[0] is not None:
        return outcome
    _, reply, messages = outcome
    if reply is not None and reply[1] is not None:
        created, delta = reply
        mine = delta.restricted_to_graphs(may.readable_graphs)
        reply = (
            created,
            *(
                Counter("_:" if "_:" in str(quad) else str(quad) for quad in quads)
                for quads in (mine.inserted, mine.deleted)
            ),
            mine.created_graphs,
            mine.dropped_graphs,
        )
    return None, reply, messages


@cache
def _load_anonymous_rights(written):
    """Return the rights that a broker gives to anonymous callers if `written` is in their section."""

    def format_graphs(graphs):
        return json.dumps(["*"] if graphs is None else [name or "default" for name in graphs])

    text = f"""
        default = {{ scopes = ["query", "update", "subscribe"], read = ["*"], write = ["*"] }}
        groups.anonymous = {{ read = ["*"] }}
        clients.anonymous = {{ read = ["*"] }}
        [anonymous]
        scopes = ["query", "update", "subscribe"]
        read = {format_graphs(written.readable_graphs)}
        append = {format_graphs(written.appendable_graphs)}
        write = {format_graphs(written.writable_graphs)}
    """
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder, "permissions.toml")
        path.write_text(text, encoding="utf-8")
        return Permissions(path).anonymous_scopes_and_rights[1]


@pytest.mark.slow
@RELAXED
@given(
    st.one_of(rights.map(lambda may: (may, may)), rights.map(lambda may: (may, _load_anonymous_rights(may)))),
    st.booleans(),
    st.lists(data_blocks(blanks=False), max_size=4),
    st.lists(st.tuples(elsewhere, st.integers(0, 2)), min_size=1, max_size=4),
    st.lists(actions(), min_size=4, max_size=12),
)
def test_client_cannot_distinguish_datasets_that_differ_in_unreadable_graphs(caller, union, common, secret, steps):
    written_rights, may = caller
    one, other = World(union), World(union)
    hidden = [name for name in NAMES if not written_rights.may_read(name)]
    for text in common:
        for world in (one, other):
            world.handle(Update(f"{PROLOGUE}INSERT DATA {{ {text} }}"))
    for text, place in secret:
        _update_hidden_graph(other, text, hidden, place)
    for kind, what, graphs in steps:
        if kind == "others":
            assert not _update_hidden_graph(other, what, hidden, graphs), "the client heard of what it may not read"
            continue
        if kind in {"ask", "hold"}:
            query = Query(what, *graphs, readable_graphs=may.readable_graphs)
            request = SubscribeRequest(query, 1) if kind == "hold" else query
        elif kind == "call":
            try:
                request = _bind_call(*what, may)
            except BrokerError:  # before any data is read
                continue
        elif kind == "graph":
            request = GraphStoreWrite(what.operation, what.graph, what.triples, may)
        else:
            request = Update(what, rights=may)
        first, second = (_answer(world, request, may) for world in (one, other))
        assert first == second, (kind, what)


ANN, BOB = (Grant(name, read=["default", "self"], write=["default", "self"]).access.rights for name in ("ann", "bob"))
ANN_GRAPH, BOB_GRAPH = (max(may.writable_graphs) for may in (ANN, BOB))
# Queries that join shared data with the named graphs, under each kind of nested body and operator.
joining = st.builds(
    "{} WHERE {{ {} }}".format,
    st.sampled_from(["SELECT *", "SELECT DISTINCT ?s", "SELECT (COUNT(*) AS ?n)", "ASK", "CONSTRUCT { ?s :p ?x }"]),
    st.builds(
        str.replace,
        st.sampled_from(
            [
                "?s ?p ?o NAMED { ?s ?q ?x }",
                "?s :p ?o OPTIONAL { NAMED { ?s ?q ?x } }",
                "?s ?p ?o FILTER NOT EXISTS { NAMED { ?s ?q ?x } }",
                "{ ?s :p ?x } UNION { NAMED { ?s ?q ?x OPTIONAL { ?x :p ?y } } }",
                "NAMED { SELECT ?s (COUNT(*) AS ?x) { ?s ?q ?y } GROUP BY ?s }",
                "NAMED { ?s :q ?x . ?s :p* ?y }",
                "NAMED { ?s :p ?o } GRAPH ?other { ?s ?q ?x }",
            ]
        ),
        st.just("NAMED"),
        st.sampled_from(["GRAPH ?g", "GRAPH ?g", "GRAPH :g", "GRAPH :h"]),
    ),
).map(PROLOGUE.__add__)
FREE_CHOICE = re.compile(r"\b(SAMPLE|MIN|MAX|SUM|LIMIT|OFFSET|REDUCED|GROUP_CONCAT)\b")
user_steps = st.one_of(
    st.tuples(st.sampled_from(["ann", "bob", "shared"]), elsewhere),
    st.tuples(st.sampled_from(["ann", "bob", "shared"]), elsewhere),
    st.tuples(st.just("peek"), peeking),
    st.tuples(st.sampled_from(["subscribe ann", "subscribe bob"]), st.integers(0, 1)),
)


def _name_own_graphs(text):
    """Let :g and :h stand for the graphs of Ann and Bob."""
    return re.sub(r":g\b", f"<{ANN_GRAPH}>", re.sub(r":h\b", f"<{BOB_GRAPH}>", text))


def _build_own_update(text, graph):
    return Update(
        f"{PROLOGUE}{text.replace('DATA {', f'DATA {{ GRAPH <{graph}> {{')} }}",
        rights=BOB if graph == BOB_GRAPH else ANN,
    )


class TwoUserWorld(World):
    """A world that reports only what Ann gets, and checks both users' subscriptions against their queries."""

    def __init__(self, union):
        super().__init__(union)
        self._queries_and_rows = {}

    def observe(self, request):
        """Execute a request, and return the changed quads that Ann may read, and her notifications."""
        try:
            outcome = self.core.execute_request(request)
        except BrokerError as error:
            return error.code, ()
        for _, message in outcome.subscriber_messages:
            if isinstance(message, Notification):
                _, rows = self._queries_and_rows.setdefault(message.spuid, (getattr(request, "query", None), Counter()))
                rows.update(message.delta.added)
                rows.subtract(message.delta.removed)
        messages = [self._normalize(message) for recipient, message in outcome.subscriber_messages if recipient == 1]
        result = outcome.update_result
        delta = None if result is None else result.delta.restricted_to_graphs(ANN.readable_graphs)
        return delta and (set(delta.inserted), set(delta.deleted)), sorted(messages, key=itemgetter(0))

    def check_subscriptions(self):
        for query, rows in self._queries_and_rows.values():
            if not FREE_CHOICE.search(query.sparql):
                variables, expected = _answer(self, query, ALL_RIGHTS)
                assert _without_blank_labels(BindingsDelta(variables, +rows, Counter())) == expected, query


@pytest.mark.slow
@settings(RELAXED, max_examples=EXAMPLES // 2)
@given(
    st.lists(st.one_of(joining, joining, asked).map(_name_own_graphs), min_size=2, max_size=2),
    st.booleans(),
    st.lists(st.tuples(st.sampled_from(["ann", "bob", "shared"]), elsewhere), min_size=2, max_size=5),
    st.permutations([(f"subscribe {name}", number) for name in ("ann", "bob") for number in (0, 1)]),
    st.lists(user_steps, min_size=4, max_size=12),
)
def test_user_learns_nothing_about_the_own_graph_of_another(texts, union, data, subscribes, steps):
    one, other = worlds = TwoUserWorld(union), TwoUserWorld(union)
    for kind, what in [*data, *subscribes, *steps]:
        if kind == "bob":
            assert not any(other.observe(_build_own_update(what, BOB_GRAPH))), "Ann heard of Bob's update"
        elif kind == "subscribe bob":
            for world in worlds:
                world.observe(SubscribeRequest(Query(texts[what], readable_graphs=BOB.readable_graphs), 2))
        else:
            if kind == "subscribe ann":
                query = Query(texts[what], readable_graphs=ANN.readable_graphs)
                assert _answer(one, query, ANN) == _answer(other, query, ANN)
                request = SubscribeRequest(query, 1)
            elif kind == "ann":
                request = _build_own_update(what, ANN_GRAPH)
            else:
                request = Update(_name_own_graphs(what) if kind == "peek" else PROLOGUE + what, rights=ANN)
            assert one.observe(request) == other.observe(request), (kind, what)
        other.check_subscriptions()


def test_users_with_their_own_graphs_share_the_plan_of_a_query():
    registry = SubscriptionRegistry(LimitsConfig(), analyze_query=analyze_query)
    core = Core(embedded(), registry)
    for may in (ANN, BOB):
        query = Query("SELECT * { ?s <urn:p> ?o GRAPH ?g { ?s <urn:q> ?x } }", readable_graphs=may.readable_graphs)
        core.execute_request(SubscribeRequest(query, 1))
    assert registry.query_group_count == 1


@pytest.mark.slow
@RELAXED
@given(
    asked,
    given_graphs,
    st.booleans(),
    st.lists(data_blocks(blanks=False), max_size=4),
    st.lists(st.tuples(elsewhere, st.integers(0, 2)), min_size=1, max_size=4),
)
def test_only_the_listed_graphs_of_a_query_affect_its_results(text, graphs, union, common, secret):
    """Streams and histories evaluate their query on all graphs, for clients that may read the listed ones."""
    query = Query(text, *graphs)
    listed = analyze_query(query, SPARQL.base_iri, SPARQL.prefixes, union_default_graph=union).list_graphs()
    hidden = [name for name in NAMES if listed is not None and name not in listed]
    if not hidden:
        return
    one, other = World(union), World(union)
    for block in common:
        for world in (one, other):
            world.handle(Update(f"{PROLOGUE}INSERT DATA {{ {block} }}"))
    for update, place in secret:
        _update_hidden_graph(other, update, hidden, place)
    assert _answer(one, query, ALL_RIGHTS) == _answer(other, query, ALL_RIGHTS)


def _answer(world, request, may):
    if not isinstance(request, Query):
        return _visible_to_client(world.handle(request), may)
    try:
        answer = world.store.evaluate(request)
    except BrokerError as error:
        return type(error), error.code, re.sub(r"_:\w+", "_:", error.description)
    return answer.vars, _without_blank_labels(BindingsDelta.first(answer))


def _update_hidden_graph(world, text, hidden, index):
    """Update an unreadable graph, if there is one, and return the messages that the client gets."""
    if not hidden:
        return ()
    name = hidden[index % len(hidden)]
    text = text.replace("DATA { ", f"DATA {{ GRAPH <{name}> {{ " if name else "DATA { ")
    error, _, messages = world.handle(Update(PROLOGUE + text + (" }" if name else "")))[:3]
    assert error is None
    return messages


@pytest.mark.slow
@RELAXED
@given(
    rights,
    st.lists(data_blocks(), max_size=6),
    st.lists(st.one_of(updates, graph_writes), min_size=1, max_size=8),
)
def test_updates_never_change_graphs_without_the_right(may, data, changes):
    world = World(union=False)
    for text in data:
        world.handle(Update(f"{PROLOGUE}INSERT DATA {{ {text} }}"))
    for change in changes:
        before, graphs = world.quads(), set(world.store.dataset.store.named_graphs())
        if isinstance(change, GraphStoreWrite):
            world.handle(GraphStoreWrite(change.operation, change.graph, change.triples, may))
        else:
            world.handle(Update(change, rights=may))
        after = world.quads()
        for name in {*before, *after}:
            was, now = before.get(name, set()), after.get(name, set())
            assert may.may_append(name) or now <= was
            assert may.may_write(name) or was <= now
        there = set(world.store.dataset.store.named_graphs())
        assert all(may.may_append(graph_name_for_rights(graph)) for graph in there - graphs)
        assert all(may.may_write(graph_name_for_rights(graph)) for graph in graphs - there)


@pytest.mark.slow
@RELAXED
@given(
    rights,
    st.lists(data_blocks(), max_size=6),
    st.sampled_from(CHOSEN_TARGET_TEXTS),
    all_values,
    st.sets(st.just(Scope.UPDATE)).map(frozenset),
)
def test_values_of_named_update_never_choose_graph_without_the_right(may, data, text, values, scopes):
    world = World(union=False)
    for block in data:
        world.handle(Update(f"{PROLOGUE}INSERT DATA {{ {block} }}"))
    before = world.quads()
    with suppress(BrokerError):
        world.handle(_bind_call(text, values, may, scopes))
    for name, triples in world.quads().items():
        assert may.may_append(name) or triples <= before[name]
        assert may.may_write(name) or before[name] <= triples


@pytest.mark.slow
@RELAXED
@given(some_graphs, st.lists(data_blocks(blanks=False), max_size=8), st.lists(asked, min_size=1, max_size=5))
def test_query_results_equal_those_of_store_with_only_readable_graphs(readable, data, texts):
    everything, only = embedded(), embedded()
    for text in data:
        everything.apply_update(Update(f"{PROLOGUE}INSERT DATA {{ {text} }}"))
    for name in EX_GRAPHS:
        if name in readable:
            for store in (everything, only):
                store.apply_update(Update(f"CREATE SILENT GRAPH <{name}>"))
    for quad in everything.dataset.store:
        if graph_name_for_rights(quad.graph_name) in readable:
            only.dataset.store.add(quad)
    for text in texts:
        if "FROM NAMED" in text and "{}" in text:
            continue  # Whether a named but empty graph exists depends on the store.
        actual, expected = (
            _results_or_error(store, Query(text, readable_graphs=may))
            for store, may in ((everything, readable), (only, None))
        )
        assert actual == expected, text


def _results_or_error(store, query):
    try:
        answer = store.evaluate(query)
    except BrokerError as error:
        return type(error), error.code
    return answer.vars, _without_blank_labels(BindingsDelta.first(answer))


@pytest.mark.slow
@RELAXED
@given(some_graphs, st.lists(data_blocks(blanks=False), max_size=8), updates)
def test_update_has_same_delta_as_on_store_with_only_readable_graphs(readable, data, text):
    assume("_:" not in text and "[" not in text)  # Blank nodes get new labels each time.
    everything, only = embedded(), embedded()
    for block in data:
        everything.apply_update(Update(f"{PROLOGUE}INSERT DATA {{ {block} }}"))
    for quad in everything.dataset.store:
        if graph_name_for_rights(quad.graph_name) in readable:
            only.dataset.store.add(quad)
    named = {graph for graph in everything.dataset.store.named_graphs() if graph.value in readable}
    for graph in named:
        only.dataset.store.add_graph(graph)
    may = Rights(readable, readable, readable)
    try:
        change = everything.apply_update(Update(text, rights=may))
    except BrokerError:
        return
    assert change == only.apply_update(Update(text))


def test_query_returns_only_rows_from_graphs_that_the_client_may_read():
    store = embedded()
    store.apply_update(Update("INSERT DATA { <urn:a> <urn:p> 1 GRAPH <urn:g> { <urn:a> <urn:p> 2 } }"))
    both = "SELECT ?o { { ?s ?p ?o } UNION { GRAPH ?g { ?s ?p ?o } } }"
    assert len(store.evaluate(Query(both)).rows) == 2
    assert not store.evaluate(Query(both, readable_graphs=frozenset())).rows
    assert len(store.evaluate(Query(both, readable_graphs=frozenset({"urn:g"}))).rows) == 1
    assert len(store.evaluate(Query(both, readable_graphs=frozenset({DEFAULT_GRAPH, "urn:g"}))).rows) == 2
    assert store.apply_update(Update("DELETE WHERE { ?s ?p ?o }", rights=ALL_RIGHTS)).deleted == {
        Quad(
            NamedNode("urn:a"),
            NamedNode("urn:p"),
            next(iter(store.evaluate(Query("SELECT (1 AS ?x) {}")).rows))[0],
            DefaultGraph(),
        )
    }
