"""Which texts get a warning or an error for a mistake, and that the cache by shape and long texts change nothing."""

import asyncio
import re

import pytest

from triplewire.broker.config import LimitsConfig, SparqlConfig
from triplewire.broker.engine import mistake_checker
from triplewire.broker.engine.mistake_checker import MistakeChecker
from triplewire.broker.errors import MalformedRequest, SparqlSyntaxError

CONFIG = SparqlConfig(prefixes={"": "urn:"})
OWNER = "?t :owner ?p ."
UNKNOWN = "?t :needs ?k FILTER NOT EXISTS { ?p :knows ?k }"
# WHERE clauses that use ?p where it has no value, each with a part of the spelling that was meant.
MISTAKEN = {
    f"{OWNER} {{ {UNKNOWN} }} UNION {{ ?t :blocked true }}": "?t <urn:owner> ?p",
    f"{{ {UNKNOWN} }} {OWNER}": "?t <urn:owner> ?p",
    f"{OWNER} GRAPH :g {{ ?t :needs ?k FILTER(?p = :x) }}": "?t <urn:owner> ?p",
    f"{OWNER} OPTIONAL {{ ?t :needs ?k BIND(?p AS ?x) }}": "?t <urn:owner> ?p",
    f"{OWNER} OPTIONAL {{ ?t :id ?i OPTIONAL {{ {UNKNOWN} }} }}": "?t <urn:owner> ?p",
    f"{OWNER} {{ ?t :needs ?k FILTER EXISTS {{ ?q :knows ?k FILTER(?q = ?p) }} }}": "?t <urn:owner> ?p",
    f"{OWNER} {{ SELECT ?t {{ ?t :needs ?k FILTER(?k != ?p) }} }}": "?t <urn:owner> ?p",
    f"{OWNER} {{ SELECT ?t (STR(?p) AS ?x) {{ ?t :needs ?k }} }}": "?t <urn:owner> ?p",
    f"{OWNER} LATERAL {{ SELECT ?t {{ ?t :needs ?k FILTER(?k != ?p) }} }}": "?t <urn:owner> ?p",
    "[] :name 'two\\nlines', ?p { FILTER(?p) }": "[] <urn:name> ?p",
    f"{OWNER} MINUS {{ ?t :needs ?k FILTER(?k = ?p) }}": "NOT EXISTS",
    f"BIND(STR(?p) AS ?x) {OWNER}": "BIND",
    "SELECT * { ?t :id ?i FILTER(?i > ?p) } VALUES ?p { 1 }": "?p",
    "SELECT ?t (COUNT(?k) AS ?p) { ?t :needs ?k FILTER(?p > 10) } GROUP BY ?t": "HAVING",
}
CORRECT = [
    f"{OWNER} {UNKNOWN}",
    f"FILTER(?p != :x) {OWNER}",
    f"{OWNER} {{ {OWNER} {UNKNOWN} }} UNION {{ ?t :blocked true }}",
    f"{{ {OWNER} }} UNION {{ {UNKNOWN} }}",
    f"{OWNER} OPTIONAL {{ {UNKNOWN} FILTER(?k != ?p) }}",
    f"{OWNER} FILTER EXISTS {{ {{ {UNKNOWN} BIND(?p AS ?x) }} }}",
    f"{OWNER} LATERAL {{ {{ {UNKNOWN} }} }}",
    f"{OWNER} LATERAL {{ SELECT ?p ?t {{ {UNKNOWN} }} }}",
    f"{OWNER} {{ SELECT ?t {{ {UNKNOWN} }} }}",
    f"{{ {UNKNOWN} }} OPTIONAL {{ {OWNER} }}",
    f"{OWNER} {{ ?t :needs ?k OPTIONAL {{ ?k :tutor ?p }} FILTER(!BOUND(?p)) }}",
    f"{OWNER} SERVICE <urn:other> {{ FILTER(?p = 1 && COUNT(*) > 1) }}",
    "GRAPH ?p { ?t :needs ?k FILTER(?p != :g) }",
    "?t :needs ?k FILTER(LANG(?k) = 'en' || !BOUND(?p))",
    "SELECT ?t { ?t :id ?i } GROUP BY ?t HAVING EXISTS { ?t :id ?j FILTER(?j = MAX(?i)) } ORDER BY (COUNT(*))",
    "?t :id ?i FILTER EXISTS { SELECT (COUNT(*) AS ?n) { ?t :needs ?k } }",
    "SELECT ?t (COUNT(?k) AS ?p) { ?t :needs ?k } GROUP BY ?t HAVING(?p > 10)",
    "FILTER(this is no SPARQL",
]
MISPLACED = [
    "SELECT ?s { ?s :v ?v FILTER(COUNT(?v) > 1) } GROUP BY ?s",
    "SELECT (MIN(?v) AS ?m) { ?s :v ?v BIND(COUNT(?v) AS ?n) }",
    "SELECT ?s { ?s :v ?v } GROUP BY ?s (COUNT(?v))",
    "SELECT ?n { ?s :v ?v } GROUP BY (1 + COUNT(?v) AS ?n)",
    "SELECT ?s { ?s :v ?v OPTIONAL { FILTER EXISTS { FILTER(COUNT(*) > 1) } } } GROUP BY ?s",
    "SELECT (1 AS ?x) { ?s :v ?v FILTER(COUNT(?v) > 1) }",
    "SELECT ?s { ?s :v ?v } GROUP BY ?s HAVING EXISTS { SELECT ?s { FILTER(COUNT(*) > 1) } GROUP BY ?s }",
]
FORMS = [pytest.param("ASK {{ {} }}", id="query"), pytest.param("INSERT {{ :a :b :c }} WHERE {{ {} }}", id="update")]
PADDINGS = {
    "short": "",
    "long VALUES": f"VALUES ?row {{ {' '.join(map(str, range(15_000)))} }}",
    "long string": f"?row :text '{'x' * 70_000}'",
}


def check(text, checker=None):
    checker = checker or MistakeChecker(LimitsConfig(), lambda: CONFIG)
    return asyncio.run(checker.check(text, update=text.startswith("INSERT")))


@pytest.mark.parametrize("form", FORMS)
@pytest.mark.parametrize("where", MISTAKEN)
def test_variable_that_is_bound_only_elsewhere_gets_one_warning_with_the_remedy(form, where):
    (warning,) = check(form.format(where)).splitlines()
    assert warning.startswith("?p ")
    assert MISTAKEN[where] in warning.removeprefix("?p ")


@pytest.mark.parametrize("where", CORRECT)
def test_text_without_such_a_mistake_gets_no_warning(where):
    assert not check(f"ASK {{ {where} }}")


@pytest.mark.parametrize("form", FORMS)
@pytest.mark.parametrize("select", MISPLACED)
def test_misplaced_aggregate_is_refused_at_its_position(form, select):
    text = form.format(select)
    with pytest.raises(SparqlSyntaxError, match="HAVING") as refusal:
        check(text)
    assert refusal.value.offset == text.index("COUNT")


@pytest.mark.parametrize("form", FORMS)
@pytest.mark.parametrize("padding", PADDINGS)
def test_misplaced_aggregate_is_refused_in_a_text_of_any_length(form, padding):
    text = form.format(f"{PADDINGS[padding]} {{ {MISPLACED[0]} }}")
    with pytest.raises(SparqlSyntaxError) as refusal:
        check(text)
    assert refusal.value.offset == text.index("COUNT")


def test_long_values_block_does_not_hide_a_mistake():
    assert check(f"ASK {{ {PADDINGS['long VALUES']} {OWNER} {{ {UNKNOWN} }} }}").startswith("?p ")


def test_texts_of_one_shape_are_parsed_once_and_get_their_own_constants(monkeypatch):
    texts = []
    parse = mistake_checker.parse_query_or_where_clauses

    def record_and_parse(text, *arguments, **options):
        texts.append(text)
        return parse(text, *arguments, **options)

    monkeypatch.setattr(mistake_checker, "parse_query_or_where_clauses", record_and_parse)
    checker = MistakeChecker(LimitsConfig(), lambda: CONFIG)
    for task, tag in (("t1", "en"), ("t2", "en-GB"), ("t3", "de")):
        warnings = check(
            f"ASK {{ :{task} :owner ?p {{ ?k :name ?n FILTER(?k = ?p && LANG(?n) = '{tag}') }} }}", checker
        )
        assert f"<urn:{task}>" in warnings
        assert len(warnings.splitlines()) == 1
    assert len(texts) == 1


def test_long_update_needs_one_parse_for_each_kind_of_operation(monkeypatch):
    texts = []
    parse = mistake_checker.parse_query_or_where_clauses

    def record_and_parse(text, *arguments, **options):
        texts.append(text)
        return parse(text, *arguments, **options)

    monkeypatch.setattr(mistake_checker, "parse_query_or_where_clauses", record_and_parse)
    prose = f"INSERT DATA {{ :a :b 'Select the group where you count', {', '.join(map(str, range(2000)))} }}"
    batch = [f"INSERT {{ :s{number} :t 1 }} WHERE {{ ?s :t ?o FILTER(?o != {number}) }}" for number in range(200)]
    assert not check(" ; ".join([prose, *batch]))
    assert [text.count("INSERT") for text in texts] == [1]


@pytest.mark.parametrize("before", ["", "?t :a :b {| :c :d |} ; :e :f .", "# } ;\n"])
def test_mistake_in_one_operation_of_a_long_update_is_found(before):
    batch = [f"INSERT {{ :s{number} :t 1 }} WHERE {{ ?s :t ?o FILTER(?o != {number}) }}" for number in range(200)]
    batch[150] = f"INSERT {{ :a :b :c }} WHERE {{ {OWNER} {before} {{ {UNKNOWN} }} }}"
    assert check(" ; ".join(batch)).startswith("?p ")

    batch[150] = f"INSERT {{ :a :b :c }} WHERE {{ {before} {{ {MISPLACED[0]} }} }}"
    with pytest.raises(SparqlSyntaxError) as refusal:
        check(" ; ".join(batch))
    assert refusal.value.offset == " ; ".join(batch).index("COUNT")


def test_correct_update_vouches_only_for_those_with_the_same_mistakes():
    checker = MistakeChecker(LimitsConfig(), lambda: CONFIG)
    update = "INSERT {{ :a :b :c }} WHERE {{ {} :owner ?p {{ ?k :name ?n FILTER({}) }} }}".format
    for test in ("?k = ?n", "REGEX(?n, 'a')"):
        assert not check(update(":t", test), checker)
    assert not check(update("undeclared:t", "?k = ?p"), checker)

    assert check(update(":t", "?k = ?p"), checker)
    with pytest.raises(MalformedRequest):
        check(update(":t", "REGEX(?n, '(')"), checker)


@pytest.mark.parametrize("names", [[f"v{number}" for number in range(30)], ["é" * 1500]])
def test_warnings_fit_into_a_header(names):
    patterns = " ".join(f":a :p ?{name} ." for name in names)
    warnings = check(f"ASK {{ {patterns} {{ FILTER({' || '.join(f'?{name}' for name in names)}) }} }}")
    assert re.match(r"\?(v0|é)", warnings)
    assert len(warnings.encode()) < 1024


def test_text_beyond_the_limits_is_left_to_the_guard():
    assert not check(f"ASK {{ {OWNER} {'{' * 1500} {UNKNOWN} {'}' * 1500} }}")
