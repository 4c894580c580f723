"""CSV results read back as their values."""

import csv
import io

import pytest
from pyoxigraph import QueryResultsFormat, Store

from triplewire.broker.wire.serializers import write_results


@pytest.mark.parametrize("count", [0, 1, 1000])
def test_csv_has_one_cell_for_each_term(count):
    rows = "(<geo:1,2> 'a\\t<b,c>\\n') (UNDEF 1.5) (<urn:a> <urn:b,ü>) " * count
    sink = io.BytesIO()
    write_results(Store().query(f"SELECT ?a ?b {{ VALUES (?a ?b) {{ {rows} }} }}"), sink, QueryResultsFormat.CSV)
    cells = [["geo:1,2", "a\t<b,c>\n"], ["", "1.5"], ["urn:a", "urn:b,ü"]]
    assert list(csv.reader(io.StringIO(sink.getvalue().decode(), newline=""))) == [["a", "b"], *cells * count]


@pytest.mark.parametrize(
    "query", ["ASK {}", "SELECT * {}", "SELECT ?a { VALUES ?a { UNDEF 1e0 'x'@en '\"' <<( <urn:a> <urn:b> 1 )>> } }"]
)
def test_other_results_are_written_as_oxigraph_writes_them(query):
    sink = io.BytesIO()
    write_results(Store().query(query), sink, QueryResultsFormat.CSV)
    assert sink.getvalue() == Store().query(query).serialize(format=QueryResultsFormat.CSV)
