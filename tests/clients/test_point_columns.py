"""Tests of the conversion of a page of points to columns."""

from triplewire.clients.point_columns import parse_columns


def test_nan_differs_from_a_removed_value():
    time = '"2026-05-04T10:00:00Z"^^<http://www.w3.org/2001/XMLSchema#dateTime>'
    values = ['"NaN"^^<http://www.w3.org/2001/XMLSchema#double>', "", "1.5"]
    page = "?key\t?time\t?value\n" + "".join(f"<urn:a>\t{time}\t{value}\n" for value in values)

    columns = {column.name: column.cells for column in parse_columns(page.encode())}

    assert columns["text"] == ["NaN", None, None]
