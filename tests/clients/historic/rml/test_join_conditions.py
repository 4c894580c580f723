"""Tests of the join conditions that yarrrml-parser writes as function calls."""

from __future__ import annotations

import pytest
from support.mapping_files import CSV, JSON, rml

from triplewire.clients.historic.errors import MappingError
from triplewire.clients.historic.plan import ConstantTerm, SourceFieldReference, StringTemplate

FUNCTION_VALUE = "<http://semweb.mmlab.be/ns/fnml#functionValue>"
EQUAL = "https://w3id.org/imec/idlab/function#equal"
CHILD = "rr:template '{a}_' ; rr:termType rr:Literal"
PARENT = "old:parentTermMap [ old:reference 'b.c' ]"
CHILD_KEY = StringTemplate((SourceFieldReference("a"), "_"))
PARENT_KEY = SourceFieldReference("b.c", ("b", "c"))


def build_call(function, arguments):
    executes = "rr:predicateMap [ rr:constant <https://w3id.org/function/ontology#executes> ]"
    parameters = [f"[ {executes} ; rr:objectMap [ rr:constant '{function}' ; rr:termType rr:IRI ] ]"]
    parameters += [f"[ rr:predicateMap [ rr:constant ex:parameter ] ; rr:objectMap [ {text} ] ]" for text in arguments]
    return f"{FUNCTION_VALUE} [ rr:predicateObjectMap {' , '.join(parameters)} ]"


def read_keys(directory, function, arguments):
    object_map = f"rr:parentTriplesMap <#B> ; old:joinCondition [ {build_call(function, arguments)} ]"
    text = f"""
        <#A> {CSV} ; rr:subject ex:a ; rr:predicateObjectMap [ rr:predicate ex:p ; rr:objectMap [ {object_map} ] ] .
        <#B> {JSON} ; rr:subject ex:b .
    """
    (rule,) = rml(directory, text).rules
    (keys,) = rule.join.child_parent_key_pairs
    return keys


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        ((CHILD, PARENT), (CHILD_KEY, PARENT_KEY)),
        ((PARENT, CHILD), (CHILD_KEY, PARENT_KEY)),
        (("rr:constant 'x'", CHILD), (CHILD_KEY, ConstantTerm("x"))),
        ((PARENT, "old:parentTermMap [ rr:constant 'x' ]"), (ConstantTerm("x"), PARENT_KEY)),
    ],
)
def test_call_of_equal_gives_the_keys_of_child_and_parent(tmp_path, arguments, expected):
    assert read_keys(tmp_path, EQUAL, arguments) == expected


@pytest.mark.parametrize(
    ("function", "arguments"),
    [
        ("https://w3id.org/imec/idlab/function#notEqual", (CHILD, PARENT)),
        (EQUAL, (CHILD,)),
        (EQUAL, (CHILD, CHILD)),
        (EQUAL, (PARENT, build_call("urn:lower", [CHILD]))),
    ],
)
def test_other_call_is_refused_with_one_problem(tmp_path, function, arguments):
    with pytest.raises(MappingError) as error:
        read_keys(tmp_path, function, arguments)
    assert len(str(error.value).splitlines()) == 1
