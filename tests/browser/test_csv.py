"""Detection of CSV column roles and formats, and the triples that rows become."""

from __future__ import annotations

import pytest

pytestmark = pytest.mark.slow
MAP_CSV = """(async () => {
    const base = new URL(".", arguments[1]).href;
    const { parseCsv } = await import(base + "csv.js");
    const { createMapping } = await import(base + "csv_mapping.js");
    const table = it.mergeDateAndTime(parseCsv(arguments[0]));
    const roles = it.guessRoles(table);
    const { toTriples, findProblems } = createMapping(table, roles, "file");
    return [roles, table.rows.map((row, at) => findProblems(row)[0] ?? toTriples(row, at).at(-1))];
})()"""


@pytest.fixture
def map_csv(call):
    """Return a function that gives a CSV text's column roles, and each row's last triple or first problem."""
    base = call(
        "rdf/prefixes",
        "performance.getEntriesByType('resource').find(entry => entry.name.endsWith('csv.js')).name",
    )
    return lambda text: call("data/csv_columns", MAP_CSV, text, base)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("2026-05-01 06:00", ["2026-05-01T06:00:00Z"] * 2),
        ("2026-05-01T06:00:00.5+0200", ["2026-05-01T06:00:00.5+02:00"] * 2),
        ("1.5.2026 6:00", ["2026-05-01T06:00:00Z"] * 2),
        ("01/05/26", ["2026-05-01T00:00:00Z", "2026-01-05T00:00:00Z"]),
        ("5/13/2026 1:05 PM", [None, "2026-05-13T13:05:00Z"]),
        ("1767225600", ["2026-01-01T00:00:00Z"] * 2),
        ("2026-02-30", [None, None]),
        ("soon", [None, None]),
        ("21.5", [None, None]),
    ],
)
def test_date_text_is_parsed_to_iso_8601_in_the_chosen_day_or_month_first_order(call, text, expected):
    assert (
        call(
            "data/csv_columns",
            "[false, true].map(isMonthFirst => it.parseDateTime(arguments[0], isMonthFirst))",
            text,
        )
        == expected
    )


def test_sensor_id_column_names_the_observations_and_missing_values_are_skipped(map_csv):
    roles, rows = map_csv(
        "time,sensor_id,temp,hum\n2026-05-01,1,21,40\n2026-05-01,2,n/a,41\n2026-05-02,1,22,\n2026-05-02,2,oops,43\n"
        "2026-05-03,1,23,41\n2026-05-03,2,24,42\n2026-05-04,1,20,40"
    )
    assert roles == ["time", "name", "number", "number"]
    assert [row.partition(" ")[0] for row in rows[:3]] == [
        "ex:1--hum--2026-05-01T000000Z",
        "ex:2--hum--2026-05-01T000000Z",
        "ex:1--temp--2026-05-02T000000Z",
    ]
    assert rows[3] == "temp: oops is not a number"


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ('time,load\n2026-05-01,"1,234"\n2026-05-02,987', "1234"),
        ('time,load\n2026-05-01,"1,5"\n2026-05-02,"2,25"', "1.5"),
        ("time;load\n2026-05-01;1,234\n2026-05-02;987", "1.234"),
        ("time;load\n2026-05-01;1.234,5\n2026-05-02;987", "1234.5"),
    ],
)
def test_comma_is_a_thousands_or_decimal_separator_depending_on_the_column(map_csv, text, value):
    assert map_csv(text)[1][0].endswith(f"sosa:hasSimpleResult {value} .")


def test_date_and_time_columns_are_merged(map_csv):
    """The dates are consecutive days only if the month comes first."""
    roles, rows = map_csv("date,time,v\n5/1/2026,10:00,1\n5/2/2026,11:30,2")
    assert roles == ["time, month first", "number"]
    assert "2026-05-02T11:30:00Z" in rows[1]


def test_parameter_column_becomes_the_sosa_observed_property(map_csv):
    roles, rows = map_csv("time,sensor,parameter,value\n2026-05-01,a,temp,21\n2026-05-01,a,hum,40")
    assert roles == ["time", "name", "property", "number"]
    assert [row.split("sosa:observedProperty ")[1].split()[0] for row in rows] == ["ex:temp", "ex:hum"]
