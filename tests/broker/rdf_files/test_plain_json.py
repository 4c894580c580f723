"""Tests of the refusal of JSON that has no RDF."""

from __future__ import annotations

import pytest
from pyoxigraph import RdfFormat

from triplewire.broker.errors import InvalidSetting, RequestError
from triplewire.broker.rdf_files.documents import RdfDocument, to_nquads, to_ntriples
from triplewire.broker.validation.shapes_graph import ShapesGraph


@pytest.mark.parametrize("convert", [to_ntriples, to_nquads])
@pytest.mark.parametrize("data", [b'{"data": {"stations": [{"bikes": 0}]}}', b"[1]", b'{"@id": "a:s", "name": "x"}'])
def test_uploaded_json_without_rdf_is_refused(convert, data):
    with pytest.raises(RequestError) as raised:
        convert([RdfDocument(data=data, format=RdfFormat.JSON_LD)], "http://e/", 10)
    assert raised.value.code == "parsing failed"


@pytest.mark.parametrize("data", [b"{}", b"[]", b'{"@context": {"a": "urn:a:"}, "@graph": []}', b'[{"@id": "a:s"}]'])
def test_uploaded_empty_graph_is_accepted(data):
    assert to_ntriples([RdfDocument(data=data, format=RdfFormat.JSON_LD)], "http://e/", 10) == ""


def test_file_of_shapes_without_rdf_is_refused(tmp_path):
    (tmp_path / "shapes.jsonld").write_text('{"targetClass": "Room"}')
    with pytest.raises(InvalidSetting):
        ShapesGraph([str(tmp_path / "shapes.jsonld")], 10)
