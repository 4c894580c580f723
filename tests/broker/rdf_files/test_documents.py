"""Tests for parsing the RDF documents of a request body, alone or in a multipart form."""

from __future__ import annotations

from contextlib import suppress

import pyoxigraph
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from pyoxigraph import BlankNode, Literal, NamedNode, RdfFormat
from support.examples import examples

from triplewire.broker.config import LimitsConfig
from triplewire.broker.errors import MalformedRequest, RequestError, UnsupportedMediaType
from triplewire.broker.rdf_files.documents import RdfDocument, extract_rdf_documents, to_ntriples
from triplewire.broker.rdf_files.event_quads import parse_body_quads
from triplewire.broker.update.loading import load_document
from triplewire.broker.wire.media import GRAPH_FORMATS

BASE = "http://base/"
NESTING = 100
MAX_BYTES = 1 << 20
TRIPLE = '<http://base/a> <http://x/p> "é\\n"@de .\n'
RDF_XML = (
    '<?xml version="1.0"?><rdf:RDF xmlns:rdf="http://www.w3.org/1999/02/22-rdf-syntax-ns#" xmlns:x="http://x/">'
    '<rdf:Description rdf:about="a"><x:p xml:lang="de">é\n</x:p></rdf:Description></rdf:RDF>'
)
DOCUMENT_BY_MEDIA_TYPE = {
    "text/turtle": '@prefix x: <http://x/> . <a> x:p """é\n"""@de .',
    "application/n-triples": TRIPLE,
    "application/rdf+xml": RDF_XML,
    "application/ld+json": '{"@id":"a","http://x/p":{"@value":"é\\n","@language":"de"}}',
    "text/n3": '<a> <http://x/p> "é\\n"@de .',
    "application/trig": '{ <a> <http://x/p> "é\\n"@de }',
    "application/n-quads": TRIPLE,
}
NAMED_GRAPH_DOCUMENTS = {
    "application/trig": "<http://x/g> { <a> <b> 1 }",
    "application/n-quads": "<http://x/a> <http://x/b> <http://x/c> <http://x/g> .",
    "application/ld+json": '{"@id":"http://x/g","@graph":[{"@id":"a","http://x/p":1}]}',
}


def ntriples(body, content_type):
    """Convert a request body to N-Triples."""
    return to_ntriples(extract_rdf_documents(body, content_type, MAX_BYTES), BASE, NESTING)


def multipart(*parts, boundary="cut", file_name="f"):
    """Return the body and the Content-Type of a form with the given `(content type, data)` parts."""
    body = b"".join(
        f'--{boundary}\r\nContent-Disposition: form-data; name="g"; filename="{file_name}"\r\n{kind}\r\n'.encode()
        + data
        + b"\r\n"
        for kind, data in ((f"Content-Type: {kind}\r\n" if kind else "", data) for kind, data in parts)
    )
    return body + f"--{boundary}--\r\n".encode(), f'multipart/form-data; boundary="{boundary}"'


def test_sample_documents_of_these_tests_cover_every_supported_rdf_format():
    assert set(DOCUMENT_BY_MEDIA_TYPE) == {format_.media_type for format_ in GRAPH_FORMATS}


@pytest.mark.parametrize("media_type", DOCUMENT_BY_MEDIA_TYPE)
def test_each_format_is_converted_to_ntriples(media_type):
    assert ntriples(DOCUMENT_BY_MEDIA_TYPE[media_type].encode(), media_type) == TRIPLE
    assert ntriples(DOCUMENT_BY_MEDIA_TYPE[media_type].encode(), f"{media_type.upper()}; charset=utf-8") == TRIPLE


@pytest.mark.parametrize("media_type", DOCUMENT_BY_MEDIA_TYPE)
def test_empty_rdf_document_never_yields_triples(media_type):
    with suppress(RequestError):
        assert ntriples(b"", media_type) == ""


def test_multipart_form_with_parts_in_different_rdf_formats_is_parsed():
    body, kind = multipart(*((media_type, text.encode()) for media_type, text in DOCUMENT_BY_MEDIA_TYPE.items()))
    assert [document.data.decode() for document in extract_rdf_documents(body, kind, MAX_BYTES)] == list(
        DOCUMENT_BY_MEDIA_TYPE.values()
    )
    assert set(ntriples(body, kind).splitlines(keepends=True)) == {TRIPLE}


@pytest.mark.parametrize(
    ("content_type", "file_name"),
    [("application/octet-stream", "a;b.TTL"), ("text/plain", "a.nt.ttl"), (None, "a.ttl"), ("text/turtle", "a.rdf")],
)
def test_multipart_part_has_the_format_of_its_type_or_else_of_its_file_name(content_type, file_name):
    turtle = DOCUMENT_BY_MEDIA_TYPE["text/turtle"].encode()
    assert ntriples(*multipart((content_type, turtle), file_name=file_name)) == TRIPLE


def encode_rdf_xml(encoding):
    return RDF_XML.replace("?>", f' encoding="{encoding}"?>').encode(encoding)


@pytest.mark.parametrize("encoding", ["ISO-8859-1", "windows-1252", "UTF-16", "UTF-8"])
def test_rdf_xml_is_read_in_its_declared_encoding_in_uploads_events_and_load(encoding, stub):
    data = encode_rdf_xml(encoding)
    assert ntriples(data, "application/rdf+xml") == TRIPLE
    stub.answer = (200, "application/rdf+xml", data)
    for quads in (parse_body_quads(data, RdfFormat.RDF_XML), load_document(stub.url, LimitsConfig())):
        assert [quad.object for quad in quads] == [Literal("é\n", language="de")]


@pytest.mark.parametrize("encoding", [b"Shift_JIS", b"unknown", b"zlib", b"punycode"])
def test_rdf_xml_that_is_not_in_its_declared_encoding_is_rejected(encoding):
    with pytest.raises(RequestError):
        ntriples(encode_rdf_xml("latin1").replace(b"latin1", encoding), "application/rdf+xml")


@given(st.binary())
def test_multipart_part_preserves_arbitrary_bytes(data):
    body, kind = multipart(("text/turtle", data), boundary="3f1c9a77")
    assert extract_rdf_documents(body, kind, MAX_BYTES) == [RdfDocument(data, RdfFormat.TURTLE)]


def test_blank_nodes_of_two_documents_stay_different():
    one = b"_:x <http://x/p> 1 . _:x <http://x/q> 2 ."
    body, kind = multipart(("text/turtle", one), ("text/turtle", one))
    results = list(pyoxigraph.parse(ntriples(body, kind), format=RdfFormat.N_TRIPLES))
    assert len(results) == 4
    assert len({triple.subject for triple in results}) == 2
    again = list(pyoxigraph.parse(ntriples(one, "text/turtle"), format=RdfFormat.N_TRIPLES))
    assert not {triple.subject for triple in again} & {triple.subject for triple in results}


@pytest.mark.parametrize("media_type", NAMED_GRAPH_DOCUMENTS)
def test_single_graph_upload_that_contains_named_graphs_is_rejected(media_type):
    """A request writes the one graph that its URL names."""
    with pytest.raises(MalformedRequest, match="named graphs"):
        ntriples(NAMED_GRAPH_DOCUMENTS[media_type].encode(), media_type)


@pytest.mark.parametrize(
    ("media_type", "text", "place"),
    [
        ("text/turtle", "<a> <b> 1 .\n<a> <b> § .", "line 2, column 9"),
        ("application/n-triples", TRIPLE + "<a>", "line 2"),
        ("application/n-quads", "x", "line 1, column 1"),
        ("application/trig", "{ <a> <b> 1 ", "line 1"),
        ("text/n3", "{ <a>", "line 1"),
        ("application/ld+json", '{\n"@id": 1}', "is not JSON-LD"),
        ("application/ld+json", '{"@id": "a",\n}', "line 2"),
        ("application/rdf+xml", '<a xmlns="x:">\n<b></a>', "line 2, column 6"),
        ("application/rdf+xml", "<a/>", "is not RDF/XML"),
        ("text/turtle", "<a> <b> ex:c .", "line 1, column 9"),
    ],
)
def test_syntax_error_reports_line_and_column(media_type, text, place):
    with pytest.raises(RequestError, match="the body is not") as caught:
        ntriples(text.encode(), media_type)
    assert place in caught.value.description
    assert caught.value.status == 400


@pytest.mark.parametrize("media_type", DOCUMENT_BY_MEDIA_TYPE)
def test_invalid_utf8_is_rejected(media_type):
    with pytest.raises(RequestError):
        ntriples(DOCUMENT_BY_MEDIA_TYPE[media_type].encode("latin-1"), media_type)


def test_remote_json_ld_context_is_not_fetched():
    with pytest.raises(RequestError, match="context"):
        ntriples(b'{"@context":"http://127.0.0.1:9/c","name":"x"}', "application/ld+json")


@settings(max_examples=examples(200))
@given(
    st.sampled_from(list(DOCUMENT_BY_MEDIA_TYPE)),
    st.binary() | st.text('<>:"{}[]()@_.\\ab1 \n^&;').map(str.encode),
)
def test_arbitrary_bytes_give_triples_or_request_error(media_type, data):
    with suppress(RequestError):
        text = ntriples(data, media_type)
        list(pyoxigraph.parse(text, format=RdfFormat.N_TRIPLES))


# Invalid forms


@pytest.mark.parametrize(
    ("content_type", "body", "error"),
    [
        ("multipart/form-data", b"--cut\r\n\r\n\r\n--cut--", MalformedRequest),
        ("multipart/form-data; boundary=", b"", MalformedRequest),
        ("multipart/form-data; boundary=other", b"--cut\r\n\r\n\r\n--cut--", MalformedRequest),
        ("multipart/form-data; boundary=cut", b"--cut\r\n\r\n<a> <b> 1 .\r\n--cut--", UnsupportedMediaType),
        (
            "multipart/form-data; boundary=cut",
            b"--cut\r\nContent-Type: text/csv\r\n\r\n\r\n--cut--",
            UnsupportedMediaType,
        ),
        (
            "multipart/form-data; boundary=cut",
            b"--cut\r\nContent-Type: multipart/mixed; boundary=in\r\n\r\n--in\r\n\r\nx\r\n--in--\r\n--cut--",
            UnsupportedMediaType,
        ),
        ("multipart/mixed; boundary=cut", b"", UnsupportedMediaType),
    ],
)
def test_malformed_multipart_form_is_rejected(content_type, body, error):
    with pytest.raises(error):
        extract_rdf_documents(body, content_type, MAX_BYTES)


def test_multipart_form_that_is_truncated_anywhere_is_rejected():
    body, kind = multipart(("text/turtle", b"<a> <b> 1 ."), ("text/turtle", b"<a> <b> 2 ."))
    body = body.removesuffix(b"\r\n")
    assert len(extract_rdf_documents(body, kind, MAX_BYTES)) == 2
    for size in range(len(body)):
        with pytest.raises(MalformedRequest):
            extract_rdf_documents(body[:size], kind, MAX_BYTES)


@settings(max_examples=examples(200))
@given(
    st.binary(),
    st.text(st.characters(exclude_categories=["Cs"], max_codepoint=255), max_size=20),
    st.text(st.characters(exclude_categories=["Cs"], max_codepoint=255), max_size=20),
)
def test_arbitrary_form_gives_documents_or_request_error(data, boundary, kind):
    with suppress(RequestError):
        extract_rdf_documents(data, f"multipart/form-data; boundary={boundary}", MAX_BYTES)
    body, content_type = multipart((kind, data))
    with suppress(RequestError):
        extract_rdf_documents(body, content_type, MAX_BYTES)


def test_conversion_to_ntriples_preserves_blank_nodes_datatypes_and_triple_terms():
    text = ntriples(b"_:b <http://x/p> <<( <http://x/s> <http://x/p> 1 )>> .", "text/turtle")
    (triple,) = pyoxigraph.parse(text, format=RdfFormat.N_TRIPLES)
    assert isinstance(triple.subject, BlankNode)
    assert triple.object.subject == NamedNode("http://x/s")
    assert triple.object.object == Literal(1)


@pytest.mark.parametrize(
    ("parameter", "encoding"),
    [
        ("", "latin-1"),
        ("; charset=UTF-8", "utf-8"),
        ("; charset=utf8", "utf-8"),
        ("; charset=macintosh", "mac-roman"),
        ("; charset=IBM037", "cp037"),
        ("; charset=UTF-16", "utf-16-be"),
        ("; charset=macintosh", "utf-8-sig"),
        *((f"; charset={impossible}", "latin-1") for impossible in ("binary", "us-ascii", "utf-16", "zlib", "idna")),
    ],
)
def test_possible_charset_overrides_the_declaration_of_xml_but_not_a_byte_order_mark(parameter, encoding):
    text = (
        '<?xml version="1.0" encoding="ISO-8859-1"?><rdf:RDF xmlns:rdf="http://www.w3.org/1999/02/22-rdf-syntax-ns#">'
        '<rdf:Description rdf:about="urn:a" rdf:value="Küche"/></rdf:RDF>'
    )
    documents = extract_rdf_documents(text.encode(encoding), f"application/rdf+xml{parameter}", MAX_BYTES)
    assert "Küche" in to_ntriples(documents, BASE, NESTING)
