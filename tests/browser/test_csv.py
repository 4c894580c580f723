"""Tables as people save them: what their columns are, and what a row becomes."""

from __future__ import annotations

import pytest

pytestmark = pytest.mark.slow
READ = """(async () => {
    const base = new URL(".", arguments[1]).href;
    const { tableOf } = await import(base + "csv.js");
    const { mapped } = await import(base + "csv_mapping.js");
    const table = it.joined(tableOf(arguments[0]));
    const roles = it.rolesOf(table);
    const { triples, problems } = mapped(table, roles, "file");
    return [roles, table.rows.map((row, at) => problems(row)[0] ?? triples(row, at).at(-1))];
})()"""


@pytest.fixture
def read(call):
    """The roles of the columns, and the last triple of each row or what is wrong with it."""
    base = call(
        "names", "performance.getEntriesByType('resource').find(one => one.name.endsWith('csv.js')).name"
    )
    return lambda text: call("csv_columns", READ, text, base)


@pytest.mark.parametrize(
    ("text", "moments"),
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
def test_a_moment_is_read_as_it_is_written(call, text, moments):
    """With the day first, and with the month."""
    assert (
        call("csv_columns", "[false, true].map(first => it.momentOf(arguments[0], first))", text) == moments
    )


def test_the_number_of_a_sensor_is_its_name(read):
    """What was not measured is left out, and the rest of its row is not."""
    roles, rows = read(
        "time,sensor_id,temp,hum\n2026-05-01,1,21,40\n2026-05-01,2,n/a,41\n2026-05-02,1,22,\n2026-05-02,2,oops,43\n"
        "2026-05-03,1,23,41\n2026-05-03,2,24,42\n2026-05-04,1,20,40"
    )
    assert roles == ["time", "name", "number", "number"]
    assert [row.partition(" ")[0] for row in rows[:3]] == [
        "ex:1--hum--2026-05-01T000000Z",
        "ex:2--hum--2026-05-01T000000Z",
        "ex:1--temp--2026-05-02T000000Z",
    ]
    assert rows[3] == "temp: oops is no number"


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ('time,load\n2026-05-01,"1,234"\n2026-05-02,987', "1234"),
        ('time,load\n2026-05-01,"1,5"\n2026-05-02,"2,25"', "1.5"),
        ("time;load\n2026-05-01;1,234\n2026-05-02;987", "1.234"),
        ("time;load\n2026-05-01;1.234,5\n2026-05-02;987", "1234.5"),
    ],
)
def test_a_comma_is_what_its_column_makes_of_it(read, text, value):
    """Between thousands, or before decimals."""
    assert read(text)[1][0].endswith(f"sosa:hasSimpleResult {value} .")


def test_day_and_time_in_two_columns_are_one_moment(read):
    """Days go on one by one, which tells them from months."""
    roles, rows = read("date,time,v\n5/1/2026,10:00,1\n5/2/2026,11:30,2")
    assert roles == ["time, month first", "number"]
    assert "2026-05-02T11:30:00Z" in rows[1]


def test_what_was_measured_can_be_a_column(read):
    """One row for each value."""
    roles, rows = read("time,sensor,parameter,value\n2026-05-01,a,temp,21\n2026-05-01,a,hum,40")
    assert roles == ["time", "name", "property", "number"]
    assert [row.split("sosa:observedProperty ")[1].split()[0] for row in rows] == ["ex:temp", "ex:hum"]
