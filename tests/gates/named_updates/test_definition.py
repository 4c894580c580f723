"""The checks of a named update's settings and values, and the rights that a call gets."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest
from pyoxigraph import Literal
from support.named_updates import ANN, PREFIX, RUNNER
from support.stores import embedded

from triplewire.broker.errors import ConfigError, Forbidden, MalformedRequest, NotFound
from triplewire.broker.model import Update
from triplewire.broker.replication.write_format import decode_write, encode_write
from triplewire.broker.rights import NO_RIGHTS, UNRESTRICTED_ACCESS, Access, Scope, qualify_client_id
from triplewire.broker.security.anonymous import AnonymousAccess
from triplewire.gates.http.admission import Grant

XSD = "http://www.w3.org/2001/XMLSchema#"


def insert_object(registry, value_json):
    update = registry.bind("u", f'{{"v": {value_json}}}', RUNNER)
    (quad,) = embedded().apply_update(update).inserted
    return str(quad.object)


@pytest.mark.parametrize(
    ("type_", "value_json", "term"),
    [
        ("iri", '"urn:y:a"', "<urn:y:a>"),
        ("iri", '":a"', "<urn:x:a>"),
        ("iri", '{"type": "uri", "value": "xsd:a"}', "<xsd:a>"),
        ("xsd:decimal", "0.100000000000000001", f'"0.100000000000000001"^^<{XSD}decimal>'),
        ("xsd:decimal", '"2.5"', f'"2.5"^^<{XSD}decimal>'),
        ("xsd:decimal", f'{{"type": "literal", "value": "2", "datatype": "{XSD}int"}}', f'"2"^^<{XSD}decimal>'),
        (
            "xsd:decimal",
            f'{{"type": "literal", "value": "1e-3", "datatype": "{XSD}double"}}',
            f'"0.001"^^<{XSD}decimal>',
        ),
        ("xsd:boolean", "true", f'"true"^^<{XSD}boolean>'),
        ("xsd:string", '"\\" } ; CLEAR ALL # ?v"', '"\\" } ; CLEAR ALL # ?v"'),
        ("xsd:string", '"UNDEF"', '"UNDEF"'),
        ("@en", '"a"', '"a"@en'),
    ],
)
def test_value_becomes_one_term_of_its_declared_type(define, type_, value_json, term):
    assert insert_object(define("INSERT DATA { :s :p ?v }", {"v": type_}), value_json) == term


@pytest.mark.parametrize(
    ("type_", "value_json"),
    [
        *(("iri", text) for text in ('"UNDEF"', '{"type": "uri", "value": "UNDEF"}', '"a"', '"urn:a> <b"', "1", '""')),
        *(("iri", text) for text in ('["urn:a"]', "[]", "null", '{"type": "bnode", "value": "b"}', '{"value": "u:a"}')),
        *(("xsd:decimal", text) for text in ('"many"', "true", "NaN", '{"type": "uri", "value": "urn:a"}')),
        ("xsd:decimal", '{"type": "literal", "value": "many", "datatype": "urn:any"}'),
        ("xsd:integer", "1.5"),
        ("xsd:dateTime", "5"),
        *(("xsd:string", text) for text in ("5", "false", '"\\ud800"', '{"type": "literal", "value": 5}')),
        ("@en", '{"type": "literal", "value": "a", "xml:lang": "de"}'),
    ],
)
def test_value_of_another_type_is_refused_with_its_name(define, type_, value_json):
    with pytest.raises(MalformedRequest, match=r"\?v\b"):
        insert_object(define("DELETE WHERE { :s :p ?v }", {"v": type_}), value_json)


@pytest.mark.parametrize("is_term", [False, True])
def test_length_of_an_iri_is_limited(define, is_term):
    iri = "urn:" + "a" * 10_000
    value = {"type": "uri", "value": iri} if is_term else iri
    with pytest.raises(MalformedRequest, match=r"\?v\b"):
        insert_object(define("INSERT DATA { :s :p ?v }", {"v": "iri"}), json.dumps(value))


@pytest.mark.parametrize(
    ("values", "named"),
    [("{}", "card"), ('{"card": ":a", "extra": 1}', "extra"), ('{"card": ":a", "me": ":b"}', "me"), ("[]", "object")],
)
def test_values_must_be_exactly_the_declared_ones(define, values, named):
    registry = define("INSERT DATA { ?card :by ?me }", {"card": "iri"}, caller="me")
    with pytest.raises(MalformedRequest, match=named):
        registry.bind("u", values, RUNNER)


@pytest.mark.parametrize(
    ("update", "settings", "named"),
    [
        ("INSERT DATA { ?v :p", {}, "updates.u.update"),
        ("INSERT DATA { ?v :p ?x }", {}, "updates.u.types"),
        ("INSERT DATA { :s :p ?v }", {"caller": "me"}, "updates.u.caller"),
        ("INSERT DATA { :s :p ?v }", {"caller": "v"}, "updates.u.types"),
        ("INSERT DATA { :s :p ?v }", {"jsap": "a.jsap"}, "updates.u"),
        ("INSERT { GRAPH ?g { :s :p 1 } } WHERE { BIND(?v AS ?g) }", {}, r"\?g"),
        ("INSERT { :s :p ?o } WHERE { GRAPH ?g { :s :p ?o } FILTER(?g = ?v) }", {}, r"\?g"),
        ("INSERT { :s :p 1 } WHERE { FILTER EXISTS { { SELECT ?o { GRAPH ?g { ?v :p ?o } } } } }", {}, r"\?g"),
        ("INSERT { ?v :p ?o } WHERE { SELECT ?o { ?s :p ?o } ORDER BY (EXISTS { GRAPH ?g {} }) }", {}, r"\?g"),
        ("DELETE WHERE { GRAPH ?g { ?v :p ?o } }", {}, r"\?g"),
        ("LOAD ?v", {}, r"\?v"),
        ("LOAD SILENT ?v INTO GRAPH :g", {}, r"\?v"),
        ("INSERT { :s :p ?o } WHERE { SERVICE SILENT ?v { :s :p ?o } }", {}, r"\?v"),
        ("INSERT { :s :p ?o } WHERE { BIND(?v AS ?at) SERVICE ?at { :s :p ?o } }", {}, r"\?at"),
        ("PREFIX at: ?v CLEAR GRAPH at:g", {}, r"\?v"),
        ("BASE ?v CLEAR GRAPH <g>", {}, r"\?v"),
        ("DELETE { ?v :p ?o } WHERE { ?v :p ?o MINUS { ?v :locked true } }", {}, r"\?v"),
    ],
)
def test_invalid_or_unsafe_section_is_refused(define, update, settings, named):
    with pytest.raises(ConfigError, match=named):
        define(update, {"v": "iri"}, **settings)


@pytest.mark.parametrize(
    "condition", ["GRAPH :members { ?me a :Member }", "FILTER EXISTS { GRAPH :members { ?me a/a? :Member } }"]
)
def test_right_to_run_covers_the_graphs_that_the_text_names(define, condition):
    registry = define(f"INSERT {{ GRAPH :log {{ ?me :was :here }} }} WHERE {{ {condition} }}", caller="me")
    store = embedded()
    store.apply_update(Update(f"{PREFIX} INSERT DATA {{ GRAPH :members {{ {ANN} a :Member }} }}"))
    assert not store.apply_update(registry.bind("u", "{}", replace(RUNNER, client_id="bob")))
    assert len(store.apply_update(registry.bind("u", "{}", RUNNER)).inserted) == 1


def test_without_right_to_run_the_callers_own_rights_apply(define):
    registry = define("INSERT DATA { GRAPH :log { :s :p 1 } }")
    updater = Access("bob", frozenset({Scope.UPDATE}), NO_RIGHTS)
    with pytest.raises(Forbidden):
        embedded().apply_update(registry.bind("u", "{}", updater))
    appender = replace(updater, rights=replace(NO_RIGHTS, appendable_graphs=frozenset({"urn:x:log"})))
    assert embedded().apply_update(registry.bind("u", "{}", appender))
    with pytest.raises(Forbidden):
        registry.bind("u", "{}", replace(appender, scopes=frozenset({Scope.QUERY})))


def test_only_a_client_that_may_run_a_name_learns_that_it_is_unknown(define):
    registry = define("CLEAR ALL")
    with pytest.raises(Forbidden):
        registry.bind("other", "{}", RUNNER)
    with pytest.raises(NotFound):
        registry.bind("absent", "{}", RUNNER)


def test_value_names_only_a_graph_that_the_caller_may_write(define):
    registry = define("INSERT DATA { GRAPH ?g { :s :p 1 } GRAPH :log { :s :p 1 } }", {"g": "iri"})
    access = replace(RUNNER, rights=replace(RUNNER.rights, writable_graphs=frozenset({"urn:x:own"})))
    assert len(embedded().apply_update(registry.bind("u", '{"g": ":own"}', access)).inserted) == 2
    with pytest.raises(Forbidden, match=r"\?g"):
        registry.bind("u", '{"g": ":log"}', access)


def test_right_to_append_does_not_let_a_caller_choose_the_target_of_copy(define):
    access = replace(RUNNER, rights=replace(RUNNER.rights, appendable_graphs=frozenset({"urn:x:log"})))
    assert define("ADD :template TO ?g", {"g": "iri"}).bind("u", '{"g": ":log"}', access)
    with pytest.raises(Forbidden, match=r"\?g"):
        define("COPY :template TO ?g", {"g": "iri"}).bind("u", '{"g": ":log"}', access)


@pytest.mark.parametrize(
    ("text", "graphs"),
    [
        ("INSERT DATA { ?me :p 1 } ; ADD :g TO :h", set()),
        ("DELETE DATA { ?me :p 1 GRAPH :g { :s :p 1 } }", {"", "urn:x:g"}),
        ("WITH :g DELETE { ?me :p 1 } INSERT { GRAPH :h { ?me :p 1 } } WHERE {}", {"urn:x:g"}),
        ("DELETE WHERE { GRAPH ?me { ?s ?p ?o } } ; MOVE DEFAULT TO :h", {ANN[1:-1], "", "urn:x:h"}),
        ("CLEAR NAMED ; CREATE GRAPH ?me", None),
    ],
)
def test_update_may_write_only_where_its_text_deletes(define, text, graphs):
    assert define(text, caller="me").bind("u", "{}", RUNNER).rights.writable_graphs == graphs


def test_forwarded_call_stays_trusted(define):
    update = define("DELETE WHERE { GRAPH :hidden { ?s ?p ?o } }").bind("u", "{}", RUNNER)
    assert update.is_trusted
    assert decode_write(encode_write(update)) == update


def test_anonymous_caller_needs_the_right_to_run_even_with_the_scope_update(define):
    with pytest.raises(Forbidden):
        define("CLEAR ALL").bind("u", "{}", AnonymousAccess("anywhere"))


def test_caller_can_name_a_graph_of_its_own(define):
    registry = define("INSERT DATA { GRAPH ?me { :s :p 1 } }", caller="me")
    (quad,) = embedded().apply_update(registry.bind("u", "{}", RUNNER)).inserted
    assert str(quad.graph_name) == ANN
    assert registry.bind("u", "{}", UNRESTRICTED_ACCESS)


def test_update_of_a_jsap_file_keeps_its_defaults_and_graphs(define, tmp_path):
    entry = {
        "sparql": "INSERT { ?sender x:says ?text, ?n } WHERE {}",
        "forcedBindings": {"sender": {"type": "uri", "value": "x:bob"}, "text": {"value": "hi"}, "n": {}},
        "graphs": {"using-graph-uri": ["urn:x:g"]},
    }
    (tmp_path / "a.jsap").write_text(json.dumps({"namespaces": {"x": "urn:x:"}, "updates": {"u": entry}}))
    update = define(jsap="a.jsap", caller="sender").bind("u", '{"n": 5}', RUNNER)
    assert update.using_graphs == ("urn:x:g",)
    triples = {(str(quad.subject), str(quad.object)) for quad in embedded().apply_update(update).inserted}
    assert triples == {(ANN, '"hi"'), (ANN, f'"5"^^<{XSD}integer>')}


@pytest.mark.parametrize(
    ("access", "name"),
    [
        (UNRESTRICTED_ACCESS, "anonymous"),
        (Grant('"Ann" ?v } #', run="u").access, '"Ann" ?v } #'),
        (Access(qualify_client_id("UNDEF", "https://id.example"), issuer="https://id.example"), "UNDEF"),
    ],
)
def test_caller_name_is_the_name_of_the_login_as_text(define, access, name):
    update = define("INSERT DATA { :s :p ?name }", caller_name="name").bind("u", "{}", access)
    (quad,) = embedded().apply_update(update).inserted
    assert quad.object == Literal(name)
