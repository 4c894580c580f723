"""REGEX and REPLACE read their patterns and replacement strings in XPath's syntax, wherever they are used."""

from __future__ import annotations

import pytest
from support.automation import AutomatedBroker, triggers
from support.stores import ask, embedded

from triplewire.broker.errors import UnsupportedPattern
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.translation import translate_query_for_oxigraph
from triplewire.broker.sparql.validation import check_syntax
from triplewire.broker.sparql.workarounds.regex import REGEX_FUNCTION


@pytest.mark.parametrize(
    ("arguments", "text"),
    [
        (r"'VAV_2', '([A-Z]+)_(\\d)', '$2_$1x'", "2_VAVx"),
        ("'ab', '(a)', '$10$2$0'", "a0ab"),
        (f"'abcdefghij', '{'(.)' * 10}', '$10$11'", "ja1"),
        (r"'a', 'a', '\\$1\\\\'", "$1\\"),
        ("'a', 'a', 'US$'", "US$"),
        ("'a.', '.', '$1', 'q'", "a$1"),
        ("'a'@en, '(A)', CONCAT('$1', 'x'), 'i'", "ax"),
        ("'a', 'a', 1", "-"),
        ("REPLACE(" * 6 + "'a'" + ", '(a)', '$1_')" * 6 + ", '(a)', '$1x'", "ax______"),
        pytest.param("REPLACE(" * 50 + "'a'" + ", 'a', 'a')" * 50 + ", '(a)', '$1x'", "ax", id="long chain"),
        ("'a', '(a)', IF(RAND() < 2, '$1_', '')", "a_"),
        ("'a', IF(RAND() < 2, '(A)', ''), '$1_', IF(RAND() < 2, 'i', '')", "a_"),
    ],
)
def test_replace_has_the_right_value(arguments, text):
    assert ask(embedded(), f"SELECT (REPLACE({arguments}) AS ?text) {{}}") == [text]


@pytest.mark.parametrize("pattern", ["'a'", r"'\\w{1,30}?'", "STR('a')"])
@pytest.mark.parametrize(
    ("expression", "value"),
    [
        ("LANG(REPLACE('a'@en, {}, 'b'))", "en"),
        ("LANGDIR(REPLACE('a'@en--rtl, {}, 'b'))", "rtl"),
        ("REPLACE('a', {}, '$0$1\\\\$')", "a$"),
        ("REPLACE('a', {}, 'b'@en)", "-"),
        ("REPLACE('a', {}, '$0'@en)", "-"),
        ("REGEX('a'@en, {})", "true"),
        ("REGEX('A', {}, LCASE('I'))", "true"),
        ("REGEX(1, {})", "-"),
        ("REGEX(<urn:a>, {})", "-"),
        ("REGEX(?unbound, {})", "-"),
        ("REGEX('a', STRLANG({}, 'en'))", "-"),
        ("REGEX('a', {}, 1)", "-"),
    ],
)
def test_types_are_the_same_for_each_kind_of_pattern(pattern, expression, value):
    assert ask(embedded(), f"SELECT ({expression.format(pattern)} AS ?value) {{}}") == [value]


@pytest.mark.parametrize(
    ("pattern", "calls_python"), [("^a.*b$", False), (r"^\\w+ \\d{4}$", False), (r"^\\w{1,20}$", True)]
)
def test_ordinary_pattern_stays_with_oxigraph(pattern, calls_python):
    query = f"ASK {{ ?s ?p ?o FILTER REGEX(?o, '{pattern}', 'i') }}"
    text = translate_query_for_oxigraph(query, Prologue.get_cached()).build_text()
    assert (str(REGEX_FUNCTION) in text) == calls_python


def test_queries_of_one_shape_use_their_own_patterns():
    store = embedded()
    for first, second, row in [
        ("b", "[a-c-[b]]", "true false"),
        (r"\\w{2,30}", "[a-c-[a]]", "false true"),
        ("[a-c-[b]]", r"\\w{1,30}", "false true"),
        ("b", "(", "true -"),
    ]:
        assert ask(store, f"SELECT (REGEX('b', '{first}') AS ?x) (REGEX('b', '{second}') AS ?y) {{}}") == [row]


def test_pattern_for_another_endpoint_is_not_translated():
    query = r"ASK { SERVICE <urn:endpoint> { FILTER REGEX('a', '(.)\\1') } }"
    assert r"(.)\\1" in translate_query_for_oxigraph(query, Prologue.get_cached()).build_text()


@pytest.mark.parametrize("pattern", [r"(a)\\1", "((a{100}){100}){100}"])
def test_unsupported_constant_is_refused_but_is_no_syntax_error(pattern):
    query = f"SELECT (REGEX('aa', '{pattern}') AS ?value) {{}}"
    with pytest.raises(UnsupportedPattern):
        ask(embedded(), query)
    check_syntax(query, Prologue.get_cached(), update=False)  # a remote store may support it


@pytest.mark.parametrize("pattern", ["'^[a-z-[aeiou]]+$'", r"'^[\\w-[aeiou]]{1,64}$'", "?pattern"])
def test_updates_subscriptions_and_triggers_agree(pattern):
    where = f"""{{ ?s :name ?name . :rule :pattern ?pattern FILTER REGEX(?name, {pattern})
        BIND(REPLACE(?name, {pattern}, '<$0>') AS ?text) }}"""
    with AutomatedBroker(triggers=triggers(mark=f"INSERT {{ ?s :marked ?text }} WHERE {where}")) as broker:
        broker.subscribe(f"SELECT ?text {where}")
        broker.update(r"INSERT DATA { :rule :pattern '^[\\w-[aeiou]]{1,64}$' . :a :name 'abe' . :b :name 'bcd' }")
        broker.update(f"INSERT {{ ?s :copied ?text }} WHERE {where}")
        broker.advance()
        broker.check_subscriptions()
        assert broker.select("SELECT ?s ?text { ?s :marked ?text ; :copied ?text }") == ["b <bcd>"]


@pytest.mark.parametrize("request_", ["subscribe", "update"])
def test_unsupported_constant_is_refused_before_any_data_arrives(request_):
    where = r"WHERE { ?s :name ?name FILTER REGEX(?name, '(a)\\1') }"
    with AutomatedBroker() as broker, pytest.raises(UnsupportedPattern):
        getattr(broker, request_)(f"SELECT * {where}" if request_ == "subscribe" else f"INSERT {{ ?s :p 1 }} {where}")
