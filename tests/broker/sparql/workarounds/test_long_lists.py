"""The binary search for a long IN gives the same values and errors as Oxigraph's comparison with each entry."""

from __future__ import annotations

from collections import Counter
from random import Random

import pytest
from pyoxigraph import Store

from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.translation import translate_query_for_oxigraph
from triplewire.broker.values.namespaces import XSD

PROLOGUE = f"BASE <http://e/a/> PREFIX xsd: <{XSD}> # {'too long to be cached ' * 200}\n"
NAMES = [f"{letter}{number}" for letter in "aZé\uff21\U00010400" for number in range(120)]
IRIS = [f"<http://e/{name}>" for name in NAMES]
STRINGS = [f"'{name}'" for name in NAMES]
INTEGERS = [str(start + number) for start in (0, 2**24, 2**53) for number in range(200)]
UNUSUAL = ["<b>", "<../a1>", "<http://e/x/../a2>", r"'\u0061\u0033'", "'a4'@en", "'a5'^^xsd:string", '"it\'s"', "''"]
UNUSUAL += ["'''a6'''", "-1", "007", "8.0", "9e0", "(10)", "true", "'a7'^^<unit>", "'x'^^xsd:integer", "'11'"]
UNUSUAL += [f"'{number}'^^xsd:{kind}" for number in (2**24 + 100, 2**53 + 100, "NaN") for kind in ("float", "double")]


@pytest.mark.quick_cases(6)
@pytest.mark.parametrize("operator", ["IN", "NOT IN"])
@pytest.mark.parametrize(
    "pool", [IRIS, STRINGS, INTEGERS, [*IRIS[::4], *STRINGS[::4], *INTEGERS[::4]]], ids=["IRI", "text", "int", "mixed"]
)
@pytest.mark.parametrize("extra", [[], UNUSUAL, ["?unbound", "1 + 'a'"]], ids=["plain", "unusual", "errors"])
def test_search_agrees_with_the_plain_list(operator, pool, extra):
    entries = ", ".join([*Random(1).choices(pool, k=300), *extra])
    values = " ".join(term.strip("()") for term in (*pool, *UNUSUAL, "UNDEF"))
    where = f"{{ VALUES ?x {{ {values} }} }} UNION {{ BIND(BNODE() AS ?x) }} BIND(?x {operator} ({entries}) AS ?in)"
    text = f"{PROLOGUE}SELECT (STR(?x) AS ?text) ?in {{ {where} }}"
    translated = translate_query_for_oxigraph(text, Prologue.get_cached()).build_text()
    assert translated.count(" IN ") > 4
    assert Counter(map(tuple, Store().query(translated))) == Counter(map(tuple, Store().query(text)))
