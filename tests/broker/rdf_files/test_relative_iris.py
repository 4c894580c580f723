"""Finding the IRIs that depend on a file's location."""

from __future__ import annotations

import pytest
from pyoxigraph import RdfFormat

from triplewire.broker.rdf_files import RdfFile, relative_iris
from triplewire.broker.rdf_files.relative_iris import find_base_warnings, find_relative_iri

TRIG, XML, JSON_LD = RdfFormat.TRIG, RdfFormat.RDF_XML, RdfFormat.JSON_LD
LITERALS = (
    '''<a:s> <a:p#x> "<b> \\" <i>", '<b>"', "", """<b>\n" "" \\""" <i>""" . # it's <b>\n'''
    """<a:s> <a:p> '''<b>\n' "''', '' . PREFIX a: <a:> a:it\\'s a:p <<( a:s a:p 1 )>> .\n"""
)


def wrap_xml(content, attributes="", head=""):
    namespaces = 'xmlns:rdf="http://www.w3.org/1999/02/22-rdf-syntax-ns#" xmlns:a="a:"'
    return f'<?xml version="1.0"?>{head}<!-- <a> -->\n<rdf:RDF {namespaces} {attributes}>{content}</rdf:RDF>'


def create_file(text, name="a"):
    data = text.encode()
    return RdfFile(name, "file:///folder/a", len(data), lambda: (chunk for chunk in [data]))


RELATIVE_CASES = [
    (TRIG, "<1> <a:p> 1 .", "1"),
    (TRIG, "<> <a:p> 1 .", ""),
    (TRIG, "@prefix : <#> . :s <a:p> 1 .", "#s"),
    (TRIG, "<a:s> <a:p> '1'^^<unit> .", "unit"),
    (TRIG, "<g> { <a:s> <a:p> 1 }", "g"),
    (TRIG, "<a:s> <a:p> <<( <a:s> <a:p> <o> )>> .", "o"),
    (TRIG, "<a:s> <a:p> <//host/o> .", "//host/o"),
    (TRIG, "@base <sub/> . <1> <a:p> 1 .", "sub/1"),
    (TRIG, "<1> <a:p> 1 . @base <http://e/> .", "1"),
    (TRIG, "@prefix : <#> . @base <http://e/> . :s <a:p> 1 .", "#s"),
    (TRIG, "# @base <http://e/> .\n<1> <a:p> 1 .", "1"),
    (TRIG, LITERALS + "<a:s> <a:p> <last> .", "last"),
    (XML, wrap_xml('<a:C rdf:about="1"/>'), "1"),
    (XML, wrap_xml('<a:C rdf:ID = "x"/>'), "#x"),
    (XML, wrap_xml('<a:C xml:base="http://e/" rdf:about="1"/><a:C><a:p rdf:resource=\'2\'/></a:C>'), "2"),
    (XML, wrap_xml('<a:C rdf:about="&e;1"/>', head='<!DOCTYPE r [<!ENTITY e "sub/">]>'), "sub/1"),
    (JSON_LD, '{"@context": {"p": {"@id": "a:p", "@type": "@id"}}, "@id": "a:s", "p": "1"}', "1"),
]
# The search of the bytes rules these out.
PLAIN_CASES = [
    (TRIG, LITERALS),
    (TRIG, "<file:///folder/1> <a:p> 1 ."),
    (TRIG, "# a\n@prefix a: <a:> .\nBASE <http://e/>\n<1> a:p <2> ."),
    (RdfFormat.N_TRIPLES, "<a:s> <a:p> <a:o> ."),
    (XML, wrap_xml('<a:C rdf:about="1"/>', 'xml:base="http://e/"')),
    (XML, wrap_xml('<a:C rdf:about="&e;1"/><a:C rdf:nodeID="b"/>', head='<!DOCTYPE r [<!ENTITY e "http://e/">]>')),
]


@pytest.mark.parametrize(("format_", "text", "iri"), RELATIVE_CASES)
def test_relative_iri_is_found_wherever_the_blocks_end(format_, text, iri, monkeypatch):
    for size in range(1, len(text) + 1):
        monkeypatch.setattr(relative_iris, "_SCAN_BYTES", size)
        assert find_relative_iri(create_file(text), format_) == iri, size


@pytest.mark.parametrize(("format_", "text"), PLAIN_CASES)
def test_ordinary_file_is_not_parsed(format_, text, monkeypatch):
    monkeypatch.setattr(relative_iris, "parse", None)
    assert find_relative_iri(create_file(text), format_) is None


@pytest.mark.parametrize(
    ("format_", "text"),
    [
        (TRIG, "@prefix unused: <#> . <a:s> <a:p> 1 ."),
        (TRIG, "<a:s> <a:p> 1 . @base <http://e/> . <1> <a:p> 1 ."),
        (TRIG, "this is no <Turtle>"),
        (JSON_LD, '{"@context": {"@base": "http://e/"}, "@id": "1", "a:p": "2"}'),
    ],
)
def test_file_whose_quads_do_not_depend_on_its_location_has_none(format_, text):
    assert find_relative_iri(create_file(text), format_) is None


def test_warnings_name_the_files_and_are_bounded():
    formats = {create_file("<a:s> <a:p> 1 .", "plain"): TRIG}
    formats |= {create_file("<1> <a:p> 1 .", f"f{number}"): TRIG for number in range(100)}
    warnings = list(find_base_warnings(formats))
    assert warnings[0].startswith("f0")
    assert len(warnings) < 10
