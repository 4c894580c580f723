"""Terminals: where strings, comments, IRIs and names begin and end, as Oxigraph has it."""

from __future__ import annotations

import re
import sys
from itertools import pairwise

import pyoxigraph
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from support.examples import examples
from support.sparql_strategies import PROLOGUE, data_blocks, queries, updates

from triplewire.broker.sparql.lexer import STRING, is_variable_name, splice, tokens

SKIPPED = re.compile(r"(?:[ \t\r\n]+|#[^\r\n]*)*")
PIECES = st.sampled_from(
    ["'", '"', "\\", "'''", '"""', "<", ">", "<a>", "#", "\n", " ", "a", "?x", "é", "\\u0041", "{", "1", ":"]
)
texts = st.text() | st.lists(PIECES, max_size=20).map("".join)


def kinds(text):
    return [(token.kind, token.text) for token in tokens(text)]


def words(text):
    return [token.text for token in tokens(text)]


@pytest.mark.parametrize(
    ("kind", "found"),
    [
        ("string", [r"'a'", r'"a"', r"'\''", r'"\""', "''", '""', "'''a'b''c\n'''", '"""a"b""c\n"""', r"'''\''''"]),
        ("string", ["'# no comment'", "'<no iri>'", "'é\\u00e9\\U0001F600'"]),
        ("iri", ["<>", "<http://a/b#c?d=e>", "<a(b)>", "<\\u0041\\U00000042>", "<é>"]),
        ("variable", ["?x", "$x", "?1", "?_a1", "?é·"]),
        ("bnode", ["_:a", "_:1.b", "_:a-b"]),
        ("pname", [":", "a:", ":a", "a:b", "a-b.c:d.e", "é:è", r"a:\(b\)", "a:%20", "a:b:c", "a:1"]),
        ("lang", ["@en", "@en-GB-x1", "@ar--rtl"]),
        ("number", ["1", "1.5", ".5", "1e5", "1.e-5", ".5E+5"]),
        ("word", ["SELECT", "select", "a", "true", "GROUP_CONCAT", "MD5", "nonsense", "x1"]),
        ("symbol", ["<<(", ")>>", "<<", ">>", "{|", "|}", "^^", "&&", "||", "!=", "<=", ">=", "{", "~", "?", "<"]),
        ("other", ["%", "\\", "`", "\u017f"]),
    ],
)  # fmt: skip
def test_each_is_one_terminal(kind, found):
    """Alone, and between others."""
    for text in found:
        assert kinds(text) == [(kind, text)]
        assert kinds(f"{{ {text}\n}} # end") == [("symbol", "{"), (kind, text), ("symbol", "}")]


@pytest.mark.parametrize(
    ("text", "found"),
    [
        ("?s?p?o.", ["?s", "?p", "?o", "."]),
        ("a:b.", ["a:b", "."]),
        ("a:b..c .", ["a:b..c", "."]),
        ("1.", ["1", "."]),
        ("'a'@en-GB.", ["'a'", "@en-GB", "."]),
        ("'1'^^xsd:int", ["'1'", "^^", "xsd:int"]),
        ('"""a"', ['""', '"a"']),
        ("1<2", ["1", "<", "2"]),
        ("?x<?y&&?y>1", ["?x", "<?y&&?y>", "1"]),
        ("(<p>)??o", ["(", "<p>", ")", "?", "?o"]),
        ("<a b>", ["<", "a", "b", ">"]),
        ("a # b\n c # d", ["a", "c"]),
        ("# only", []),
        ("", []),
        ("true-1", ["true", "-", "1"]),
        ("a-b.c", ["a", "-", "b", ".", "c"]),
    ],
)
def test_terminals_need_no_space_between_them(text, found):
    """The longest match wins, as in the standard."""
    assert words(text) == found


@pytest.mark.parametrize(
    ("together", "apart"),
    [
        ("SELECTDISTINCT*{?s ?p ?o}ORDERBYASC(?s)LIMIT1OFFSET0", "SELECT DISTINCT * { ?s ?p ?o } ORDER BY ASC(?s) LIMIT 1 OFFSET 0"),
        ("SELECTREDUCED?s{?s ?p ?o FILTERNOTEXISTS{?s ?p 7}}", "SELECT REDUCED ?s { ?s ?p ?o FILTER NOT EXISTS { ?s ?p 7 } }"),
        ("SELECT ?s{?s ?p ?o FILTERBOUND(?s)FILTERSTRSTARTS('a','a')}", "SELECT ?s { ?s ?p ?o FILTER BOUND(?s) FILTER STRSTARTS('a','a') }"),
        ("SELECT ?s{?s ?p ?o FILTER(?o NOTIN(7))}", "SELECT ?s { ?s ?p ?o FILTER(?o NOT IN (7)) }"),
        ("SELECT (COUNT(*)AS?n){?s ?p trueOPTIONAL{?s a?t}}GROUPBYSTR(?s)HAVINGCOUNT(*)", "SELECT (COUNT(*) AS ?n) { ?s ?p true OPTIONAL { ?s a ?t } } GROUP BY STR(?s) HAVING COUNT(*)"),
        ("SELECT * FROMNAMED<http://a/g>{SERVICESILENT<http://localhost:1/>{}}", "SELECT * FROM NAMED <http://a/g> { SERVICE SILENT <http://localhost:1/> {} }"),
        ("CONSTRUCTWHERE{?s ?p ?o}", "CONSTRUCT WHERE { ?s ?p ?o }"),
    ],
)  # fmt: skip
def test_keywords_need_no_space_between_them(together, apart):
    """So Oxigraph has it, and the two texts mean the same to it and to us."""
    store = pyoxigraph.Store()
    assert words(together) == words(apart)
    answers = [store.query(text) for text in (together, apart)]
    assert type(answers[0]) is type(answers[1])


@pytest.mark.parametrize(
    "text", ["INSERTDATA{}", "DELETEWHERE{?s ?p ?o}", "CLEARSILENTALL", "COPYSILENTDEFAULTTO<a:b>"]
)
def test_an_updates_keywords_need_no_space_either(text):
    """Each word is one that SPARQL knows."""
    pyoxigraph.Store().update(text)
    assert {"INSERTDATA", "DELETEWHERE", "CLEARSILENTALL", "COPYSILENTDEFAULTTO"}.isdisjoint(words(text))


def test_a_keyword_is_ascii():
    """What only becomes one in upper case is none: Oxigraph does not read it so either."""
    assert "\u017fELECT".upper() == "SELECT"
    assert not any(token.is_word("SELECT") for token in tokens("\u017fELECT * {}"))
    assert next(tokens("sElEcT")).is_word("ASK", "SELECT")


@given(texts)
def test_nothing_is_lost(text):
    """Terminals, and what is skipped between them, are the text again."""
    done = 0
    for token in tokens(text):
        assert SKIPPED.fullmatch(text, done, token.start)
        assert text[token.start : token.end] == token.text != ""
        done = token.end
    assert SKIPPED.fullmatch(text, done)


@given(texts, st.integers(0, 5))
def test_a_walk_can_begin_at_any_terminal(text, number):
    """And goes on as the walk from the beginning does."""
    found = list(tokens(text))
    if number < len(found) and found[number].kind != "word":  # a word may have been cut from one with another
        assert list(tokens(text, found[number].start)) == found[number:]


@settings(max_examples=examples(200))
@given(st.text(st.characters(exclude_categories=["Cs"])), st.sampled_from(["'", '"', "'''", '"""']))
def test_oxigraph_ends_a_string_where_we_do(value, quote):
    """Whatever is in it, as far as it is one to Oxigraph."""
    escaped = value.replace("\\", "\\\\").replace("'", "\\'").replace('"', '\\"')
    literal = (
        quote + (escaped if len(quote) == 3 else escaped.replace("\n", "\\n").replace("\r", "\\r")) + quote
    )
    (row,) = pyoxigraph.Store().query(f"SELECT ({literal}AS ?x) {{}}")
    assert row["x"].value == value
    assert kinds(f"({literal}AS") == [("symbol", "("), ("string", literal), ("word", "AS")]


@settings(max_examples=examples(200))
@given(st.text(st.sampled_from("'\"\\ab\n#"), max_size=12))
def test_oxigraph_reads_strings_as_we_do(text):
    """A row of VALUES may hold strings without a space between them: there are as many, and they hold the same."""
    try:
        rows = list(pyoxigraph.Store().query(f"SELECT * {{ VALUES ?x {{ {text}\n}} }}"))
    except SyntaxError:
        return
    found = words(f"{text}\n")
    alone = [next(pyoxigraph.Store().query(f"SELECT ({one} AS ?x) {{}}")) for one in found]
    assert [row["x"] for row in rows] == [row["x"] for row in alone]


def spread(text):
    """The text with a line break and a comment wherever one may stand."""
    found = list(tokens(text))
    parts = [found[0].text]
    for before, token in pairwise(found):
        glued = token.kind == "lang" or "^^" in {token.text, before.text}
        parts.append(token.text if glued else f" # '{{(<\n{token.text}")
    return "".join(parts)


@settings(max_examples=examples(150), deadline=None)
@given(st.lists(data_blocks(), max_size=3), queries)
def test_comments_between_terminals_change_no_query(data, text):
    """So the terminals are Oxigraph's."""
    store = pyoxigraph.Store()
    for block in data:
        store.update(f"{PROLOGUE} INSERT DATA {{ {block} }}")
    try:
        expected = store.query(text)
    except SyntaxError:
        return
    if isinstance(expected, pyoxigraph.QueryTriples):
        assert len(list(store.query(spread(text)))) == len(list(expected))
    elif isinstance(expected, pyoxigraph.QueryBoolean):
        assert store.query(spread(text)) == expected
    else:
        assert sorted(map(str, store.query(spread(text)))) == sorted(map(str, expected))


@settings(max_examples=examples(100), deadline=None)
@given(updates)
def test_comments_between_terminals_change_no_update(text):
    """Nor whether there is an error."""
    stores = pyoxigraph.Store(), pyoxigraph.Store()
    errors = []
    for store, variant in zip(stores, (text, spread(text)), strict=True):
        try:
            store.update(variant)
            errors.append(None)
        except (SyntaxError, RuntimeError) as error:
            errors.append(type(error))
    assert errors[0] is errors[1]
    assert len(list(stores[0])) == len(list(stores[1]))


@pytest.mark.parametrize(
    "text",
    [
        '"' + '\\"' * 300_000, "'''" + "\\'" * 300_000, "'" * 499_999, "a-" * 300_000, "a." * 300_000 + ";",
        "<" + "\\u00000000" * 200_000, "<a" * 300_000, ":a" + "." * 500_000, "\n" * 1_000_000 + "a", "1" * 1_000_000,
        "SELECT" * 150_000, "@a-" * 200_000, "_:a" * 200_000, "#" * 1_000_000, '""""' * 200_000, "a:%4" * 200_000,
    ],
    ids=lambda text: repr(text[:8]),
)  # fmt: skip
@pytest.mark.slow
def test_a_text_costs_no_more_than_its_length(text):
    """Each text starts a token and never ends it. Quadratic work would hit the test timeout."""
    assert sum(1 for _ in tokens(text)) <= len(text)


@pytest.mark.parametrize(("name", "is_one"), [("x", True), ("1", True), ("é_·", True), ("", False), ("a-b", False), ("a b", False), ("·a", False)])  # fmt: skip
def test_the_names_of_variables(name, is_one):
    """VARNAME, without the question mark."""
    assert is_variable_name(name) is is_one


@given(
    st.lists(st.tuples(st.text(max_size=3), st.text(max_size=3), st.text(max_size=3)), max_size=4),
    st.text(max_size=3),
)
def test_splicing_replaces_what_is_named_and_nothing_else(parts, rest):
    """In order; a replacement may be empty, and so may what is replaced."""
    text, expected, changes = "", "", []
    for kept, old, new in parts:
        changes.append((len(text) + len(kept), len(text) + len(kept) + len(old), new))
        text, expected = text + kept + old, expected + kept + new
    assert splice(text + rest, changes) == expected + rest


@given(
    st.lists(
        st.sampled_from(['"', "'", '"""', "'''", "\\", "\n", " ", "a" * 5000, "\\n" * 70, "'x" * 70]),
        max_size=12,
    )
)
@settings(max_examples=examples(2000))
def test_a_string_that_is_read_in_steps_is_what_one_expression_finds(parts):
    """And one that never ends is all the rest."""
    text = "".join(parts)
    for token in tokens(text):
        if token.text[0] in "\"'":
            found = re.compile(STRING, re.DOTALL).match(text, token.start)
            assert (token.kind, token.end) == (("string", found.end()) if found else ("other", len(text)))


def test_other_threads_go_on_while_a_long_string_is_read():
    """Python changes threads between calls only."""
    calls = []
    sys.setprofile(lambda _, event, called: event == "c_call" and calls.append(called.__name__))
    try:
        (string,) = tokens("'" + "a" * 3_000_000 + "'")
    finally:
        sys.setprofile(None)
    assert (string.kind, string.end) == ("string", 3_000_002)
    assert calls.count("match") >= 10
