"""The descriptions of errors in RDF documents."""

import pytest
from pyoxigraph import RdfFormat, parse

from triplewire.broker.rdf_files.parse_errors import describe_parse_error


@pytest.mark.parametrize("format_", [RdfFormat.N_TRIPLES, RdfFormat.N_QUADS], ids=str)
@pytest.mark.parametrize(("line", "has_stray_quote"), [('<urn:a> <urn:b> "x"y" .', True), ('"a" <urn:b> "x" .', False)])
def test_stray_quote_is_told_apart_from_an_invalid_subject(line, has_stray_quote, format_):
    with pytest.raises(SyntaxError) as caught:
        list(parse(line, format_))
    assert ("quote" in describe_parse_error(caught.value)) == has_stray_quote
