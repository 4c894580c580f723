"""The lexer finds the same token boundaries as Oxigraph."""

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

from triplewire.broker.sparql.lexer import STRING_REGEX, is_variable_name, replace_text_spans, tokens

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
def test_each_terminal_is_scanned_as_one_token(kind, found):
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
def test_adjacent_terminals_are_split_by_longest_match(text, found):
    assert words(text) == found


@pytest.mark.parametrize(
    ("together", "apart"),
    [
        (
            "SELECTDISTINCT*{?s ?p ?o}ORDERBYASC(?s)LIMIT1OFFSET0",
            ("SELECT DISTINCT * { ?s ?p ?o } ORDER BY ASC(?s) LIMIT 1 OFFSET 0"),
        ),
        (
            "SELECTREDUCED?s{?s ?p ?o FILTERNOTEXISTS{?s ?p 7}}",
            ("SELECT REDUCED ?s { ?s ?p ?o FILTER NOT EXISTS { ?s ?p 7 } }"),
        ),
        (
            ("SELECT ?s{?s ?p ?o FILTERBOUND(?s)FILTERSTRSTARTS('a','a')}"),
            ("SELECT ?s { ?s ?p ?o FILTER BOUND(?s) FILTER STRSTARTS('a','a') }"),
        ),
        ("SELECT ?s{?s ?p ?o FILTER(?o NOTIN(7))}", "SELECT ?s { ?s ?p ?o FILTER(?o NOT IN (7)) }"),
        (
            ("SELECT (COUNT(*)AS?n){?s ?p trueOPTIONAL{?s a?t}}GROUPBYSTR(?s)HAVINGCOUNT(*)"),
            ("SELECT (COUNT(*) AS ?n) { ?s ?p true OPTIONAL { ?s a ?t } } GROUP BY STR(?s) HAVING COUNT(*)"),
        ),
        (
            ("SELECT * FROMNAMED<http://a/g>{SERVICESILENT<http://localhost:1/>{}}"),
            ("SELECT * FROM NAMED <http://a/g> { SERVICE SILENT <http://localhost:1/> {} }"),
        ),
        ("CONSTRUCTWHERE{?s ?p ?o}", "CONSTRUCT WHERE { ?s ?p ?o }"),
    ],
)
def test_query_keywords_need_no_space_between_them(together, apart):
    store = pyoxigraph.Store()
    assert words(together) == words(apart)
    answers = [store.query(text) for text in (together, apart)]
    assert type(answers[0]) is type(answers[1])


@pytest.mark.parametrize(
    "text", ["INSERTDATA{}", "DELETEWHERE{?s ?p ?o}", "CLEARSILENTALL", "COPYSILENTDEFAULTTO<a:b>"]
)
def test_update_keywords_need_no_space_between_them(text):
    pyoxigraph.Store().update(text)
    assert {"INSERTDATA", "DELETEWHERE", "CLEARSILENTALL", "COPYSILENTDEFAULTTO"}.isdisjoint(words(text))


def test_non_ascii_word_is_not_a_keyword_even_if_its_upper_case_is():
    assert "\u017fELECT".upper() == "SELECT"
    assert not any(token.is_keyword("SELECT") for token in tokens("\u017fELECT * {}"))
    assert next(tokens("sElEcT")).is_keyword("ASK", "SELECT")


@given(texts)
def test_tokens_and_skipped_text_reconstruct_the_input(text):
    position = 0
    for token in tokens(text):
        assert SKIPPED.fullmatch(text, position, token.start_offset)
        assert text[token.start_offset : token.end_offset] == token.text != ""
        position = token.end_offset
    assert SKIPPED.fullmatch(text, position)


@given(texts, st.integers(0, 5))
def test_scan_from_any_token_gives_the_same_remaining_tokens(text, number):
    all_tokens = list(tokens(text))
    if number < len(all_tokens) and all_tokens[number].kind != "word":  # a word may have been cut from one with another
        assert list(tokens(text, all_tokens[number].start_offset)) == all_tokens[number:]


@settings(max_examples=examples(200))
@given(st.text(st.characters(exclude_categories=["Cs"])), st.sampled_from(["'", '"', "'''", '"""']))
def test_lexer_and_oxigraph_agree_on_where_a_string_ends(value, quote):
    escaped = value.replace("\\", "\\\\").replace("'", "\\'").replace('"', '\\"')
    literal = quote + (escaped if len(quote) == 3 else escaped.replace("\n", "\\n").replace("\r", "\\r")) + quote
    (row,) = pyoxigraph.Store().query(f"SELECT ({literal}AS ?x) {{}}")
    assert row["x"].value == value
    assert kinds(f"({literal}AS") == [("symbol", "("), ("string", literal), ("word", "AS")]


@settings(max_examples=examples(200))
@given(st.text(st.sampled_from("'\"\\ab\n#"), max_size=12))
def test_lexer_and_oxigraph_agree_on_adjacent_strings(text):
    try:
        rows = list(pyoxigraph.Store().query(f"SELECT * {{ VALUES ?x {{ {text}\n}} }}"))
    except SyntaxError:
        return
    strings = words(f"{text}\n")
    alone = [next(pyoxigraph.Store().query(f"SELECT ({string} AS ?x) {{}}")) for string in strings]
    assert [row["x"] for row in rows] == [row["x"] for row in alone]


def insert_comments(text):
    """Insert a comment and a line break between all tokens of a text."""
    all_tokens = list(tokens(text))
    parts = [all_tokens[0].text]
    for before, token in pairwise(all_tokens):
        glued = token.kind == "lang" or "^^" in {token.text, before.text}
        parts.append(token.text if glued else f" # '{{(<\n{token.text}")
    return "".join(parts)


@settings(max_examples=examples(150), deadline=None)
@given(st.lists(data_blocks(), max_size=3), queries)
def test_comments_between_tokens_do_not_change_query_results(data, text):
    store = pyoxigraph.Store()
    for block in data:
        store.update(f"{PROLOGUE} INSERT DATA {{ {block} }}")
    try:
        expected = store.query(text)
    except SyntaxError:
        return
    if isinstance(expected, pyoxigraph.QueryTriples):
        assert len(list(store.query(insert_comments(text)))) == len(list(expected))
    elif isinstance(expected, pyoxigraph.QueryBoolean):
        assert store.query(insert_comments(text)) == expected
    else:
        assert sorted(map(str, store.query(insert_comments(text)))) == sorted(map(str, expected))


@settings(max_examples=examples(100), deadline=None)
@given(updates)
def test_comments_between_tokens_do_not_change_update_effects(text):
    stores = pyoxigraph.Store(), pyoxigraph.Store()
    errors = []
    for store, variant in zip(stores, (text, insert_comments(text)), strict=True):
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
def test_unterminated_tokens_are_scanned_in_linear_time(text):
    """Quadratic work would hit the test timeout."""
    assert sum(1 for _ in tokens(text)) <= len(text)


# Fmt: skip.
@pytest.mark.parametrize(
    ("name", "is_one"),
    [("x", True), ("1", True), ("é_·", True), ("", False), ("a-b", False), ("a b", False), ("·a", False)],
)
def test_variable_name_is_accepted_only_if_the_sparql_grammar_allows_it(name, is_one):
    assert is_variable_name(name) is is_one


@given(
    st.lists(st.tuples(st.text(max_size=3), st.text(max_size=3), st.text(max_size=3)), max_size=4),
    st.text(max_size=3),
)
def test_splice_replaces_only_the_given_spans(parts, rest):
    text, expected, changes = "", "", []
    for unchanged, old, new in parts:
        changes.append((len(text) + len(unchanged), len(text) + len(unchanged) + len(old), new))
        text, expected = text + unchanged + old, expected + unchanged + new
    assert replace_text_spans(text + rest, changes) == expected + rest


@pytest.mark.slow
@given(
    st.lists(
        st.sampled_from(['"', "'", '"""', "'''", "\\", "\n", " ", "a" * 5000, "\\n" * 70, "'x" * 70]),
        max_size=12,
    )
)
@settings(max_examples=examples(2000))
def test_chunked_string_scan_matches_the_single_regex(parts):
    text = "".join(parts)
    for token in tokens(text):
        if token.text[0] in "\"'":
            match = re.compile(STRING_REGEX, re.DOTALL).match(text, token.start_offset)
            assert (token.kind, token.end_offset) == (("string", match.end()) if match else ("other", len(text)))


def test_scanning_a_long_string_lets_other_threads_run():
    calls = []
    sys.setprofile(lambda _, event, called: event == "c_call" and calls.append(called.__name__))
    try:
        (string,) = tokens("'" + "a" * 3_000_000 + "'")
    finally:
        sys.setprofile(None)
    assert (string.kind, string.end_offset) == ("string", 3_000_002)
    assert calls.count("match") >= 10
