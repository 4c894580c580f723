"""Unit tests of the page's modules. Logic that also exists in Python is compared with the Python version."""

from __future__ import annotations

import base64
import json
import random
from collections import Counter
from itertools import pairwise

import pytest
from browser.actions import post_update
from support.dashboard_files import CASES, generate_files
from support.examples import examples

from triplewire.broker.sparql.lexer import tokens
from triplewire.broker.values.namespaces import XSD
from triplewire.broker.values.xsd import CHECKED_DATATYPES
from triplewire.clients.dashboards.check import SCHEMA
from triplewire.clients.dashboards.files import check_file, format_file
from triplewire.jsap.forced_bindings import bind
from triplewire.jsap.lexical import validate_lexical_form
from triplewire.jsap.terms import ForcedBinding

pytestmark = pytest.mark.slow

URI = ForcedBinding("uri")
TEXTS = [
    "SELECT ?v ?o WHERE { ?v <urn:p> ?o FILTER(BOUND(?v) && ?v != '?v') } ORDER BY ?v",
    "SELECT (COUNT(?o) AS ?n) { ?v <urn:p?v> ?o } GROUP BY ?v HAVING (COUNT(?v) > 1)",
    "# ?v\nINSERT { ?v <urn:p> \"a ?v\", '''b \\''' ?v''' } WHERE { ?vv <urn:q> $v }",
    "ASK { ?v a ?v . { SELECT ?o { ?o <urn:p> ?v } } }",
    "PREFIX v: <urn:x#?v> SELECT * { v:?v ?v v:a.b ; <urn:p> ?v}",
]


@pytest.mark.parametrize("text", TEXTS)
def test_js_and_python_substitute_a_value_for_a_variable_into_the_same_sparql(call, text):
    term = "<urn:term>"
    js_result = call(
        "dashboards/variable_binding", "it.bindVariables(arguments[0], new Map([['v', arguments[1]]]))", text, term
    )
    python_result = bind(text, {"v": URI}, {"v": "urn:term"}, {})
    assert [token.text for token in tokens(js_result)] == [token.text for token in tokens(python_result)]


@pytest.mark.parametrize(
    "text", ["SELECT (1 AS ?v) {}", "SELECT * { VALUES ?v { 1 } }", "SELECT * { VALUES (?v ?w) { (1 2) } }"]
)
def test_substituting_a_variable_that_the_query_assigns_with_as_or_values_is_rejected(call, text):
    message = call(
        "dashboards/variable_binding",
        "(() => { try { it.bindVariables(arguments[0], new Map([['v', '1']])) } catch (e) { return e.message } })()",
        text,
    )
    assert message == "cannot bind ?v: the text assigns it"


def test_js_and_python_accept_and_reject_the_same_xsd_literal_values(call):
    kinds = [datatype.removeprefix(XSD) for datatype in (*sorted(CHECKED_DATATYPES), f"{XSD}string")]
    texts = ["21,5", "21.5", " 7 ", "-.5", "1e3", "INF", "true", "warm", "2026-05-01", "2026-05-01T06:00:00"]
    texts += ["2026-05-01T06:00:00Z", "06:00:00", "2026-13-01", "1.", "24:00:00", "2026-05-01T06:00"]
    texts += ["eighteen", "2026", "2026-05", "--05", "--02-29", "--02-30", "---31", "2026-02-29", "2024-02-29", "0a"]
    texts += ["-3", "+0", "128", "256", str(2**63), str(2**64), "P1Y", "PT5M", "P1DT", "P", "06:00:00+15:00", ""]

    def validate_in_python(text, kind):
        try:
            return validate_lexical_form(text, XSD + kind)
        except ValueError:
            return None

    pairs = [(text, kind) for kind in kinds for text in texts]
    js_results = call(
        "rdf/datatypes",
        """arguments[0].map(([text, kind]) => {
            try { return it.validateLexicalForm(text, arguments[1] + kind); } catch { return null; }
        })""",
        pairs,
        XSD,
    )
    assert js_results == [validate_in_python(*pair) for pair in pairs]


def test_removing_a_duplicate_result_row_drops_one_copy_and_removing_an_absent_row_throws(call):
    outcome = call(
        "results/row_bag",
        """(() => {
            const [a, b, c] = [..."abc"].map(value => ({ x: { type: "literal", value } }));
            const bag = new it.RowBag();
            bag.fill(["x"], []);
            const sizes = [[[a, a, b], []], [[c], [a]], [[], [a, b]]].map(([added, removed]) => {
                bag.applyChange({ added, removed }, 0);
                return bag.size;
            });
            bag.expireHighlights(it.HIGHLIGHT_MS);
            let message = "";
            try { bag.applyChange({ added: [], removed: [a] }, 0) } catch (error) { message = error.message }
            return { sizes, remaining: bag.entries.map(entry => entry.row.x.value + entry.state), message };
        })()""",
    )
    assert outcome == {
        "sizes": [3, 3, 1],
        "remaining": ["c"],
        "message": "the broker removed a row that is not in the results: subscribe again",
    }


def test_arranged_rows_equal_any_order_with_duplicates(call):
    generator = random.Random(1)
    states = [[generator.randrange(8) for _ in range(generator.randrange(10))] for _ in range(200)]
    steps = [
        [list((Counter(new) - Counter(old)).elements()), list((Counter(old) - Counter(new)).elements()), new]
        for old, new in pairwise([[], *states])
    ]
    script = """(steps => {
        const objects = {};
        const toRows = numbers => numbers.map(n => (objects[n] ??= { x: { type: "uri", value: String(n) } }));
        const bag = new it.RowBag();
        bag.fill(["x"], []);
        return steps.map(step => step.map(toRows)).map(([added, removed, rows], index) => {
            bag.applyChange({ added, removed }, index * 900);
            bag.arrange(rows);
            bag.expireHighlights(index * 900);
            return bag.currentRows().map(row => Number(row.x.value));
        });
    })(JSON.parse(arguments[0]))"""
    assert call("results/row_bag", script, json.dumps(steps)) == states


def test_csv_export_quotes_special_characters(call):
    row = {"a": {"type": "literal", "value": 'x,"y"\n'}, "b": {"type": "bnode", "value": "n"}}
    assert (
        call("ui/download", "it.resultsToCsv(['a', 'b', 'c'], [arguments[0]])", row) == 'a,b,c\r\n"x,""y""\n",_:n,\r\n'
    )


def test_time_without_a_zone_is_read_as_utc(call):
    lexical_forms = ["2026-05-01T06:00:00", "2026-05-01T08:00:00+02:00", "2026-05-01", "2026", "-0044-03-15"]
    kinds = ["dateTime", "dateTime", "date", "gYear", "date"]
    terms = [
        {"type": "literal", "value": value, "datatype": f"http://www.w3.org/2001/XMLSchema#{kind}"}
        for value, kind in zip(lexical_forms, kinds, strict=True)
    ]
    timestamps = call("rdf/terms", "arguments[0].map(term => new Date(it.termToTimestamp(term)).toISOString())", terms)
    assert timestamps == [
        "2026-05-01T06:00:00.000Z",
        "2026-05-01T06:00:00.000Z",
        "2026-05-01T00:00:00.000Z",
        "2026-01-01T00:00:00.000Z",
        "-000044-03-15T00:00:00.000Z",
    ]


@pytest.mark.parametrize("order", [[], [["value", True]], [["sensor", False], ["value", False]]])
@pytest.mark.parametrize("sensor_count", [1, 6, 400])
def test_rows_changed_in_place_equal_the_results_after_random_notifications(call, order, sensor_count):
    generator = random.Random(sensor_count)
    states = []
    for step in range(12):
        rows_per_sensor = [1] if step % 4 else [0, 1, 1, 2]  # with or without a key
        states.append(
            [
                (sensor, generator.randrange(4))
                for sensor in range(sensor_count)
                for _ in range(generator.choice(rows_per_sensor))
            ]
        )
    bags = [Counter(rows) for rows in [[], *states]]
    deltas = [[list((new - old).elements()), list((old - new).elements())] for old, new in pairwise(bags)]
    outcomes = call(
        "results/row_bag",
        """(([order, deltas]) => {
            const objects = {};
            const toRows = rows => rows.map(([sensor, value]) => (objects[[sensor, value]] ??= {
                sensor: { type: "uri", value: String(sensor).padStart(3, "0") },
                value: { type: "literal", value: String(value), datatype: "http://www.w3.org/2001/XMLSchema#integer" },
            }));
            const bag = new it.RowBag();
            bag.fill(["sensor", "value"], []);
            bag.sortBy(order);
            return JSON.stringify(deltas.map(([added, removed], step) => {
                const { changed } = bag.applyChange({ added: toRows(added), removed: toRows(removed) }, step * 900);
                bag.expireHighlights(step * 900);
                return [bag.currentRows().map(row => [+row.sensor.value, +row.value.value]), bag.size, changed.length];
            }));
        })(JSON.parse(arguments[0]))""",
        json.dumps([order, deltas]),
    )
    columns = [(["sensor", "value"].index(name), -1 if is_descending else 1) for name, is_descending in order]
    outcomes = json.loads(outcomes)
    for expected, (rows, size, _) in zip(states, outcomes, strict=True):
        assert sorted(map(tuple, rows)) == sorted(expected)
        assert size == len(expected)
        assert rows == sorted(rows, key=lambda row: [sign * row[column] for column, sign in columns])
    assert any(changed_count for *_, changed_count in outcomes)


# Returns [errors, warnings, exported text] for each file in base64, or null if the file is too large or not JSON.
CHECK_DASHBOARD_FILES = r"""Promise.all(arguments[0].map(encoded => {
    const bytes = Uint8Array.from(atob(encoded), character => character.charCodeAt(0));
    return it.checkDashboardFile(new Blob([bytes]).stream()).then(
        ({ dashboard, errors, warnings }) => [
            errors.map(it.describeProblem),
            warnings.map(it.describeProblem),
            errors.length ? null : `${JSON.stringify(dashboard, null, 2)}\n`,
        ],
        () => null,
    );
})).then(JSON.stringify)"""


@pytest.mark.hypothesis
def test_js_and_python_find_the_same_problems_in_a_dashboard_file(call):
    contents = [content for content, _, _ in CASES] + list(generate_files(examples(4000)))
    encoded = [base64.b64encode(content).decode() for content in contents]
    js_results = json.loads(call("dashboards/dashboard_format", CHECK_DASHBOARD_FILES, encoded))
    for content, js_result in zip(contents, js_results, strict=True):
        result = check_file(content)
        if js_result is None:
            assert (len(result.errors), result.dashboard) == (1, {}), content
            continue
        errors, warnings, text = js_result
        # JavaScript lists keys such as "7" first.
        assert (errors, sorted(warnings)) == (result.errors, sorted(result.warnings)), content
        if result.warnings and not errors:
            assert json.loads(text) == result.dashboard, content
        elif not errors:
            assert text == format_file(result.dashboard), content


@pytest.mark.parametrize(
    ("kind", "key", "module", "expression"),
    [
        ("tile", "view", "results/results_display", "it.VIEWS.map(({ id }) => id)"),
        ("options", "type", "charts/chart_model", "it.CHART_TYPES.map(([id]) => id)"),
        ("history", "aggregate", "history/aggregates", "[...it.AGGREGATES.keys()]"),
        ("history", "combine", "history/aggregates", "[...it.COMBINATIONS.keys()]"),
        (
            "history",
            "every",
            "history/calendar_intervals",
            "[...it.CALENDAR_INTERVALS.map(({ duration }) => duration), 'range']",
        ),
    ],
)
def test_dashboard_format_allows_the_choices_that_the_page_offers(call, kind, key, module, expression):
    assert call(module, expression) == SCHEMA["objects"][kind][key]["values"]


def test_completion_knows_what_follows_and_the_classes_of_the_subject(call):
    # text with the cursor at "§": the expected kind, and the local names of the subject's classes
    cases = {
        "SELECT § {}": (None, ""),
        "SELECT * { § }": ("resource", ""),
        "SELECT * { ?s a § }": ("class", ""),
        "SELECT * { ?s a :A, § }": ("class", "A"),
        "SELECT * { ?s a :A, :B ; :p 'x'@en-GB, -1 ; § }": ("property", "AB"),
        "SELECT * { ?s § ?o . ?o a :B . $s rdf:type <urn:x:A> }": ("property", "A"),
        "SELECT * { ?s a :A FILTER NOT EXISTS { ?t a :B } FILTER isIRI(?s) GRAPH ?g { ?s § } }": ("property", "A"),
        "SELECT * { ?s a :A ; :p [ a :B ; § ] }": ("property", "B"),
        "SELECT * { ?s a :A ; :p [ a :B ] ; § }": ("property", "A"),
        "SELECT * { ?s :p/§ }": ("property", ""),
        "SELECT * { ?s (:p|^:q)+ § }": ("resource", ""),
        "SELECT * { ?s :p 'x'^^§ }": (None, ""),
        "SELECT * { VALUES (?s ?t) { (:a §) } }": ("resource", ""),
        "SELECT * { VALUES ?s { :a } { ?s § } }": ("property", ""),
        "SELECT * { FILTER(?s = §) }": ("resource", ""),
        "SELECT * { { SELECT (1 AS ?n) ?s § {} } }": (None, ""),
        "INSERT DATA { :s :p :o } ; DELETE WHERE { ?s § }": ("property", ""),
    }
    describe = """arguments[0].map(text => {
        const from = text.indexOf("§");
        return it.describePosition(text, { from, to: from + 1 }, new Map([["", "urn:x:"]]));
    })"""
    positions = call("editor/pattern_position", describe, list(cases))
    assert {
        text: (position["expectedKind"], "".join(iri.removeprefix("urn:x:") for iri in position["classIris"]))
        for text, position in zip(cases, positions, strict=True)
    } == cases


def test_completion_searches_labels_only_where_a_resource_can_stand(call, broker):
    post_update(broker, "INSERT DATA { <urn:n1> rdfs:label 'True optional filter' }")
    complete = """Promise.all(arguments[0].map(async ([before, word, after]) => {
        const text = before + word + after;
        const range = { from: before.length, to: before.length + word.length, text: word };
        const context = { state: { doc: text }, matchBefore: () => range, addEventListener: () => {} };
        return (await it.completeResources(context))?.options.map(({ detail }) => detail) ?? [];
    }))"""
    places = [("{ ?s ?p ", "filter_true", "}"), ("{ ?s ?p 'a ", "ilter", "' }"), ("{ ?s ?p # ", "ilter", "\n}")]
    places += [("{ ?s ", "ilter", "}"), ("{ ", "option", "}"), ("{ ?s ?p ", "true", "}"), ("{ ?s ?p ", "ex:ilter", "}")]
    assert call("editor/completion", complete, places) == [["<urn:n1>"], [], [], [], [], [], []]
