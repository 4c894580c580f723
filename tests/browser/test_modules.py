"""Unit tests of the page's modules. Logic that also exists in Python is compared with the Python version."""

from __future__ import annotations

import json
from importlib.resources import files

import pytest

from triplewire.broker.namespaces import XSD
from triplewire.broker.sparql.lexer import tokens
from triplewire.jsap.forced_bindings import bind
from triplewire.jsap.lexical import validate_lexical_form
from triplewire.jsap.profile import Profile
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
        "forced_bindings", "it.bindVariables(arguments[0], new Map([['v', arguments[1]]]))", text, term
    )
    python_result = bind(text, {"v": URI}, {"v": "urn:term"}, {})
    assert [token.text for token in tokens(js_result)] == [token.text for token in tokens(python_result)]


@pytest.mark.parametrize(
    "text", ["SELECT (1 AS ?v) {}", "SELECT * { VALUES ?v { 1 } }", "SELECT * { VALUES (?v ?w) { (1 2) } }"]
)
def test_substituting_a_variable_that_the_query_assigns_with_as_or_values_is_rejected(call, text):
    message = call(
        "forced_bindings",
        "(() => { try { it.bindVariables(arguments[0], new Map([['v', '1']])) } catch (e) { return e.message } })()",
        text,
    )
    assert message == "cannot bind ?v: the text assigns it"


def test_js_and_python_accept_and_reject_the_same_xsd_literal_values(call):
    kinds = ["decimal", "integer", "double", "boolean", "dateTime", "dateTimeStamp", "date", "time", "string"]
    texts = ["21,5", "21.5", " 7 ", "-.5", "1e3", "INF", "true", "warm", "2026-05-01", "2026-05-01T06:00:00"]
    texts += ["2026-05-01T06:00:00Z", "06:00:00", "2026-13-01", "1.", "24:00:00", "2026-05-01T06:00"]

    def validate_in_python(text, kind):
        try:
            return validate_lexical_form(text, XSD + kind)
        except ValueError:
            return None

    pairs = [(text, kind) for kind in kinds for text in texts]
    js_results = call(
        "datatypes",
        """arguments[0].map(([text, kind]) => {
            try { return it.validateLexicalForm(text, arguments[1] + kind); } catch { return null; }
        })""",
        pairs,
        XSD,
    )
    assert js_results == [validate_in_python(*pair) for pair in pairs]


@pytest.mark.parametrize(
    "text",
    [
        "SELECT ?v ?o WHERE { ?v <urn:p> ?o FILTER(BOUND(?v) && ?v != '?v') } ORDER BY ?v",
        "SELECT ?o { ?o <urn:p> 1 { SELECT ?o { ?o <urn:q> 2 } } ?v <urn:p> ?o }",
        "CONSTRUCT { ?v <urn:r> ?o } WHERE { ?v <urn:p> ?o }",
        "CONSTRUCT WHERE { ?v <urn:p> ?o } LIMIT 3",
        "DESCRIBE ?v",
        "DESCRIBE ?v ?o { ?v <urn:p> ?o }",
        "SELECT ?o { VALUES ?s { ?v } ?s <urn:p> ?o }",
        "ASK FROM <urn:g> { ?x <urn:p> 1 }",
    ],
)
def test_js_and_python_substitute_a_list_of_values_for_a_variable_into_the_same_sparql(call, text):
    terms = ["<urn:a>", "<urn:b>"]
    js_result = call(
        "value_lists", "it.bindValueLists(arguments[0], new Map([['v', arguments[1]]]))", text, terms
    )
    python_result = bind(text, {"v": URI}, {"v": ["urn:a", "urn:b"]}, {})
    assert [token.text for token in tokens(js_result)] == [token.text for token in tokens(python_result)]


@pytest.mark.parametrize(
    ("text", "term", "reason"),
    [
        ("SELECT ?o { { SELECT ?o { ?v <urn:p> ?o } } }", "1", "a subselect"),
        ("SELECT ?v { SELECT ?o { ?o <urn:p> 1 } }", "1", "a subselect"),
        ("SELECT (1 AS ?v) {}", "1", "the text assigns it"),
        ("SELECT * { VALUES ?v { 1 } }", "1", "the text assigns it"),
        ("SELECT * { ?v <urn:p> 1 }", "_:b", "a blank node"),
        ("INSERT { ?v <urn:p> 1 } WHERE {}", "1", "an update"),
    ],
)
def test_binding_a_list_of_values_where_it_is_unsupported_is_rejected_with_a_reason(call, text, term, reason):
    message = call(
        "value_lists",
        "(() => { try { it.bindValueLists(arguments[0], new Map([['v', [arguments[1], '2']]])) } catch (e) { return e.message } })()",
        text,
        term,
    )
    assert reason in message


def test_js_and_python_read_the_same_entries_and_variables_from_bundled_jsap_files(call):
    for path in (
        files("triplewire.conf.chat") / "chat.jsap",
        files("triplewire.conf.monitoring") / "monitoring.jsap",
    ):
        text = path.read_text(encoding="utf-8")
        js_profile = call("jsap", "it.parseProfile(arguments[0])", text)
        profile = Profile.load(str(path))
        for kind, entries in (("updates", profile.updates), ("queries", profile.queries)):
            variables = {
                js_entry["name"]: {binding["variable"] for binding in js_entry["forcedBindings"]}
                for js_entry in js_profile[kind]
            }
            assert variables == {name: set(entry.forced_bindings) for name, entry in entries.items()}


def test_removing_a_duplicate_result_row_drops_one_copy_and_removing_an_absent_row_throws(call):
    notification = """(sequence, added, removed) => ({ sequence,
        addedResults: { head: { vars: ["x"] }, results: { bindings: added.map(row) } },
        removedResults: { head: { vars: [] }, results: { bindings: removed.map(row) } } })"""
    outcome = call(
        "row_bag",
        f"""(() => {{
            const row = value => ({{ x: {{ type: "literal", value }} }});
            const notification = {notification};
            const bag = new it.RowBag();
            const sizes = [[0, ["a", "a", "b"], []], [1, ["c"], ["a"]], [2, [], ["a", "b"]]].map(step => {{
                bag.applyNotification(notification(...step), 0);
                return bag.size;
            }});
            bag.expireHighlights(it.HIGHLIGHT_MS);
            let message = "";
            try {{ bag.applyNotification(notification(3, [], ["a"]), 0) }} catch (error) {{ message = error.message }}
            return {{ sizes, remaining: bag.entries.map(entry => entry.row.x.value + entry.state), message }};
        }})()""",
    )
    assert outcome == {
        "sizes": [3, 3, 1],
        "remaining": ["c"],
        "message": "the broker removed a row that is not in the results: subscribe again",
    }


def test_quantiles_are_interpolated_as_in_prometheus(call):
    text = 'h_bucket{le="0.1"} 10\nh_bucket{le="0.2"} 30\nh_bucket{le="+Inf"} 40\nx{a="b,\\"}"} 2e3\n'
    assert call(
        "prometheus", "it.quantile(it.histogramBuckets(it.parseSamples(arguments[0]), 'h'), 0.5)", text
    ) == pytest.approx(0.15)
    assert call(
        "prometheus", "it.quantile(it.histogramBuckets(it.parseSamples(arguments[0]), 'h'), 0.99)", text
    ) == pytest.approx(0.2)
    assert call("prometheus", "it.quantile([], 0.5)") is None
    assert call("prometheus", "it.sumSamples(it.parseSamples(arguments[0]), 'x')", text) == 2000


def test_csv_export_quotes_special_characters(call):
    row = {"a": {"type": "literal", "value": 'x,"y"\n'}, "b": {"type": "bnode", "value": "n"}}
    assert (
        call("download", "it.resultsToCsv(['a', 'b', 'c'], [arguments[0]])", row)
        == 'a,b,c\r\n"x,""y""\n",_:n,\r\n'
    )


def test_time_axis_ticks_are_distinct_and_in_range_for_any_time_span(call):
    failures = call(
        "time_ticks",
        """(() => {
            const failures = [];
            const starts = [0, Date.UTC(2026, 4, 1, 18, 6, 28, 137), -1e12, Date.UTC(2024, 1, 28, 23, 59, 59, 999)];
            for (const start of starts) {
                for (let span = 3; span < 4e12; span = Math.ceil(span * 1.07)) {
                    const ticks = it.timeTicks(start, start + span);
                    const texts = new Set(ticks.map(([, text]) => text));
                    const outside = ticks.some(([time]) => time < start || time > start + span);
                    if (outside || texts.size < ticks.length || ticks.length < 2 || ticks.length > 7) failures.push([start, span, ticks]);
                }
            }
            return failures;
        })()""",
    )
    assert failures == []


@pytest.mark.parametrize(
    ("span", "texts"),
    [
        (0, ["18:06:28"]),
        (300, ["18:06:28.15", "18:06:28.20", "18:06:28.25", "18:06:28.30", "18:06:28.35", "18:06:28.40"]),
        (4_000, ["18:06:29", "18:06:30", "18:06:31", "18:06:32"]),
        (9 * 3_600_000, ["20:00", "22:00", "2026-05-02", "02:00"]),
        (2 * 86_400_000, ["05-02 00:00", "05-02 12:00", "05-03 00:00", "05-03 12:00"]),
        (200 * 86_400_000, ["2026-07", "2026-09", "2026-11"]),
    ],
)
def test_time_axis_labels_are_as_short_as_the_tick_interval_allows(call, span, texts):
    ticks = call(
        "time_ticks", "it.timeTicks(arguments[0], arguments[0] + arguments[1])", 1_777_658_788_137, span
    )
    assert [text for _, text in ticks] == texts


def test_bytes_are_formatted_with_si_prefixes(call):
    texts = call("scale", "[0, 999, 97.5e6, 1.5e9, 3e12].map(it.formatBytes)")
    assert texts == ["0 B", "999 B", "97.5 MB", "1.5 GB", "3 TB"]


def test_number_axis_ticks_are_round_numbers_within_the_range(call):
    assert call("scale", "it.numberTicks(0, 1)") == [0, 0.2, 0.4, 0.6, 0.8, 1]
    assert call("scale", "it.numberTicks(-3, 97)") == [0, 20, 40, 60, 80]
    assert json.dumps(call("scale", "it.numberTicks(5, 5)")) == "[5]"
    assert call("scale", "[[0.3, 4.1], [5, 5], [-7, 93]].map(range => it.roundRange(range))") == [
        [0, 5],
        [4, 6],
        [-20, 100],
    ]


def build_series(call, variables, rows, live=False):
    """Return the name and point count of each series that the rows give, and whether they form a scatter plot."""
    return call(
        "series",
        """(() => {
            const series = new it.SeriesBuilder(arguments[2]);
            series.addRows(arguments[0], arguments[1], 1);
            return [[...series.sortedSeries()].map(([name, points]) => [name, points.length]), series.isScatter];
        })()""",
        variables,
        rows,
        live,
    )


def reading_row(day, sensor, value, **more):
    """Return a result row for one sensor reading."""
    typed = {"t": (f"2026-05-{day:02}T00:00:00", "dateTime"), "v": (str(value), "decimal")}
    row = {
        name: {"type": "literal", "value": text, "datatype": f"http://www.w3.org/2001/XMLSchema#{kind}"}
        for name, (text, kind) in typed.items()
    }
    return row | {name: {"type": "uri", "value": f"urn:{iri}"} for name, iri in {"s": sensor, **more}.items()}


def test_result_rows_are_grouped_into_one_chart_series_per_sensor(call):
    rows = [reading_row(day, f"s{n:02}", n + day, o=f"{n}-{day}") for day in range(1, 25) for n in range(12)]
    expected = [[f"<urn:s{n:02}>", 24] for n in range(12)]
    for variables in (["s", "t", "v"], ["o", "s", "t", "v"], ["t", "v", "o", "s"]):
        assert build_series(call, variables, rows) == [expected, False]
    assert build_series(call, ["s", "t", "v"], rows[::-1]) == [expected, False]
    assert build_series(call, ["o", "t", "v"], rows) == [[["v", 288]], True], "no variable groups the rows"


def test_result_rows_without_a_numeric_column_give_no_chart_series(call):
    rows = [
        {"p": reading_row(1, "a", 1)["s"], "o": reading_row(day, "a", day)["tv"[day % 2]]}
        for day in range(1, 9)
    ]
    assert build_series(call, ["p", "o"], rows) == [[], False]
    assert build_series(call, ["s", "t"], [reading_row(1, "a", 1)]) == [[], False]


def test_time_without_a_zone_is_read_as_utc(call):
    lexical_forms = ["2026-05-01T06:00:00", "2026-05-01T08:00:00+02:00", "2026-05-01", "2026", "-0044-03-15"]
    kinds = ["dateTime", "dateTime", "date", "gYear", "date"]
    terms = [
        {"type": "literal", "value": value, "datatype": f"http://www.w3.org/2001/XMLSchema#{kind}"}
        for value, kind in zip(lexical_forms, kinds, strict=True)
    ]
    timestamps = call(
        "terms", "arguments[0].map(term => new Date(it.termToTimestamp(term)).toISOString())", terms
    )
    assert timestamps == [
        "2026-05-01T06:00:00.000Z",
        "2026-05-01T06:00:00.000Z",
        "2026-05-01T00:00:00.000Z",
        "2026-01-01T00:00:00.000Z",
        "-000044-03-15T00:00:00.000Z",
    ]


def test_chart_downsampling_preserves_a_one_point_spike(call):
    highest = call(
        "chart_svg",
        """(() => {
            const points = Array.from({ length: 100000 }, (_, at) => [at, at === 70001 ? 1000 : Math.sin(at)]);
            const { element } = it.drawChart([["x", points, "s0"]], { label: "", width: 800, height: 260, timeRange: [0, 99999] });
            const path = element.querySelector("path").getAttribute("d");
            return [Math.min(...path.match(/ [0-9.]+/g).map(Number)), path.length];
        })()""",
    )
    assert highest[0] == 12
    assert highest[1] < 60_000
