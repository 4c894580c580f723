"""Reading RDF/XML: its terms, its errors and its limits, on each way into the broker."""

from __future__ import annotations

import io
from dataclasses import replace

import pytest
from pyoxigraph import Literal, NamedNode, RdfFormat, Store, parse

from triplewire.broker.config import LimitsConfig
from triplewire.broker.errors import QueryTooComplex
from triplewire.broker.model import Query
from triplewire.broker.rdf_files import RdfFile
from triplewire.broker.rdf_files.event_quads import parse_body_quads
from triplewire.broker.rdf_files.parse_errors import describe_parse_error
from triplewire.broker.rdf_files.parsing import open_parser
from triplewire.broker.rdf_files.rdf_xml import RdfXmlReader
from triplewire.broker.update.loading import load_document
from triplewire.broker.validation.shapes_graph import ShapesGraph

XML = RdfFormat.RDF_XML
RDF = "http://www.w3.org/1999/02/22-rdf-syntax-ns#"
OWL = "http://www.w3.org/2002/07/owl#"
SYLLABLES = "".join(map(chr, range(0x1200, 0x1220)))
PADDING = "<!-- -->\n" * 20_000  # several chunks


def write_document(properties, prolog=""):
    """Return a document whose properties start on the third line after the prolog."""
    node = f'<rdf:Description rdf:about="e:s">\n{properties}\n</rdf:Description>'
    return f'{prolog}<rdf:RDF\nxmlns:rdf="{RDF}" xmlns:e="e:">{node}</rdf:RDF>'


def read(text):
    with open_parser(text.encode(), XML, "http://base/a/", 200) as parser:
        return list(parser)


@pytest.mark.parametrize(
    ("content", "canonical"),
    [
        ("", ""),
        ('"a" &#13;<![CDATA[<>]]><!--c--><?p  d?>', '"a" &#xD;&lt;&gt;<!--c--><?p d?>'),
        ("<b z='\"&#10;' e:a='' a='1'/>", '<b xmlns:e="e:" a="1" z="&quot;&#xA;" e:a=""></b>'),
        ('<a xmlns="a:" xmlns:u="u:"><b/><c xmlns=""/></a>', '<a xmlns="a:"><b></b><c xmlns=""></c></a>'),
        (
            '<e:a rdf:parseType="x" xml:lang=""/>',
            f'<e:a xmlns:e="e:" xmlns:rdf="{RDF}" rdf:parseType="x" xml:lang=""></e:a>',
        ),
    ],
)
def test_xml_literal_is_in_exclusive_canonical_form(content, canonical):
    quads = read(write_document(f'<e:p rdf:parseType="Literal">{content}</e:p><e:q>a<!--c--></e:q>'))
    assert [quad.object for quad in quads] == [Literal(canonical, datatype=NamedNode(f"{RDF}XMLLiteral")), Literal("a")]


@pytest.mark.parametrize(
    ("prolog", "element", "expected"),
    [
        ("", '<e:p xml:base="b/" rdf:resource="c"/>', "<e:p> <http://base/a/b/c>"),
        ("", '<e:p resource="e:o"/>', "<e:p> <e:o>"),
        ("", "<e:știre>ș😀</e:știre>", '<e:știre> "ș😀"'),
        (
            "",
            f"<e:አ>{SYLLABLES}</e:አ>",
            f'<e:አ> "{SYLLABLES}"',
        ),
        ("", f"<e:p>{'ș' * 50_000}a{'ș' * 50_000}</e:p>", f'<e:p> "{"ș" * 50_000}a{"ș" * 50_000}"'),
        ('\n<?xml version="1.0"?>', "<e:p>a</e:p>", '<e:p> "a"'),
        ('<!DOCTYPE a [<!ATTLIST e:p xml:lang CDATA "de">]>', f"{PADDING}<e:p>a</e:p>", '<e:p> "a"@de'),
        ('<!DOCTYPE a SYSTEM "absent.dtd" [<!ENTITY a "b">]>', "<e:p>&a;</e:p>", '<e:p> "b"'),
    ],
    ids=range(8),
)
def test_rare_spelling_is_read(prolog, element, expected):
    assert [str(quad) for quad in read(write_document(element, prolog))] == [f"<e:s> {expected}"]


def test_more_kinds_of_tags_than_the_cache_holds_are_read():
    quads = read(write_document("".join(f"<e:p{number}>{number}</e:p{number}>" for number in range(6000))))
    assert [(quad.predicate.value, quad.object.value) for quad in quads] == [(f"e:p{n}", str(n)) for n in range(6000)]


@pytest.mark.parametrize(
    ("element", "cause"),
    [
        ('<e:p unit="K">1</e:p>', "unit"),
        ("<name>1</name>", "name"),
        ("<other:p>1</other:p>", "other:p"),
        ('<e:p rdf:resource="e:a b"/>', "e:a b"),
        ('<e:p xml:lang="en_us">a</e:p>', "en_us"),
        (f'<e:p rdf:datatype="{RDF}langString" xml:lang="en">a</e:p>', "rdf:datatype"),
        ('<e:p rdf:parseType="Resource" e:lost="1"/>', "rdf:parseType"),
        ('<e:p rdf:about="e:lost"/>', "rdf:about"),
        ('<e:p><e:A rdf:resource="e:lost"/></e:p>', "rdf:resource"),
        ('<e:p rdf:resource="e:&unknown;"/>', "entity"),
        ("<e:p>a</e:q>", "tag"),
    ],
)
def test_error_has_the_line_of_the_file_and_the_cause(element, cause):
    prolog = '<?xml version="1.0"?>\n<!DOCTYPE a SYSTEM "absent.dtd" [\n<!ENTITY a "&#10;&#10;">]>\n'
    text = write_document(f"<e:q>&a;</e:q>{PADDING}{element}\n<e:q>1</e:q>", prolog)
    file = replace(RdfFile.from_bytes("a.rdf", text.encode()), base_iri="http://base/")
    with pytest.raises(SyntaxError) as in_memory:
        read(text)
    with pytest.raises(SyntaxError) as in_file, file.open_for_parser(XML) as source:
        Store().bulk_load(source, XML)
    for error in (in_memory.value, in_file.value):
        assert error.lineno == 20_006
        assert cause in describe_parse_error(error)


@pytest.mark.parametrize(
    ("text", "name"),
    [
        (f'<Ontology xmlns="{OWL}" ontologyIRI="e:o"/>', "OWL/XML"),
        (f'<Ontology xmlns="{OWL}"><Declaration><Class IRI="#A"/></Declaration></Ontology>', "OWL/XML"),
        ("\n<!doctype html><title>Log in</title>", "HTML"),
        ('<?xml version="1.0"?><!-- a --><html xmlns="http://www.w3.org/1999/xhtml"><head/></html>', "HTML"),
        ('<?xml version="1.0" encoding="martian"?><a/>', "martian"),
    ],
)
def test_other_format_is_named(text, name):
    with pytest.raises(SyntaxError, match=name):
        read(text)


@pytest.mark.parametrize("text", ["", " ", "hello", write_document("<e:p>1</e:p>").removesuffix("</rdf:RDF>")])
def test_incomplete_document_is_refused(text):
    with pytest.raises(SyntaxError):
        read(text)


@pytest.mark.parametrize(
    ("doctype", "element"),
    [
        ('[<!ENTITY a SYSTEM "{text}">]', "<e:p>&a;</e:p>"),
        ('SYSTEM "{dtd}"', '<e:p e:q="&a;"/>'),
        ('[<!ENTITY % p SYSTEM "{dtd}"> %p;]', "<e:p>&a;</e:p>"),
        ("""[<!ENTITY % p "<!ENTITY a 'first'>"> %p; <!ENTITY a "second">]""", "<e:p>&a;</e:p>"),
    ],
)
def test_entity_that_is_not_read_is_an_error(tmp_path, doctype, element):
    (tmp_path / "text").write_text("secret")
    (tmp_path / "dtd").write_text('<!ENTITY a "secret">')
    doctype = doctype.format(text=(tmp_path / "text").as_uri(), dtd=(tmp_path / "dtd").as_uri())
    with pytest.raises(SyntaxError, match="entity"):
        read(write_document(element, f"<!DOCTYPE a {doctype}>"))


LONG_ENTITY = f'<!ENTITY a "{"x" * 10_000}">'
CHAIN = '<!ENTITY a0 "">' + "".join(f'<!ENTITY a{level + 1} "&a{level};">' for level in range(40))


# Each of these stays below expat's own limit, and is harmless if the check fails.
@pytest.mark.parametrize(
    ("declarations", "properties"),
    [
        (LONG_ENTITY, f"<e:p>{'&a;' * 200}</e:p>"),
        (LONG_ENTITY, f'{PADDING}<e:p e:q="{"&a;" * 1500}"/>'),
        (f'{LONG_ENTITY}<!ENTITY b "{"&#38;a;" * 20}">', f"<e:p>{'&b;' * 20}</e:p>"),
        (f'<!ATTLIST e:p e:q CDATA "{"x" * 10_000}">', "<e:p/>" * 200),
        (f'{PADDING}<!ATTLIST e:p e:q CDATA "">', ""),
        (CHAIN, "<e:p>&a40;</e:p>"),
        ('<!ENTITY a "&b;"><!ENTITY b "&a;">', "<e:p>&a;</e:p>"),
        ("", f'<e:p xmlns:n="n:{"x" * 10_000}" rdf:parseType="Literal">{"<n:a/>" * 200}</e:p>'),
        ("", f'<e:p rdf:parseType="Literal">{"<a>" * 198}{"</a>" * 198}</e:p>'),
    ],
    ids=["text", "attribute", "nested", "default", "late default", "chain", "cycle", "namespace", "deep literal"],
)
def test_document_beyond_a_limit_is_refused(declarations, properties):
    with pytest.raises(QueryTooComplex):
        read(write_document(properties, f"<!DOCTYPE a [{declarations}]>"))


def test_elements_may_be_nested_up_to_the_limit():
    def nest(depth):
        return write_document('<e:p rdf:parseType="Resource">' * depth + "</e:p>" * depth)

    assert len(read(nest(198))) == 198
    with pytest.raises(QueryTooComplex, match=r"limits\.nesting"):
        read(nest(199))


def test_first_triple_needs_only_the_start_of_a_file():
    source = io.BytesIO(write_document("<e:p>1</e:p>" * 100_000).encode())
    next(parse(RdfXmlReader(source, None).as_file(), XML))
    assert source.tell() < len(source.getvalue()) / 4


def test_load_events_shapes_and_remote_stores_ignore_an_entity_in_a_comment(stub, stub_store, tmp_path):
    text = write_document("<e:p>&a;</e:p>", '<!DOCTYPE a [<!ENTITY a "€"><!-- <!ENTITY a "wrong"> -->]>')
    expected = [Literal("€")]
    data, media_type = text.encode("cp1252"), "application/rdf+xml; charset=windows-1252"
    stub.answer = (200, media_type, data)
    assert [quad.object for quad in load_document(stub.url, LimitsConfig())] == expected
    assert [quad.object for quad in parse_body_quads(data, XML, syntax=media_type)] == expected

    (tmp_path / "shapes.rdf").write_bytes(text.encode())
    assert ShapesGraph([str(tmp_path / "shapes.rdf")], 10).get_values(NamedNode("e:s"), NamedNode("e:p")) == expected

    stub.answer = (200, "application/rdf+xml", text.encode())
    assert [row[2] for row in stub_store.evaluate(Query("CONSTRUCT WHERE { ?s ?p ?o }")).rows] == expected
