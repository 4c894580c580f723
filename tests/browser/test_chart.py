"""The chart and number views of query results."""

from __future__ import annotations

import random
import re
from datetime import UTC, datetime

import pytest
from browser.actions import PANEL, click_button, post_update, run_query, select_view, subscribe
from browser.building import ALL_PREFIXES, CO2_QUERY, ROOMS, set_reading, simulate_reading
from playwright.sync_api import expect

pytestmark = pytest.mark.slow

XSD = "http://www.w3.org/2001/XMLSchema#"
START = 1_777_593_600  # 2026-05-01T00:00:00Z
HISTORY_QUERY = f"""{ALL_PREFIXES}SELECT * {{
  ?observation sosa:madeBySensor ?sensor ; sosa:hasSimpleResult ?value ; sosa:resultTime ?time .
  ?sensor a brick:CO2_Sensor ; brick:hasUnit ?unit }}"""


def literal(value, datatype):
    return {"type": "literal", "value": str(value), "datatype": XSD + datatype}


def reading(second, value, **resources):
    """Return a result row with a time, a value and some IRIs."""
    time = datetime.fromtimestamp(START + second, UTC).isoformat()
    iris = {name: {"type": "uri", "value": f"urn:{iri}"} for name, iri in resources.items()}
    return iris | {"time": literal(time, "dateTime"), "value": literal(value, "decimal")}


def plan_chart(call, rows, variables=None, **options):
    return call("charts/chart_model", "it.planChart(...arguments)", variables or list(rows[0]), rows, options)


def expect_description(page, pattern):
    expect(page.locator(f"{PANEL} .chart-plot")).to_have_attribute("aria-label", re.compile(pattern))


@pytest.mark.parametrize("seed", range(20))
def test_plotted_data_equal_the_rows(call, seed):
    rng = random.Random(seed)
    is_history = seed % 2
    rows, expected = [], {}
    for sensor in range(rng.randint(2, 8)):
        columns = {"sensor": sensor, "unit": rng.choice("ab"), "floor": sensor // 3, "label": "same"}
        for second in rng.sample(range(12), rng.randint(2, 5) if is_history else 1):
            value = rng.randint(-50, 50)
            rows.append(reading(second, value, observation=len(rows), **columns))
            key = (f"urn:{columns['unit']}", f"urn:{sensor}")
            expected.setdefault(key, []).append([(START + second) * 1000, value] if is_history else value)
    variables = ["sensor", "unit", "time", "value"]
    variables += rng.sample(["observation", "floor", "label"], rng.randint(0, 3))
    rng.shuffle(variables)
    rng.shuffle(rows)

    plan = plan_chart(call, rows, variables)

    assert plan["type"] == ("line" if is_history else "bar")
    plotted = [
        (
            (f"urn:{panel['scale']}", item["row"]["sensor"]["value"]),
            sorted(item.get("points") or [item["value"]]),
        )
        for panel in plan["panels"]
        for item in panel["items"]
    ]
    assert sorted(plotted) == sorted((key, sorted(data)) for key, data in expected.items())


def test_aligned_series_keep_every_point_even_at_equal_times(call):
    rng = random.Random(1)
    series = [sorted([rng.randrange(20), rng.randrange(9)] for _ in range(count)) for count in (0, 1, 9, 40)]
    times, *columns = call("charts/values", "it.alignSeries(arguments.map(points => ({ points })))", *series)
    assert times == sorted(times)
    for points, column in zip(series, columns, strict=True):
        assert [[x, y] for x, y in zip(times, column, strict=True) if y is not None] == points


@pytest.mark.parametrize(
    ("build_row", "options", "chart_type", "item_count"),
    [
        (lambda n: reading(n, n, s=n, floor=n % 3, unit="ppm"), {}, "bar", 12),
        (lambda n: reading(n * 900, n, room=n, floor=n % 3), {}, "bar", 12),
        (lambda n: reading(n, n, o=n, s=n % 3), {}, "line", 3),
        (lambda n: reading(n, n, x=n, madeBySensor=n % 3), {}, "line", 3),
        (lambda n: reading(n, n) | {"sensorId": literal(n % 3, "integer")}, {}, "line", 3),
        (lambda n: reading(n, n), {}, "line", 1),
        (lambda n: reading(n // 3, n), {}, "point", 1),
        (lambda n: reading(n, n, observation=n), {}, "point", 1),
        (lambda n: reading(n * 900, n, x=n, y=n % 3), {}, "point", 3),
        (lambda n: reading(n, n, x=n, y=n % 3), {"series": "y"}, "line", 3),
        (lambda n: reading(n, n, s=n % 3), {"type": "bar"}, "bar", 12),
        (lambda n: reading(n, n, s=n % 3), {"type": "pie", "value": "s", "series": "gone"}, "line", 3),
    ],
)
def test_lines_join_only_rows_of_the_same_thing(call, build_row, options, chart_type, item_count):
    plan = plan_chart(call, [build_row(n) for n in range(12)], **options)
    assert (plan["type"], plan["itemCount"]) == (chart_type, item_count)


def test_present_values_are_labeled_bars_that_follow_updates(page, building):
    subscribe(page, CO2_QUERY)
    select_view(page, "Chart")
    bars = page.locator(f"{PANEL} .bar-chart")
    expect(bars.locator(".name")).to_have_text([f"Room {room}" for room in ROOMS])
    expect(bars.locator(".amount")).to_have_text([f"{simulate_reading('co2', room)} ppm" for room in ROOMS])
    bars.get_by_role("link").first.focus()
    set_reading(building, "co2-102", 1860)
    expect(bars.locator(".amount").nth(1)).to_have_text("1,860 ppm")
    expect(bars.get_by_role("link").first).to_be_focused()
    widths = bars.locator(".bar").evaluate_all("bars => bars.map(bar => bar.offsetWidth)")
    assert widths[0] / widths[1] == pytest.approx(int(simulate_reading("co2", 101)) / 1860, abs=0.01)
    page.get_by_role("combobox", name="Type").select_option("Points")
    expect_description(page, "24 series, 24 points")
    expect(page).to_have_url(re.compile(r"view\.type=point"))


def test_history_has_a_line_per_sensor_and_forgets_deleted_rows(page, building):
    subscribe(page, HISTORY_QUERY)
    select_view(page, "Chart")
    expect_description(page, "24 series, 288 points")
    click_button(page, "CO2 102")
    post_update(building, f"{ALL_PREFIXES} DELETE WHERE {{ hq:co2-101-3 ?p ?o }}")
    expect_description(page, "23 series, 275 points")
    page.get_by_role("button", name="CO2 101").click(modifiers=["Shift"])
    expect_description(page, " 1 series, 11 points")
    post_update(building, "CLEAR ALL")
    expect(page.locator(f"{PANEL} .chart-plot")).to_have_count(0)


def test_time_chart_has_local_times_a_readout_zoom_and_export(page):
    times = ["2026-05-01T00:00:00Z", "2026-05-03T00:00:00Z", "2026-05-05T12:00:00"]
    rows = " ".join(f"('{time}'^^xsd:dateTime {n} unit:DEG_C)" for n, time in enumerate(times))
    run_query(page, f"{ALL_PREFIXES} SELECT * {{ VALUES (?time ?value ?unit) {{ {rows} }} }}")
    select_view(page, "Chart")
    whole_range = "0 to 2 °C, from 2026-05-01 12:00:00 to 2026-05-05 12:00:00$"
    expect_description(page, whole_range)
    plot = page.locator(f"{PANEL} .u-over")
    plot.hover()
    expect(page.locator(f"{PANEL} .chart-readout")).to_have_text(re.compile(r"05-03 12:00:00.*1 °C"))
    page.mouse.down()
    plot.hover(position={"x": 20, "y": 20})
    page.mouse.up()
    expect_description(page, "zoomed to 2026-05-01 .* to 2026-05-03")
    click_button(page, "Reset zoom")
    expect_description(page, whole_range)
    click_button(page, "Zoom in")
    page.locator(f"{PANEL} .chart-plot").press("ArrowRight")
    expect_description(page, "zoomed to 2026-05-03 00:00:00 to 2026-05-05 00:00:00")
    plot.hover(position={"x": 2, "y": 20})
    expect(page.locator(f"{PANEL} .chart-readout")).to_contain_text("1 °C")
    with page.expect_download() as saved:
        click_button(page, "Download PNG")
    assert saved.value.path().read_bytes().startswith(b"\x89PNG")


def test_equal_labels_stay_apart_and_omitted_rows_are_reported(page, empty_broker):
    label = "<b>Hall</b>"
    triples = " ".join(f"hq:s{n} rdfs:label '{label}' ." for n in (0, 1))
    post_update(empty_broker, f"{ALL_PREFIXES} INSERT DATA {{ {triples} }}")
    rows = " ".join(f"(hq:s{n} {n})" for n in range(310))
    run_query(page, f"{ALL_PREFIXES} SELECT * {{ VALUES (?s ?v) {{ {rows} (hq:x 'off') }} }} ORDER BY ?v")
    select_view(page, "Chart")
    links = page.locator(f"{PANEL} .bar-chart a", has_text="Hall")
    expect(links).to_have_text([f"{label} (s0)", f"{label} (s1)"])
    expect(page.locator(f"{PANEL} .drawing-note")).to_have_text(re.compile(r"300 of 310 .* 1 row"))


def test_number_view_shows_values_answers_and_counts(page):
    quantities = page.locator(f"{PANEL} .quantity")
    for query, texts in [
        ("SELECT (1234.567 AS ?mean) ('W' AS ?unit) {}", ["1,234.57 W"]),
        ("SELECT (9007199254740993 AS ?n) {}", ["9,007,199,254,740,993"]),
        ("ASK {}", ["true"]),
        ("SELECT * { VALUES ?name { 'a' 'b' 'c' } }", ["3 rows"]),
        ("SELECT * { ?s <urn:absent> ?o }", ["\u2013"]),
        ("SELECT * { VALUES (?name ?v ?unit) { ('a' 1 'W') ('b' 2 'V') } }", ["1 W", "2 V"]),
    ]:
        run_query(page, query)
        select_view(page, "Number")
        expect(quantities).to_have_text(texts)
    page.get_by_role("combobox", name="Value").select_option("Number of rows")
    expect(quantities).to_have_text(["2 rows"])


def test_number_view_summarizes_each_unit_separately(page):
    run_query(page, "SELECT ?value ?unit { VALUES (?value ?unit) { (1 'W') (4 'W') (UNDEF 'W') (7 'V') } }")
    select_view(page, "Number")
    for summary, watts in {"Average": 2.5, "Minimum": 1, "Maximum": 4, "Sum": 5}.items():
        page.get_by_role("combobox", name="Summary").select_option(summary)
        expect(page.locator(f"{PANEL} .quantity")).to_have_text([f"{watts} W", "7 V"])
