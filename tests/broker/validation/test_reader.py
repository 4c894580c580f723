"""Reading shapes: the errors for files that are missing, malformed or unsupported."""

from __future__ import annotations

import re

import pytest
from support.validation import SENSOR_SHAPE, ValidatingBroker, write_shapes

from triplewire.broker.config import LimitsConfig, ValidationConfig, load
from triplewire.broker.errors import InvalidSetting
from triplewire.broker.validation.reader import load_shapes


def read(*files, **settings):
    return load_shapes(ValidationConfig(shapes=tuple(map(str, files)), **settings), LimitsConfig())


@pytest.mark.parametrize("content", [None, b"<urn:a> <urn:b>", b"\xff\xfe\xfd"])
def test_file_that_cannot_be_read_is_named(tmp_path, content):
    if content is not None:
        (tmp_path / "site.ttl").write_bytes(content)
    with pytest.raises(InvalidSetting, match=r"site\.ttl"):
        read(tmp_path / "site.ttl")


@pytest.mark.parametrize(
    ("constraint", "name"),
    [
        ('sh:path :p ; sh:minCount "1"', "minCount"),
        ("sh:path :p ; sh:maxCount -1", "maxCount"),
        ("sh:minCount 1", "minCount"),
        ("sh:path :p, :q", "path"),
        ('sh:path "p"', "path"),
        ("sh:path ()", "path"),
        ("sh:path _:loop ] . _:loop sh:inversePath _:loop . [ a :C", "path"),
        ("sh:in _:list ] . _:list rdf:first 1 ; rdf:rest _:list . [ a :C", "in"),
        ("sh:in :a", "in"),
        ('sh:class "C"', "class"),
        ("sh:datatype xsd:string, xsd:integer", "datatype"),
        ("sh:nodeKind sh:Iri", "nodeKind"),
        ("sh:minInclusive :a", "minInclusive"),
        ('sh:pattern "(a"', "pattern"),
        ('sh:pattern "a" ; sh:flags "z"', "pattern"),
        ('sh:closed "yes"', "closed"),
        ("sh:node 1", "node"),
        ("sh:property [ sh:minCount 1 ]", "property"),
        ('sh:severity "high"', "severity"),
        ('sh:targetClass "C"', "targetClass"),
    ],
)
def test_malformed_shape_is_named_with_its_file_and_property(tmp_path, constraint, name):
    with pytest.raises(InvalidSetting, match=rf"shapes\.ttl, .*:Outer, sh:{name}: "):
        read(write_shapes(tmp_path, f":Outer sh:targetNode :a ; sh:node [ {constraint} ] ."))
    loaded = read(tmp_path / "shapes.ttl", skip_unsupported=True)
    assert f":Outer, sh:{name}: " in loaded.unsupported[0]


def test_all_malformed_and_unsupported_parts_are_reported_at_once(tmp_path):
    shapes = " ".join(f':S{number} a sh:NodeShape ; sh:class "C" .' for number in range(30))
    shapes += ':Last a sh:PropertyShape ; sh:path "p" ; sh:minCount "1" ; sh:pattern "(" ; sh:js [] .'
    with pytest.raises(InvalidSetting) as error:
        read(write_shapes(tmp_path, shapes))
    expected = [f":S{number}, sh:class" for number in range(30)]
    expected += [":Last, sh:path", ":Last, sh:minCount", ":Last, sh:pattern", ":Last: sh:js"]
    assert [part for part in expected if f"shapes.ttl, {part}" not in str(error.value)] == []


def test_health_counts_each_skipped_constraint(tmp_path):
    shapes = ':S sh:targetNode :a ; sh:js [], [], [] ; sh:class "C", "D", :E .'
    with ValidatingBroker(tmp_path, shapes, {"skip_unsupported": True}) as broker:
        assert broker.health["skipped"] == 5
        assert broker.list_results() == ["a Class a"]


@pytest.mark.parametrize(
    ("turtle", "feature"),
    [
        (":Shape sh:js [] .", "sh:js"),
        (":Other sh:target [] .", "sh:target"),
        (":Shape sh:property [ sh:path :p ; sh:mincount 1 ] .", "sh:mincount"),
        (":Even a sh:ConstraintComponent ; sh:parameter [ sh:path :even ] . :Shape :even true .", ":even"),
        (":Shape sh:not [ sh:path :p ; sh:node :Shape ] .", "sh:not"),
        ("[] sh:entailment <http://www.w3.org/ns/entailment/RDFS> .", "sh:entailment"),
    ],
)
def test_unsupported_part_stops_the_start_unless_it_may_be_skipped(tmp_path, turtle, feature):
    with pytest.raises(InvalidSetting, match=re.escape(feature)):
        ValidatingBroker(tmp_path, SENSOR_SHAPE + turtle)
    with ValidatingBroker(tmp_path, SENSOR_SHAPE + turtle, {"skip_unsupported": True}) as broker:
        broker.update("INSERT DATA { :s a :Sensor }")
        assert broker.list_results() == ["s MinCount"]
        (entry,) = broker.health["unsupported"]
        assert feature in entry


@pytest.mark.parametrize(
    ("ontology", "declaration"),
    [("<more.ttl>", ""), ("<urn:more>", "<urn:more> a owl:Ontology ."), ("<urn:v2>", "[] owl:versionIRI <urn:v2> .")],
)
def test_import_stops_the_start_unless_its_file_is_listed_or_it_may_be_skipped(tmp_path, ontology, declaration):
    first = str(write_shapes(tmp_path, f"{SENSOR_SHAPE} :o owl:imports {ontology}, sh: ."))
    second = tmp_path / "more.ttl"
    second.write_text(f"PREFIX owl: <http://www.w3.org/2002/07/owl#> {declaration} <urn:a> <urn:p> 1 .")
    with pytest.raises(InvalidSetting, match="owl:imports"):
        read(first)
    assert len(read(first, skip_unsupported=True).unsupported) == 1
    assert not read(first, second).unsupported


def test_shapes_in_a_misspelled_namespace_stop_the_start(tmp_path):
    with pytest.raises(InvalidSetting, match="target"):
        read(write_shapes(tmp_path, ":S <https://www.w3.org/ns/shacl#targetClass> :C ."))


@pytest.mark.parametrize("condition", ["REGEX(STR($this), 'a(?!b)')", "COUNT(?o) > 1"])
def test_sparql_constraint_that_can_never_match_stops_the_start(tmp_path, condition):
    turtle = f':S sh:targetClass :C ; sh:sparql [ sh:select "SELECT $this {{ $this ?p ?o FILTER({condition}) }}" ] .'
    with pytest.raises(InvalidSetting, match="sh:sparql"):
        read(write_shapes(tmp_path, turtle))


def test_rules_and_deactivated_shapes_are_ignored(tmp_path):
    turtle = """:Shape sh:rule [ sh:subject sh:this ] .
        :Off sh:deactivated true ; sh:target [] ."""
    assert not read(write_shapes(tmp_path, SENSOR_SHAPE + turtle)).unsupported


def test_class_is_its_own_target_also_through_a_metaclass(tmp_path):
    shapes = """:Sensor a owl:Class ; sh:nodeKind sh:Literal .
        :Meta rdfs:subClassOf rdfs:Class . :Room a :Meta, sh:NodeShape ; sh:nodeKind sh:Literal ."""
    with ValidatingBroker(tmp_path, shapes) as broker:
        broker.update("INSERT DATA { :s a :Sensor . :r a :Room }")
        assert broker.list_results() == ["r NodeKind r", "s NodeKind s"]


def test_blank_nodes_of_two_files_are_distinct(tmp_path):
    files = []
    for name in "ab":
        (tmp_path / name).mkdir()
        files.append(write_shapes(tmp_path / name, f"_:shape sh:targetNode :a ; sh:path :{name} ."))
    assert len(read(*files).shapes) == 2


def test_long_list_is_read_and_deep_nesting_is_refused(tmp_path):
    members = " ".join(map(str, range(3000)))
    with ValidatingBroker(tmp_path, f"[] sh:targetNode 2999, :a ; sh:in ( {members} ) .") as broker:
        assert broker.list_results() == ["a In a"]
    chain = " ".join(f":S{number} sh:node :S{number + 1} ." for number in range(60))
    with pytest.raises(InvalidSetting, match="nested"):
        read(write_shapes(tmp_path, f":S0 sh:targetNode :a . {chain}"))


def test_too_deep_nesting_can_be_skipped(tmp_path):
    chain = " ".join(f":S{number} sh:node :S{number + 1} ." for number in range(420))
    shapes = f":S0 sh:targetNode :a ; sh:class :C . :Top sh:targetNode :b ; sh:not :S1 . :S420 sh:class :C . {chain}"
    with ValidatingBroker(tmp_path, shapes, {"skip_unsupported": True}) as broker:
        assert broker.list_results() == ["a Class a"]


@pytest.mark.parametrize(
    ("overrides", "setting"),
    [
        (["validation.refuse=true"], "validation.refuse"),
        (["validation.shapes=a.ttl", "validation.graphs=rooms"], "validation.graphs"),
        (
            ["validation.shapes=a.ttl", "store.query_endpoint=http://a.test/", "store.update_endpoint=http://a.test/"],
            "validation.shapes",
        ),
    ],
)
def test_conflicting_settings_are_refused(overrides, setting):
    with pytest.raises(InvalidSetting, match=setting):
        load(overrides=overrides)
