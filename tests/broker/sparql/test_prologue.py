"""BASE and PREFIX declarations, including those between the operations of an update."""

from __future__ import annotations

import pytest
from pyoxigraph import Store

from triplewire.broker.errors import SparqlSyntaxError
from triplewire.broker.model import Update
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.sparql.parser import SparqlTextRewriter, parse_query, parse_update
from triplewire.broker.sparql.prologue import Prologue, end_of_declarations
from triplewire.broker.update.general_planner import GeneralUpdatePlanner

BASE = "http://base/"


def planned_quads(text):
    """Return the quads that the broker inserts into an empty store for this request."""
    return GeneralUpdatePlanner(BASE, {}, lambda _: []).compute_delta(OxigraphStore(), Update(text)).inserted


def quads_after(*updates):
    store = Store()
    for update in updates:
        store.update(update, base_iri=BASE)
    return set(store)


@pytest.mark.parametrize(
    ("together", "apart"),
    [
        (
            "INSERT DATA { <a> <b> 1 } ; PREFIX ex: <http://x/> INSERT DATA { ex:a ex:b 2 }",
            ["INSERT DATA { <a> <b> 1 }", "PREFIX ex: <http://x/> INSERT DATA { ex:a ex:b 2 }"],
        ),
        (
            "PREFIX ex: <http://x/> INSERT DATA { ex:a ex:b 1 } ; # next\n PREFIX ex: <http://y/> INSERT "
            "DATA { ex:a ex:b 2 }"
            " ; INSERT DATA { ex:a ex:b 'ex:a PREFIX' }",
            [
                "PREFIX ex: <http://x/> INSERT DATA { ex:a ex:b 1 }",
                "PREFIX ex: <http://y/> INSERT DATA { ex:a ex:b 2 }",
                "PREFIX ex: <http://y/> INSERT DATA { ex:a ex:b 'ex:a PREFIX' }",
            ],
        ),
        (
            "INSERT DATA { <a> <b> 1 } ; BASE <http://z/q/> PREFIX : <r#> INSERT DATA { <a> :b <../c>, <http://abs> }",
            [
                "INSERT DATA { <a> <b> 1 }",
                "BASE <http://z/q/> PREFIX : <r#> INSERT DATA { <a> :b <../c>, <http://abs> }",
            ],
        ),
        (
            (
                "INSERT DATA { <a> <b> 1 } ; prefix ex: <http://x/> DELETE { ?s ?p ?o } INSERT { ?s ex:p ?o } "
                "WHERE { ?s ?p ?o }"
            ),
            [
                "INSERT DATA { <a> <b> 1 }",
                "PREFIX ex: <http://x/> DELETE { ?s ?p ?o } INSERT { ?s ex:p ?o } WHERE { ?s ?p ?o }",
            ],
        ),
    ],
)
def test_each_operation_sees_the_declarations_before_it(together, apart):
    assert planned_quads(together) == quads_after(*apart)


@pytest.mark.parametrize(
    "text",
    [
        "PREFIX ex: <http://x/> INSERT DATA { ex:a ex:b 1 } ; INSERT DATA { ex:a ex:b 2 }",
        "INSERT DATA { <a> <b> '; PREFIX ex: <x>' }",
        "",
    ],
)
def test_update_with_declarations_only_at_the_start_inserts_the_same_quads_as_oxigraph(text):
    """A declaration inside a string declares nothing."""
    assert planned_quads(text) == quads_after(text)


def test_error_line_refers_to_the_original_text():
    text = "INSERT DATA { <a> <b> 1 } ;\nPREFIX ex: <http://x/>\nINSERT DATA { ex:a\nex:b }"
    with pytest.raises(SparqlSyntaxError) as caught:
        planned_quads(text)
    assert caught.value.line == 4


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize(
    "text",
    [
        lambda size: "INSERT DATA {} ;" + "#;\n" * size,
        lambda size: "INSERT DATA {} " + ";\n#" * size,
        lambda size: "".join(f"INSERT DATA {{}} ; PREFIX a: <http://x/{number}> " for number in range(size // 16)),
    ],
    ids=["comments", "semicolons", "prefixes"],
)
def test_declarations_are_read_in_linear_time(text):
    """Quadratic work on these texts would hit the test timeout."""
    assert parse_update(text(300_000), Prologue(BASE)).syntax_tree


def test_prefix_may_be_redeclared_many_times():
    declared = ["a:", "n1a:", "n2a:", "a:", "a:", "n1a:"]
    updates = [
        f"PREFIX {name} <http://x/{number}/> INSERT DATA {{ {name}s {name}p {number} }}"
        for number, name in enumerate(declared)
    ]
    assert planned_quads(" ; ".join(updates)) == quads_after(*updates)


def prologue(*declarations):
    """Build a prologue from these declarations, on top of one default prefix."""
    result = Prologue("http://base/x", {"set": "http://set/"})
    result.apply_declarations(" ".join(f"PREFIX {name} {iri}" if name else f"BASE {iri}" for name, iri in declarations))
    return result


def test_last_declaration_wins_and_relative_iris_use_the_preceding_base():
    declared = prologue(("a:", "<a#>"), ("", "<http://b/c>"), ("b:", "<d/>"), ("", "<e/>"), ("c:", "<>"), ("a:", "<a>"))
    assert declared.base_declaration == "BASE <http://b/e/>"
    assert declared.prefixes == {
        "set": "http://set/",
        "a": "http://b/e/a",
        "b": "http://b/d/",
        "c": "http://b/e/",
    }
    assert (prologue().base_declaration, prologue().prefixes) == ("", {"set": "http://set/"})


@pytest.mark.parametrize(
    ("pattern", "spelling"),
    [
        ("a:x b:y 'c:z'", "<http://a/x> <http://b/y> 'c:z'"),
        ("?s ab:x 1", "?s <http://ab/x> 1"),
        ("FILTER(?o<a:x&&b:y>?s)", "FILTER ( ?o < <http://a/x> && <http://b/y> > ?s )"),
        ("?s <a:x> 1 # a:x", "?s <a:x> 1"),
    ],
)
def test_prefixed_names_are_expanded_outside_strings_iris_and_comments(pattern, spelling):
    declared = prologue(*((f"{name}:", f"<http://{name}/>") for name in ("a", "b", "ab")))
    assert SparqlTextRewriter(parse_query(f"ASK {{ {pattern}\n}}", declared)).text() == f"ASK {{ {spelling} }}"


def test_prefix_declared_with_an_invalid_iri_expands_to_that_iri_unresolved():
    declared = prologue(("a:", "<http://[>"), ("b:", "<//[>"))
    assert (declared.expand_prefixed_name("a:"), declared.expand_prefixed_name("b:")) == (
        "<http://[>",
        "<//[>",
    )


def test_long_prefixed_name_is_read_in_linear_time():
    """Looking up every suffix of the name would hit the test timeout."""
    with pytest.raises(SparqlSyntaxError):
        parse_query(f"ASK {{ ?s ?p {'a' * 900_000}:b }}", prologue())


def test_version_may_have_an_escape():
    declaration = r'VERSION "1\u002E2"'
    assert end_of_declarations(f"{declaration} SELECT * {{}}") == len(declaration)
