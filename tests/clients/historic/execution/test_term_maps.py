"""Tests of constant term maps against the plain evaluator."""

from __future__ import annotations

import pytest
from support.plain_mapping import map_rows
from support.tables import mapping_of

from triplewire.clients.historic.execution.term_maps import build_constant_term
from triplewire.clients.historic.plan import ConstantTerm, QuadMappingRule, TermMap, TermType

XSD = "http://www.w3.org/2001/XMLSchema#"
BASE = "http://base/"
TERMS = (
    TermMap(ConstantTerm("http://e/x"), TermType.IRI),
    TermMap(ConstantTerm("x y"), TermType.IRI),
    TermMap(ConstantTerm("x"), TermType.IRI),
    TermMap(ConstantTerm("x"), TermType.IRI, base_iri="urn:other:"),
    TermMap(ConstantTerm("a b/\u00e4%"), TermType.BLANK),
    TermMap(ConstantTerm('say "hi"\n\t\\\x00\x7f'), TermType.LITERAL),
    TermMap(ConstantTerm("x"), TermType.LITERAL, datatype=f"{XSD}string"),
    TermMap(ConstantTerm("1"), TermType.LITERAL, datatype=f"{XSD}integer"),
    TermMap(ConstantTerm("1"), TermType.LITERAL, datatype="relative"),
    TermMap(ConstantTerm("1"), TermType.LITERAL, datatype="http://e/<>"),
    TermMap(ConstantTerm("x"), TermType.LITERAL, language=ConstantTerm("de-AT")),
    TermMap(ConstantTerm("x"), TermType.LITERAL, language=ConstantTerm("no tag")),
    TermMap(ConstantTerm(""), TermType.LITERAL),
)


@pytest.mark.parametrize("term", TERMS)
def test_constant_term_is_serialized_as_by_python_reference_or_is_none_if_invalid(term):
    subject = TermMap(ConstantTerm("urn:s"), TermType.IRI)
    lines, rejections = map_rows([{}], mapping_of("x", "csv", QuadMappingRule("s", subject, subject, term)))
    produced = build_constant_term(term, BASE)
    assert (produced is None) == bool(rejections)
    assert {f"<urn:s> <urn:s> {produced} ."} == lines or (produced is None and not lines)
