"""Tests of converting RML and R2RML documents to plans."""

from __future__ import annotations

import pytest
from support.mapping_files import CSV, JSON, rml
from support.plain_mapping import map_rows, map_sources

from triplewire.clients.historic.errors import MappingError
from triplewire.clients.historic.plan import (
    ConstantTerm,
    RowRejectionReason,
    SourceFieldReference,
    SourceJoin,
    StringTemplate,
    TermMap,
    TermType,
)

TYPE = "<http://www.w3.org/1999/02/22-rdf-syntax-ns#type>"


def test_each_predicate_object_and_graph_combination_gives_one_rule(tmp_path):
    mapping = rml(
        tmp_path,
        f"""
        <#A> {CSV} ;
            rml:subjectMap [ rml:template "http://example.com/{{id}}" ; rml:class ex:A ; rml:graph ex:g ] ;
            rml:predicateObjectMap [
                rml:predicate ex:p , ex:q ; rml:object "x" ; rml:objectMap [ rml:reference "v" ] ;
                  rml:graph rml:defaultGraph
            ] .
        """,
    )
    assert len(mapping.rules) == 9
    lines, rejections = map_rows([{"id": "1", "v": "y"}], mapping)
    expected = {f"<http://example.com/1> {TYPE} <http://example.com/A> <http://example.com/g> ."}
    for predicate in "pq":
        for text in "xy":
            for graph in ("", " <http://example.com/g>"):
                expected.add(f'<http://example.com/1> <http://example.com/{predicate}> "{text}"{graph} .')
    assert (lines, rejections) == (expected, [])


def test_current_rml_legacy_rml_and_r2rml_namespaces_parse_to_the_same_mapping(tmp_path):
    texts = [
        '<#A> rml:logicalSource [ rml:source "a.csv" ; rml:referenceFormulation rml:CSV ] ; rml:subject ex:s ; '
        'rml:predicateObjectMap [ rml:predicate ex:p ; rml:objectMap [ rml:reference "v" ] ] .',
        '<#A> old:logicalSource [ old:source "a.csv" ; old:referenceFormulation ql:CSV ] ; rr:subject ex:s ; '
        'rr:predicateObjectMap [ rr:predicate ex:p ; rr:objectMap [ old:reference "v" ] ] .',
        '<#A> old:logicalSource [ rml:source "a.csv" ; old:referenceFormulation rml:CSV ] ; '
        "rr:subjectMap [ rr:constant ex:s ] ; "
        'rml:predicateObjectMap [ rr:predicateMap [ rml:constant ex:p ] ; rr:objectMap [ rml:reference "v" ] ] .',
    ]
    first, *others = [rml(tmp_path, text) for text in texts]
    assert len(first.rules) == 1
    assert all(other == first for other in others)


def test_r2rml_table_name_resolves_to_a_csv_file_beside_the_mapping(tmp_path):
    mapping = rml(
        tmp_path,
        r"""
        <#A> rr:logicalTable [ rr:tableName "\"Students\"" ] ;
            rr:subjectMap [ rr:template "http://example.com/{\"ID\"}" ] ;
            rr:predicateObjectMap [ rr:predicate ex:name ; rr:objectMap [ rr:column "\"Name\"" ] ] .
        """,
    )
    (source,) = mapping.sources
    assert (source.name, source.path, source.format) == ("Students", str(tmp_path / "Students.csv"), "csv")
    (rule,) = mapping.rules
    assert rule.subject.expression == StringTemplate(("http://example.com/", SourceFieldReference("ID")))
    assert rule.object.expression == SourceFieldReference("Name")


def test_parent_map_with_join_condition_becomes_a_join(tmp_path):
    mapping = rml(
        tmp_path,
        f"""
        <#A> {CSV} ; rml:subjectMap [ rml:template "http://example.com/a/{{id}}" ] ;
            rml:predicateObjectMap [ rml:predicate ex:in ; rml:objectMap [ rml:parentTriplesMap <#B> ;
                rml:joinCondition [ rml:child "town" ; rml:parent "name" ] ] ] .
        <#B> rml:logicalSource [ rml:source "b.csv" ; rml:referenceFormulation rml:CSV ] ;
            rml:subjectMap [ rml:template "http://example.com/b/{{id}}" ] .
        """,
    )
    (rule,) = mapping.rules
    assert rule.join == SourceJoin("b.csv", ((SourceFieldReference("town"), SourceFieldReference("name")),))
    rows = {
        "a.csv": [{"id": "1", "town": "x"}, {"id": "2", "town": None}, {"id": "3", "town": "y"}],
        "b.csv": [{"id": "7", "name": "x"}, {"id": "8", "name": "x"}, {"id": "9", "name": None}],
    }
    lines, rejections = map_sources(rows, mapping)
    joined = "<http://example.com/a/1> <http://example.com/in> <http://example.com/b/%d> ."
    assert (lines, rejections) == ({joined % 7, joined % 8}, [])


def test_parent_map_without_join_condition_uses_the_same_row(tmp_path):
    """See R2RML 8."""
    mapping = rml(
        tmp_path,
        f"""
        <#A> {CSV} ; rml:subjectMap [ rml:template "http://example.com/a/{{id}}" ] ;
            rml:predicateObjectMap [ rml:predicate ex:in ; rml:objectMap [ rml:parentTriplesMap <#B> ] ] .
        <#B> {CSV} ; rml:subjectMap [ rml:template "http://example.com/b/{{id}}" ] .
        """,
    )
    (rule,) = mapping.rules
    assert rule.join is None
    assert rule.object == TermMap(StringTemplate(("http://example.com/b/", SourceFieldReference("id"))), TermType.IRI)


def test_json_array_elements_keep_their_natural_datatypes(tmp_path):
    mapping = rml(
        tmp_path,
        f"""
        <#A> {JSON} ; rml:subject ex:s ;
            rml:predicateObjectMap [ rml:predicate ex:p ; rml:objectMap [ rml:reference "$.v[*]" ] ] .
        """,
    )
    lines, _ = map_rows([{"v": [1, 2.5, True, "x", None]}], mapping)
    xsd = "http://www.w3.org/2001/XMLSchema#"
    start = "<http://example.com/s> <http://example.com/p>"
    objects = (f'"1"^^<{xsd}integer>', f'"2.5E0"^^<{xsd}double>', f'"true"^^<{xsd}boolean>', '"x"')
    assert lines == {f"{start} {object_} ." for object_ in objects}


def test_typed_columns_are_canonicalized_and_ill_typed_rows_rejected(tmp_path):
    mapping = rml(
        tmp_path,
        f"""
        <#A> {CSV} ; rml:subject ex:s ; rml:predicateObjectMap
            [ rml:predicate ex:v ; rml:objectMap [ rml:reference "v" ; rml:datatype xsd:decimal ] ] ,
            [ rml:predicate ex:t ; rml:objectMap [ rml:reference "t" ; rml:datatype xsd:dateTime ] ] .
        """,
    )
    rows = [
        {"v": "020.50", "t": "2026-11-28T09:30:00"},
        {"v": "n/a", "t": "2026-11-28T09:30:00Z"},
        {"v": "1", "t": "2026-02-30"},
    ]
    lines, rejections = map_rows(rows, mapping)
    assert rejections == [(1, RowRejectionReason.BAD_NUMBER), (2, RowRejectionReason.IMPOSSIBLE_TIME)]
    xsd = "http://www.w3.org/2001/XMLSchema#"
    assert lines == {
        f'<http://example.com/s> <http://example.com/v> "20.5"^^<{xsd}decimal> .',
        f'<http://example.com/s> <http://example.com/t> "2026-11-28T09:30:00"^^<{xsd}dateTime> .',
    }


def test_all_rml_problems_are_reported_in_one_error(tmp_path):
    with pytest.raises(MappingError) as raised:
        rml(
            tmp_path,
            f"""
            <#A> {CSV} ; rml:subject ex:s ; rml:predicateObjectMap
                [ rml:predicate ex:p ; rml:objectMap [ rml:refrence "v" ] ] ,
                [ rml:object "x" ] .
            <#B> {CSV} ; rml:predicateObjectMap [ rml:predicate ex:p ; rml:object "x" ] .
            """,
        )
    text = str(raised.value)
    assert text.startswith(f"{tmp_path / 'mapping.ttl'}: 3 problems\n")
    assert "<#A>: object map: refrence is not allowed here; did you mean reference" in text
    assert "<#A>: predicate-object map: there is no predicate" in text
    assert "<#B>: there must be one subjectMap or subject, and there are 0" in text


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("ex:a ex:b ex:c .", "has no triples map"),
        ("<#A> rml:subject ex:s .", "there must be one logicalSource, and there are 0"),
        (f'<#A> {CSV} ; rml:subject "s" .', "subject map: .* is a literal"),
        (f"<#A> {CSV} ; rml:subject ex:s , ex:t .", "and there are 2"),
        (
            f"<#A> {CSV} ; rml:subjectMap [ rml:constant ex:s ; rml:class 'x' ] .",
            "the class .* is not an IRI",
        ),
        (
            f"<#A> {CSV} ; rml:subject ex:s ; rml:predicateObjectMap 'x' .",
            "must be a resource, not a literal",
        ),
        (f"<#A> {CSV} ; rml:baseIRI 'x y' ; rml:subject ex:s .", "the baseIRI 'x y' is not an IRI"),
        (
            f"<#A> {CSV} ; rml:subject ex:s ; rml:predicateObjectMap [ rml:predicate ex:p ; "
            "rml:objectMap [ rml:parentTriplesMap <#B> ] ] .",
            "not a triples map of this document",
        ),
        (
            f"<#A> {CSV} ; rml:subject ex:s ; rml:predicateObjectMap [ rml:predicate ex:p ; "
            "rml:objectMap [ rml:parentTriplesMap <#B> ] ] . <#B> rml:logicalSource [ rml:source 'b.csv' ; "
            "rml:referenceFormulation rml:CSV ] ; rml:subject ex:t .",
            "must have the same source",
        ),
        (
            f"<#A> {CSV} ; rml:subject ex:s ; rml:predicateObjectMap [ rml:predicate ex:p ; "
            "rml:objectMap [ rml:reference 'a' ; rml:joinCondition [ rml:child 'a' ; rml:parent 'b' ] ] ] .",
            "joinCondition needs a parentTriplesMap",
        ),
        (
            f"<#A> {CSV} ; rml:subject ex:s ; rml:predicateObjectMap [ rml:predicate ex:p ; "
            "rml:objectMap [ rml:functionExecution ex:f ] ] .",
            "functionExecution is not supported: functions can't be called",
        ),
    ],
)
def test_invalid_triples_map_is_reported_with_its_cause(tmp_path, text, problem):
    with pytest.raises(MappingError, match=problem):
        rml(tmp_path, text)


def test_constant_graph_is_kept_and_default_graph_becomes_none(tmp_path):
    mapping = rml(
        tmp_path,
        f"""
        <#A> {CSV} ; rml:subject ex:s ;
            rml:predicateObjectMap [ rml:predicate ex:p ; rml:object "x" ; rml:graphMap [ rml:constant ex:g ] ] ,
            [ rml:predicate ex:p ; rml:object "x" ; rr:graph rr:defaultGraph ] .
        """,
    )
    assert {rule.graph for rule in mapping.rules} == {
        None,
        TermMap(ConstantTerm("http://example.com/g"), TermType.IRI),
    }


def test_relative_iris_resolve_against_base_and_not_file_location(tmp_path):
    """The same mapping must give the same IRIs on another machine."""
    mapping = rml(tmp_path, f"<#A> {CSV} ; rml:subjectMap [ rml:template 's/{{id}}' ; rml:class <Thing> ] .")
    lines, _ = map_rows([{"id": "1"}], mapping)
    assert lines == {f"<http://localhost/s/1> {TYPE} <http://localhost/Thing> ."}
