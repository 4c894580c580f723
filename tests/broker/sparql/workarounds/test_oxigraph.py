"""Each workaround is still needed. If a test here fails after an upgrade of Oxigraph, remove that workaround."""

from __future__ import annotations

import pkgutil
import re

import pytest
from pyoxigraph import RdfFormat, parse
from support.deep_expressions import UNCOPYABLE
from support.stores import EX, PROLOGUE, ask, embedded

from triplewire.broker.model import Update
from triplewire.broker.sparql import workarounds
from triplewire.broker.sparql.lexer import replace_text_spans
from triplewire.broker.sparql.parser import parse_query
from triplewire.broker.sparql.tree import Expression, Term, Variable, walk
from triplewire.broker.values.namespaces import STANDARD_PREFIXES

DATA = """
    :a :n 1 ; :at '2020-01-01'^^xsd:date
    GRAPH :g { :a :n 1 } GRAPH :h { :a :n 1 . :b :n 2 . :x :to :y, :z . :y :to :z }
"""
GEOF = "http://www.opengis.net/def/function/geosparql/"
WKT = "<http://www.opengis.net/ont/geosparql#wktLiteral>"
METRE = "<http://www.opengis.net/def/uom/OGC/1.0/metre>"
EPSG_4326 = "<http://www.opengis.net/def/crs/EPSG/0/4326>"
LINE = f"'LINESTRING(0 0, 2 0)'^^{WKT}"
COLLECTION = f"'GEOMETRYCOLLECTION(LINESTRING(0 0, 2 0))'^^{WKT}"
# A module, a query that Oxigraph gets wrong, and the right rows.
FAULTS = [
    ("blank_nodes", "SELECT (COUNT(DISTINCT BNODE('x')) AS ?n) { VALUES ?v { 1 2 } }", ["2"]),
    ("casts", "SELECT (xsd:decimal(21.3e0) AS ?n) {}", ["21.3"]),
    ("casts", "SELECT (xsd:int(3.6e6) AS ?n) (xsd:byte(128) AS ?m) {}", ["3600000 -"]),
    ("casts", "SELECT (xsd:integer('89490200001234567891') AS ?n) {}", ["89490200001234567891"]),
    ("columns", "SELECT * { VALUES (?b ?a) { (1 2) } }", ["1 2"]),
    ("columns", "SELECT (COUNT(*) AS ?n) (?n + 1 AS ?m) {}", ["1 2"]),
    ("columns", "SELECT ?m (COUNT(*) AS ?count) { ?s :n ?n } GROUP BY (?n AS ?m)", ["1 1"]),
    ("datasets", "SELECT (SUM(?n) AS ?sum) FROM :g FROM :h { ?s :n ?n }", ["3"]),
    ("datasets", "SELECT ?n FROM NAMED :g FROM NAMED :g { GRAPH ?g { ?s :n ?n } }", ["1"]),
    ("functions", "SELECT (:a IN () AS ?in) {}", ["false"]),
    ("functions", "SELECT (COUNT(?v + 1) AS ?n) { VALUES ?v { 1 'n/a' } }", ["1"]),
    ("functions", "SELECT (COUNT(DISTINCT ?v + 1) AS ?n) { VALUES ?v { 1 1 2 'n/a' } }", ["2"]),
    ("functions", "SELECT (COUNT(DISTINCT *) AS ?n) { GRAPH ?g { ?s :to [] } }", ["2"]),
    ("functions", "SELECT (GROUP_CONCAT(DISTINCT ?v) AS ?text) { VALUES ?v { 1 1 } }", ["1"]),
    ("functions", "SELECT (LANG(GROUP_CONCAT('a'@en)) AS ?language) {}", [""]),
    ("functions", "SELECT (GROUP_CONCAT(1) AS ?text) {}", ["1"]),
    ("geometry", f"SELECT (<{GEOF}sfWithin>('{EPSG_4326} POINT(0 1)'^^{WKT}, {LINE}) AS ?in) {{}}", ["true"]),
    ("geometry", f"SELECT (<{GEOF}distance>('POINT(1 0)'^^{WKT}, {LINE}, {METRE}) AS ?n) {{}}", ["0"]),
    ("geometry", f"SELECT (<{GEOF}length>({COLLECTION}, {METRE}) > 0 AS ?is_long) {{}}", ["true"]),
    ("geometry", f"SELECT (<{GEOF}isSimple>('LINESTRING(0 0,1 1,1 0,0 1)'^^{WKT}) AS ?is) {{}}", ["false"]),
    ("graphs", "SELECT ?n { GRAPH ?g { SELECT (COUNT(*) AS ?n) { ?s :n ?o } } }", ["1", "2"]),
    ("graphs", "SELECT ?g { GRAPH ?g { VALUES ?n { 1 } } }", [f"{EX}g", f"{EX}h"]),
    ("minus", "SELECT ?n { GRAPH ?g { :b :n ?n MINUS { :a :n ?m } } }", ["2"]),
    ("minus", "SELECT ?n { GRAPH ?g { :b :n ?n OPTIONAL { :b :to ?t } MINUS { ?t :n 1 } } }", ["2"]),
    ("minus", "SELECT ?n { ?s :n ?n FILTER EXISTS { ?s :at ?t MINUS { ?x :n ?y } } }", ["1"]),
    ("now_comparisons", "SELECT (?day < NOW() AS ?is_past) { :a :at ?day }", ["true"]),
    ("operands", "SELECT (10000000000000000001 > 1 AS ?is_greater) {}", ["true"]),
    ("paths", "SELECT (SUM(?n) AS ?sum) { :a :n|:n ?n }", ["2"]),
    ("paths", "SELECT ?c { :Sensor rdfs:subClassOf* ?c }", [f"{EX}Sensor"]),
    ("paths", "SELECT ?g { GRAPH ?g { :x :to+ :z } }", [f"{EX}h"]),
    ("products", "SELECT (1 / 3 * 0.3 AS ?n) {}", ["0.1"]),
    ("products", "SELECT (0 / 2.5 AS ?n) {}", ["0"]),
    ("products", "SELECT (250 / (7 / 3) AS ?n) {}", ["107.142857142857142872"]),
    ("regex", "SELECT (REGEX('e', '[a-z-[aeiou]]') AS ?matches) {}", ["false"]),
    ("regex", r"SELECT (REGEX('ab', '^\\w{1,20}$') AS ?matches) {}", ["true"]),
    ("regex", "SELECT (REPLACE('ab', '(a)', '$1_') AS ?text) {}", ["a_b"]),
    ("time_arithmetic", "SELECT ('P1D'^^xsd:duration + ?day AS ?next) { :a :at ?day }", ["2020-01-02"]),
]
TESTED_SEPARATELY = {"long_lists", "services"}
HELPER_MODULES = {
    "time_types",
    "copies",
    "patterns",
    "registers",
}


@pytest.fixture
def store():
    store = embedded()
    store.apply_update(Update(f"{PROLOGUE} INSERT DATA {{ {DATA} }}"))
    return store


def ask_oxigraph(store, query):
    try:
        rows = store.dataset.store.query(PROLOGUE + query, prefixes=STANDARD_PREFIXES)
    except (SyntaxError, RuntimeError):
        return None
    return sorted(" ".join(getattr(term, "value", "-") for term in row) for row in rows)


def test_every_workaround_is_listed_and_tested():
    modules = {module.name for module in pkgutil.iter_modules(workarounds.__path__)} - HELPER_MODULES
    assert modules == set(re.findall(r"^\| `(\w+)`", workarounds.__doc__, re.MULTILINE))
    assert modules == {module for module, _, _ in FAULTS} - {"geometry"} | TESTED_SEPARATELY  # a package of its own


@pytest.mark.parametrize(("module", "query", "rows"), FAULTS)
def test_broker_is_right_where_oxigraph_is_wrong(store, module, query, rows):
    assert ask(store, query) == rows
    assert ask_oxigraph(store, query) != rows, f"a part of `{module}` is no longer needed"


@pytest.mark.quick_cases(24)
@pytest.mark.parametrize(
    "wrapper", [*UNCOPYABLE, "IF(" + "(1 * " * 8 + "1" + ")" * 8 + ", {}, 0)"], ids=["RAND", "EXISTS", "deep"]
)
@pytest.mark.parametrize(("module", "query", "rows"), FAULTS)
def test_workaround_applies_to_operands_that_cannot_be_copied(store, module, query, rows, wrapper):
    parents = (node for node in walk(parse_query(query).syntax_tree) if isinstance(node, Expression))
    operands = (child for node in parents for child in node.children if isinstance(child, Term | Variable))
    spans = sorted((operand.start_offset, operand.end_offset) for operand in operands)
    changes = [(start, end, wrapper.format(query[start:end])) for start, end in spans]
    assert ask(store, replace_text_spans(query, changes)) == rows, f"`{module}` depends on the spelling"


def test_trig_reader_puts_a_second_annotation_block_on_the_first_reifier():
    quads = parse(f"{PROLOGUE} :x :p 1 ~ :r {{| :q 2 |}} {{| :q 4 |}} .", RdfFormat.TRIG)
    assert {quad.subject.value for quad in quads} == {f"{EX}x", f"{EX}r"}


def test_trig_reader_refuses_an_anonymous_reifier():
    with pytest.raises(SyntaxError):
        list(parse(f"{PROLOGUE} :x :p 1 ~ [] .", RdfFormat.TRIG))
