"""Tests of the columns that nested records get."""

from __future__ import annotations

import json

import pytest

from triplewire.clients.historic.plain.record_fields import format_column_name
from triplewire.clients.historic.references import parse_json_path
from triplewire.clients.historic.short_mapping.record_sample import open_record_sample


@pytest.mark.parametrize("name", ["a", "0", "a.b", " a ", "it's", 'a "b"', "a\\", "$a", "*", "", "K\u00fcche"])
def test_column_name_is_parsed_back_to_its_path(name):
    for path in ((name,), (name, name), (0, name)):
        assert parse_json_path(format_column_name(path, "json")) == path


def test_feature_has_its_properties_and_its_geometry_as_columns(tmp_path):
    geometry = {"type": "Point", "coordinates": [10.7, 59.9]}
    feature = {"type": "Feature", "geometry": geometry, "properties": {"name": "Pier", "owner": {"id": 7}, "tags": []}}
    (tmp_path / "a.geojson").write_text(json.dumps({"type": "FeatureCollection", "features": [feature]}))
    with open_record_sample(tmp_path / "a.geojson", "json") as sheet:
        assert sheet.source.iterator == "$.features[*]"
        assert sheet.column_names == ("geometry", "properties.name", "properties.owner.id")
        assert sheet.labels == ("geometry", "name", "owner_id")
        assert sheet.all_rows == ((json.dumps(geometry), "Pier", "7"),)
        assert sheet.list_fields == ("properties.tags",)
