"""An import notes that its JSON files lack the last page of a list."""

from __future__ import annotations

import json

import pytest

from triplewire.clients.historic.plain.rows import SourceReader
from triplewire.clients.historic.plan import MappingSource
from triplewire.clients.historic.sources.csv_layout import ExpectedColumns
from triplewire.clients.historic.sources.json_files import read_json_table

pytestmark = pytest.mark.parametrize(
    ("pages", "note_count"),
    [
        ([{"links": [{"rel": "next", "href": "?offset=1"}]}], 1),
        ([{"@iot.nextLink": "?$skip=1"}, {"@iot.nextLink": "?$skip=2"}], 1),
        ([{"@iot.nextLink": "?$skip=1"}, {"name": "next"}], 0),
    ],
)


@pytest.fixture
def source(tmp_path, pages):
    for number, page in enumerate(pages):
        (tmp_path / f"{number}.json").write_text(json.dumps({"rows": [{"id": number}], **page}))
    return MappingSource(name="pages", path=str(tmp_path), format="json", iterator="$.rows[*]")


def test_missing_pages_are_noted_without_spark(source, note_count):
    reader = SourceReader(source, ExpectedColumns(frozenset()))
    assert list(reader.read_rows())
    assert len(reader.check_columns()) == note_count


@pytest.mark.slow
def test_missing_pages_are_noted_with_spark(spark, source, note_count):
    assert len(read_json_table(spark, source).report_notes) == note_count
