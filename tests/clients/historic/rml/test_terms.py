"""Tests of converting RML term maps to the term maps of a plan."""

from __future__ import annotations

import re

import pytest
from support.mapping_files import CSV, JSON, rml

from triplewire.clients.historic.errors import MappingError
from triplewire.clients.historic.plan import (
    ConstantTerm,
    NumberFormat,
    PercentEncoding,
    SourceFieldReference,
    StringTemplate,
    TermMap,
    TermType,
    TimeFormat,
)

XSD = "http://www.w3.org/2001/XMLSchema#"


def parse_object_map(directory, text: str, source: str = CSV) -> TermMap:
    mapping = rml(
        directory,
        f"<#A> {source} ; rml:subject ex:s ; rml:predicateObjectMap [ rml:predicate ex:p ; {text} ] .",
    )
    (rule,) = mapping.rules
    return rule.object


def parse_subject_map(directory, text: str) -> TermMap:
    text = f"<#A> {CSV} ; rml:subjectMap [ {text} ] ; rml:predicateObjectMap [ rml:predicate ex:p ; rml:object 'x' ] ."
    (rule,) = rml(directory, text).rules
    return rule.subject


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("rml:reference 'v'", TermMap(SourceFieldReference("v"), TermType.LITERAL)),
        ("rr:column 'v'", TermMap(SourceFieldReference("v"), TermType.LITERAL)),
        ("rml:template 'x{v}'", TermMap(StringTemplate(("x", SourceFieldReference("v"))), TermType.IRI)),
        (
            "rml:template 'x{v}' ; rml:termType rml:Literal",
            TermMap(StringTemplate(("x", SourceFieldReference("v"))), TermType.LITERAL),
        ),
        (
            "rml:template 'x{v}' ; rml:language 'de'",
            TermMap(
                StringTemplate(("x", SourceFieldReference("v"))),
                TermType.LITERAL,
                language=ConstantTerm("de"),
            ),
        ),
        ("rml:reference 'v' ; rml:termType rml:IRI", TermMap(SourceFieldReference("v"), TermType.IRI)),
        ("rml:reference 'v' ; rr:termType rr:BlankNode", TermMap(SourceFieldReference("v"), TermType.BLANK)),
        (
            "rml:template '{v}' ; rml:termType rml:URI",
            TermMap(
                StringTemplate((SourceFieldReference("v"),)),
                TermType.IRI,
                percent_encoding=PercentEncoding.URI,
            ),
        ),
        ("rml:constant ex:o", TermMap(ConstantTerm("http://example.com/o"), TermType.IRI)),
        ("rml:constant 'o'", TermMap(ConstantTerm("o"), TermType.LITERAL)),
        ("rml:constant 'urn:o'", TermMap(ConstantTerm("urn:o"), TermType.LITERAL)),
        ("rml:constant 'urn:o' ; rml:termType rml:IRI", TermMap(ConstantTerm("urn:o"), TermType.IRI)),
        ("rml:constant 'o'@de", TermMap(ConstantTerm("o"), TermType.LITERAL, language=ConstantTerm("de"))),
        ("rml:constant 5", TermMap(ConstantTerm("5"), TermType.LITERAL, datatype=XSD + "integer")),
        (
            "rml:reference 'v' ; rml:datatype xsd:double",
            TermMap(
                SourceFieldReference("v"),
                TermType.LITERAL,
                datatype=XSD + "double",
                value_format=NumberFormat(),
            ),
        ),
        (
            "rml:reference 'v' ; rml:datatype xsd:dateTime",
            TermMap(
                SourceFieldReference("v"),
                TermType.LITERAL,
                datatype=XSD + "dateTime",
                value_format=TimeFormat(zone=""),
            ),
        ),
        (
            "rml:reference 'v' ; rml:datatype xsd:date",
            TermMap(SourceFieldReference("v"), TermType.LITERAL, datatype=XSD + "date"),
        ),
        (
            "rml:reference 'v' ; rml:languageMap [ rml:reference 'l' ]",
            TermMap(SourceFieldReference("v"), TermType.LITERAL, language=SourceFieldReference("l")),
        ),
        (
            "rml:reference 'v' ; rml:datatypeMap [ rml:template '{d}' ]",
            TermMap(
                SourceFieldReference("v"),
                TermType.LITERAL,
                datatype=StringTemplate((SourceFieldReference("d"),)),
            ),
        ),
    ],
)
def test_object_map_gets_declared_or_default_term_type(tmp_path, text, expected):
    """R2RML 7.4: columns and typed values are literals, and templates are IRIs."""
    assert parse_object_map(tmp_path, f"rml:objectMap [ {text} ]") == expected


def test_object_shortcut_equals_constant_object_map(tmp_path):
    assert parse_object_map(tmp_path, "rml:object 'o'@en") == parse_object_map(
        tmp_path, "rml:objectMap [ rml:constant 'o'@en ]"
    )


def test_absolute_iri_may_have_quotes_wherever_an_iri_is_required(tmp_path):
    text = f"""<#A> {CSV} ;
        rml:subjectMap [ rml:constant <urn:s> ; rml:class <urn:C> ; rml:graphMap [ rml:constant <urn:g> ] ] ;
        rml:predicateObjectMap [
            rml:predicate <urn:p> ; rml:graph <urn:h> ;
            rml:objectMap [ rml:reference 'v' ; rml:datatype <urn:t> ] ] ."""
    assert rml(tmp_path, re.sub("<(urn:.)>", r"'\1'", text)) == rml(tmp_path, text)


def test_subject_reference_is_an_iri_by_default(tmp_path):
    assert parse_subject_map(tmp_path, "rml:reference 'v'") == TermMap(SourceFieldReference("v"), TermType.IRI)


def test_dotted_reference_is_a_path_in_json_and_a_name_in_csv(tmp_path):
    assert parse_object_map(
        tmp_path, "rml:objectMap [ rml:reference '$.a.b' ]", JSON
    ).expression == SourceFieldReference("$.a.b", ("a", "b"))
    assert parse_object_map(tmp_path, "rml:objectMap [ rml:reference 'a.b' ]").expression == SourceFieldReference("a.b")


def test_base_iri_of_triples_map_applies_to_its_terms(tmp_path):
    mapping = rml(
        tmp_path,
        f"<#A> {CSV} ; rml:baseIRI ex:base/ ; rml:subjectMap [ rml:reference 'v' ; rml:class ex:C ] .".replace(
            "ex:base/", "<http://example.com/base/>"
        ),
    )
    assert mapping.rules[0].subject.base_iri == "http://example.com/base/"


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("rml:reference 'v' ; rml:template '{v}'", "reference and template exclude each other"),
        ("rml:reference 'v' , 'w'", "reference and reference exclude each other"),
        ("rml:language 'de'", "there must be a reference, a template or a constant"),
        ("rml:termType rml:BlankNode", "so that loading twice changes nothing"),
        ("rml:reference 'v' ; rml:termType ex:Iri", "is not a term type"),
        ("rml:reference 'v' ; rml:language 'english'", "'english' is not a language tag"),
        (
            "rml:reference 'v' ; rml:language 'de' ; rml:datatype xsd:string",
            "may be one datatype or one language",
        ),
        (
            "rml:reference 'v' ; rml:termType rml:IRI ; rml:language 'de'",
            "generates an IRI, which can't have a datatype",
        ),
        ("rml:reference 'v' ; rml:datatype 'x'", "datatype map: .* is a literal"),
        (
            "rml:reference 'v' ; rml:datatype <http://www.w3.org/1999/02/22-rdf-syntax-ns#langString>",
            "needs a language",
        ),
        ("rml:constant [] ", "can't be a blank node"),
        ("rml:constant 'x' ; rml:termType rml:IRI", "term type is different"),
        ("rml:template '{v'", "is not a valid template"),
    ],
)
def test_invalid_object_map_is_reported_with_its_cause(tmp_path, text, problem):
    with pytest.raises(MappingError, match=problem):
        parse_object_map(tmp_path, f"rml:objectMap [ {text} ]")


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("rml:reference 'v' ; rml:termType rml:Literal", "subject map: the term can't be a literal"),
        ("rml:constant 'x'", "not allowed there"),
        ("rml:constant 'urn:x'@en", "not allowed there"),
        ("rml:constant 'http://e/{v}'", "not allowed there"),
        ("rml:constant ex:s ; rml:termType rml:BlankNode", "term type is different"),
        ("rml:template '{v}' ; rml:datatype xsd:string", "datatype is not allowed here"),
    ],
)
def test_invalid_subject_map_is_reported_with_its_cause(tmp_path, text, problem):
    with pytest.raises(MappingError, match=problem):
        parse_subject_map(tmp_path, text)
