"""The setting `refuse`: the checks of its patterns, and their evaluation by the store."""

from __future__ import annotations

import json
from contextlib import nullcontext
from dataclasses import replace

import pytest
from support.named_updates import ANN, PREFIX, RUNNER
from support.stores import embedded, remote

from triplewire.broker.config import load
from triplewire.broker.errors import ConfigError, Forbidden, UnsupportedOperation, UpdateAlreadyApplied, UpdateRefused
from triplewire.broker.model import Query, Update
from triplewire.broker.replication.write_format import decode_write, encode_write
from triplewire.broker.rights import NO_RIGHTS, UNRESTRICTED_ACCESS, Access, Scope
from triplewire.broker.server.settings.checking import check_settings

BOOK = "INSERT DATA { [] :slot ?slot }"
SLOT = {"slot": "xsd:integer"}
TAKEN = {"taken": "?other :slot ?slot"}


def create_store(data=""):
    store = embedded()
    store.apply_update(Update(f"{PREFIX} INSERT DATA {{ {data} }}"))
    return store


def call(store, registry, access=RUNNER, **values):
    """Run the update, and return the reason for its refusal, or None. A refusal must leave the store unchanged."""
    everything = Query("SELECT * { { ?s ?p ?o } UNION { GRAPH ?g { ?s ?p ?o } } }")
    before = set(store.evaluate(everything).rows)
    try:
        store.apply_update(registry.bind("u", json.dumps(values), access))
    except UpdateRefused as error:
        reason = error.description
    else:
        return None
    assert set(store.evaluate(everything).rows) == before
    return reason


@pytest.mark.slow
@pytest.mark.parametrize("access", [RUNNER, UNRESTRICTED_ACCESS])
@pytest.mark.parametrize(
    "update",
    [
        "INSERT DATA { :b :slot ?slot }",
        "INSERT { :b :slot ?slot } WHERE { OPTIONAL { :b :slot ?old } }",
        "INSERT { :b :slot ?slot } WHERE { FILTER NOT EXISTS { :b :closed true } }",
        "INSERT DATA { :b :at 1 } ; INSERT { ?b :slot ?slot } WHERE { { ?b :at 1 } UNION { ?b :at 2 } }",
    ],
)
@pytest.mark.parametrize(
    "pattern",
    [
        "?other :slot ?slot # a comment",
        "?other :slot ?used FILTER(?used = ?slot)",
        "{ SELECT (COUNT(*) AS ?n) { ?other :slot ?slot } } FILTER(?n > 0)",
        "SELECT ?other { ?other :slot ?slot } GROUP BY ?other",
    ],
)
def test_matching_pattern_refuses_whichever_planner_handles_the_update(define, update, pattern, access):
    registry, store = define(update, SLOT, {"taken": pattern}), create_store()
    assert [call(store, registry, access, slot=slot) for slot in (1, "01", 2, 2)] == [None, "taken", None, "taken"]


def test_first_matching_pattern_gives_its_reason(define):
    reason = 'Zu groß: "?slot". <b>\n'
    registry = define(BOOK, SLOT, {reason: "FILTER(?slot > 9)", "A": "FILTER(?slot > 5)"})
    assert [call(create_store(), registry, slot=slot) for slot in (10, 6, 5)] == [reason, "A", None]


def test_pattern_with_billions_of_matches_stops_at_the_first(define):
    store = create_store(" ".join(f":s{n} :p {n} ." for n in range(300)))
    registry = define(BOOK, SLOT, {"many": "?a :p ?b . ?c :p ?d . ?e :p ?f . ?g :p ?h"})
    assert call(store, registry, slot=1) == "many"


def test_value_and_caller_may_occur_only_in_a_pattern(define):
    refuse = {"foreign": "FILTER NOT EXISTS { :b :by ?me }", "changed": "FILTER NOT EXISTS { :b :version ?seen }"}
    registry = define("DELETE WHERE { :b ?p ?o }", {"seen": "xsd:integer"}, refuse, caller="me")
    store = create_store(f":b :by {ANN} ; :version 2")
    assert call(store, registry, replace(RUNNER, client_id="bob"), seen=2) == "foreign"
    assert [call(store, registry, seen=seen) for seen in (1, 2)] == ["changed", None]


def test_retry_of_an_applied_call_is_not_refused_and_a_refusal_does_not_use_up_its_key(define):
    registry, store = define(BOOK, SLOT, TAKEN), create_store()
    first, second = (replace(registry.bind("u", '{"slot": 1}', RUNNER), idempotency_key=key) for key in "ab")
    store.apply_update(first)
    with pytest.raises(UpdateAlreadyApplied):
        store.apply_update(first)
    with pytest.raises(UpdateRefused):
        store.apply_update(second)
    store.apply_update(Update("CLEAR ALL"))
    assert store.apply_update(second)


@pytest.mark.parametrize("pattern", ["GRAPH :hidden { ?o :slot ?slot }", "FILTER EXISTS { GRAPH :hidden { ?o ?p 1 } }"])
def test_pattern_reads_hidden_graphs_only_with_the_right_to_run(define, pattern):
    registry = define("INSERT DATA { GRAPH :log { [] :slot ?slot } }", SLOT, {"taken": pattern})
    store = create_store("GRAPH :hidden { :b :slot 1 }")
    appender = Access("bob", frozenset({Scope.UPDATE}), replace(NO_RIGHTS, appendable_graphs=frozenset({"urn:x:log"})))
    reader = replace(appender, rights=replace(appender.rights, readable_graphs=frozenset({"urn:x:hidden"})))
    assert [call(store, registry, access, slot=1) for access in (RUNNER, reader, appender)] == ["taken", "taken", None]


def test_value_names_only_a_graph_that_the_caller_may_read(define):
    registry = define("CLEAR DEFAULT", {"g": "iri"}, {"used": "GRAPH ?g { ?s ?p ?o }"})
    access = replace(RUNNER, rights=replace(RUNNER.rights, readable_graphs=frozenset({"urn:x:own"})))
    assert call(create_store("GRAPH :own { :s :p 1 }"), registry, access, g=":own") == "used"
    with pytest.raises(Forbidden, match=r"\?g"):
        registry.bind("u", '{"g": ":hidden"}', access)


@pytest.mark.parametrize(
    ("pattern", "named"),
    [
        ("", ""),
        ("?s :p", ""),
        ("?s unknown:p ?slot", "unknown"),
        ("?s ?slot ?o", ""),
        ("?s :p 1 } ; INSERT { :s :p 1 } WHERE { ?s :p 2", ""),
        ("GRAPH ?g { ?s :slot ?slot }", r"\?g"),
        ("SERVICE ?slot { ?s ?p ?o }", r"\?slot"),
        ("?s :p ?o MINUS { ?s :slot ?slot }", r"\?slot"),
        ("BIND(1 AS ?slot)", r"\?slot"),
        ("FILTER(?slto > 9)", r"\?slto"),
    ],
)
def test_invalid_or_unsafe_pattern_is_refused_with_its_reason(define, pattern, named):
    with pytest.raises(ConfigError, match=rf"updates\.u\.refuse.*why.*{named}"):
        define(BOOK, SLOT, {"why": pattern})


def test_pattern_has_the_prefixes_and_the_graphs_of_a_jsap_file(define, tmp_path):
    entry = {
        "sparql": "INSERT { GRAPH x:g { [] x:slot ?slot } } WHERE {}",
        "forcedBindings": {"slot": {"value": "first"}},
        "graphs": {"using-graph-uri": ["urn:x:g"]},
    }
    (tmp_path / "a.jsap").write_text(json.dumps({"namespaces": {"x": "urn:x:"}, "updates": {"u": entry}}))
    registry, store = define(jsap="a.jsap", refuse={"taken": "?other x:slot ?slot"}), create_store()
    assert [call(store, registry), call(store, registry, slot="first")] == [None, "taken"]


@pytest.mark.parametrize("access", [RUNNER, UNRESTRICTED_ACCESS])
def test_forwarded_call_keeps_its_refusals(define, access):
    update = define(BOOK, SLOT, TAKEN).bind("u", '{"slot": 1}', access)
    assert decode_write(encode_write(update)).refusals == update.refusals != ()


def load_settings(folder, *lines):
    (folder / "broker.toml").write_text("\n".join(["[updates.u]", 'update = "CLEAR ALL"', *lines]))
    return load(folder / "broker.toml", environment={})


def test_remote_store_takes_no_update_with_refusals(define, tmp_path):
    url = "http://127.0.0.1:23599/sparql"  # nothing is sent
    with pytest.raises(ConfigError, match=r"updates\.u\.refuse"):
        load_settings(
            tmp_path, 'refuse.a = "?s ?p 1"', "[store]", f'query_endpoint = "{url}"', f'update_endpoint = "{url}"'
        )
    with pytest.raises(UnsupportedOperation):
        remote(url, url).apply_update(define(BOOK, SLOT, TAKEN).bind("u", '{"slot": 1}', RUNNER))


def test_order_of_the_patterns_counts_as_a_change_of_the_section(tmp_path):
    lines = ['refuse.a = "?s ?p 1"', 'refuse.b = "?s ?p 2"']
    first, second = (check_settings(load_settings(tmp_path, *each)) for each in (lines, lines[::-1]))
    assert first.shared_digests != second.shared_digests


@pytest.mark.parametrize(
    ("update", "pattern", "caller", "is_refused"),
    [
        (BOOK, "FILTER NOT EXISTS { :b :owner ?me }", "", True),
        (BOOK, "FILTER NOT EXISTS { :b :owner ?me }", "me", False),
        (BOOK, "FILTER NOT EXISTS { :b :owner ?anyone }", "", False),
        ("WITH :g INSERT { [] :slot ?slot } WHERE {}", "FILTER EXISTS { ?b :slot ?slot }", "", True),
        ("INSERT { [] :slot ?slot } USING :g WHERE {}", "?b :slot ?slot", "", True),
        ("WITH :g INSERT { [] :slot ?slot } WHERE {}", "GRAPH :g { ?b :slot ?slot } FILTER(?slot > 1)", "", False),
    ],
)
def test_pattern_that_lacks_its_caller_or_its_graph_is_refused(define, update, pattern, caller, is_refused):
    with pytest.raises(ConfigError, match=r"updates\.u\.refuse") if is_refused else nullcontext():
        assert not define(update, SLOT, {"why": pattern}, caller=caller).by_name["u"].warnings
