"""SHACL 1.2, DASH and misspelled severities are either understood or listed, and do not stop the start."""

from __future__ import annotations

import pytest
from support.validation import ValidatingBroker

from triplewire.broker.errors import InvalidSetting

DASH = "PREFIX dash: <http://datashapes.org/dash#>\n"
DATA = 'INSERT DATA { :a a :C ; :p "x"@ar--rtl, "y"@ar--ltr }'
PROPERTY = ":S sh:targetNode :a ; sh:path :p ;"


def validate(directory, shapes, **settings):
    with ValidatingBroker(directory, DASH + shapes, settings) as broker:
        broker.update(DATA)
        return broker.list_results(), broker.health["unsupported"]


@pytest.mark.parametrize(
    ("shapes", "results"),
    [
        (":C a sh:ShapeClass ; sh:class :D .", ["a Class a"]),
        (":C a dash:ShapeClass ; sh:class :D .", ["a Class a"]),
        (":Meta rdfs:subClassOf sh:ShapeClass . :C a :Meta, sh:NodeShape ; sh:class :D .", ["a Class a"]),
        (f"{PROPERTY} sh:maxCount 1 {{| sh:deactivated true |}} ; sh:minCount 3 .", ["a MinCount"]),
        (f"{PROPERTY} sh:maxCount 1 {{| sh:deactivated false ; sh:severity sh:Violation |}} .", ["a MaxCount"]),
        (f'{PROPERTY} sh:maxCount 1 {{| rdfs:comment "why" ; sh:order 1 |}} .', ["a MaxCount"]),
        (f'{PROPERTY} sh:pattern "z" ; sh:flags "i" {{| sh:deactivated true |}} .', []),
        (":S sh:targetNode :a ; sh:not [ sh:class :D {| sh:deactivated true |} ] .", ["a Not a"]),
        (f"{PROPERTY} sh:uniqueLang true .", []),
        (f"{PROPERTY} dash:singleLine false ; dash:editor dash:TextAreaEditor ; sh:defaultValue 1 .", []),
        (f"{PROPERTY} sh:maxCount 1 ; sh:severity :Critical .", ["a MaxCount"]),
    ],
)
def test_supported_feature_is_understood(tmp_path, shapes, results):
    assert validate(tmp_path, shapes) == (results, [])


@pytest.mark.parametrize(
    ("shapes", "feature", "results"),
    [
        (f"{PROPERTY} sh:maxCount 1 {{| sh:severity sh:Warning |}} ; sh:minCount 3 .", "sh:severity", ["a MinCount"]),
        (f'{PROPERTY} sh:maxCount 1 {{| sh:message "one" |}} .', "sh:message", ["a MaxCount"]),
        (":S sh:targetNode :a {| sh:deactivated true |} .", "sh:targetNode", []),
        (':S sh:targetNode :a, [ sh:select "SELECT ?x {}" ] ; sh:class :D .', "sh:targetNode", ["a Class a"]),
        (f"{PROPERTY} sh:hasValue [ sh:path :q ] .", "sh:hasValue", []),
        (f"{PROPERTY} sh:minCount 3 ; sh:defaultValue [ sh:path :q ] .", "sh:defaultValue", []),
        (f"{PROPERTY} dash:singleLine true ; sh:maxCount 1 .", "dash:singleLine", ["a MaxCount"]),
        (":S sh:targetNode :a ; sh:not [ dash:hasValueIn ( :b ) ] .", "dash:hasValueIn", []),
        (":S sh:targetNode :a ; sh:not dash:ListShape .", "dash:ListShape", []),
        (":a sh:shape :S . :S a sh:NodeShape ; sh:class :D .", "sh:shape", []),
        (":C a owl:Class ; dash:closedByTypes true .", "dash:closedByTypes", []),
        (":C a owl:Class ; sh:uniqueValuesFor :p .", "sh:uniqueValuesFor", []),
        (
            ':C a sh:ShapeClass ; sh:class :D ; sh:property [ sh:path :p ; sh:minCount "3" ] .',
            "minCount",
            ["a Class a"],
        ),
        (":C a dash:ShapeClass ; sh:not [ sh:path :p ; sh:node :C ] .", "sh:not", []),
        (f"{PROPERTY} sh:maxCount 1 ; sh:severity sh:violation .", "sh:violation", ["a MaxCount"]),
        (f"{PROPERTY} sh:maxCount 1 ; sh:severity sh:Error .", "sh:Error", ["a MaxCount"]),
        (f"{PROPERTY} sh:maxCount 1 ; sh:severity sh:Debug .", "sh:Debug", ["a MaxCount"]),
    ],
)
def test_unsupported_feature_stops_the_start_unless_it_may_be_skipped(tmp_path, caplog, shapes, feature, results):
    with pytest.raises(InvalidSetting, match=feature):
        validate(tmp_path, shapes)
    actual_results, unsupported = validate(tmp_path, shapes, skip_unsupported=True)
    assert actual_results == results
    assert feature in unsupported[0]
    assert unsupported[0] in caplog.text


@pytest.mark.parametrize("feature", ["sh:values [ sh:path :q ]", "sh:condition [ sh:class :D ]"])
def test_shape_is_skipped_with_a_feature_that_selects_its_nodes(tmp_path, feature):
    results, unsupported = validate(tmp_path, f"{PROPERTY} sh:minCount 3 ; {feature} .", skip_unsupported=True)
    assert results == []
    assert "sh:minCount" in unsupported[1]
