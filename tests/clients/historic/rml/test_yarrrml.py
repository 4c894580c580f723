"""Tests of translating YARRRML to RML."""

from __future__ import annotations

import pytest
from support.plain_mapping import map_rows, map_sources

from triplewire.clients.historic.errors import MappingError
from triplewire.clients.historic.mappings import read_mapping

TYPE = "<http://www.w3.org/1999/02/22-rdf-syntax-ns#type>"
XSD = "http://www.w3.org/2001/XMLSchema#"
PEOPLE = """
prefixes:
  ex: "http://example.com/"
sources:
  people: [people.csv~csv]
mappings:
  person:
    sources: people
    s: ex:person/$(id)
    graphs: ex:g
    po:
      - [a, [foaf:Person, ex:Member]]
      - [foaf:name, $(name), no~lang]
      - [ex:age, $(age), xsd:integer]
      - [foaf:homepage, $(page)~iri]
      - predicates: [rdfs:label, ex:shown]
        objects:
          - value: "$(name) {$(id)}"
          - [fixed, ex:kind]
"""


def read_yarrrml(folder, text, name="m.yml"):
    (folder / name).write_text(text, encoding="utf-8")
    return read_mapping(folder / name)


def test_yarrrml_shorthands_give_types_language_tags_datatypes_and_iris(tmp_path):
    row = {"id": "1", "name": "Ann", "age": "007", "page": "http://ann.example/"}
    lines, rejections = map_rows([row], read_yarrrml(tmp_path, PEOPLE))
    start, end = "<http://example.com/person/1>", " <http://example.com/g> ."
    foaf = "http://xmlns.com/foaf/0.1/"
    labels = ('"Ann {1}"', '"fixed"^^<http://example.com/kind>')
    predicate_objects = [
        f"{TYPE} <{foaf}Person>",
        f"{TYPE} <http://example.com/Member>",
        f'<{foaf}name> "Ann"@no',
        f'<http://example.com/age> "7"^^<{XSD}integer>',
        f"<{foaf}homepage> <http://ann.example/>",
        *(f"<http://www.w3.org/2000/01/rdf-schema#label> {label}" for label in labels),
        *(f"<http://example.com/shown> {label}" for label in labels),
    ]
    assert (lines, rejections) == ({f"{start} {pair}{end}" for pair in predicate_objects}, [])


def test_yarrrml_equal_condition_joins_sources_even_if_parent_parameter_comes_first(tmp_path):
    text = """
mappings:
  work:
    sources: [[work.json~jsonpath, "$.works[*]"]]
    s: http://e/book/$(nr)
    po:
      - p: http://e/by
        o:
          mapping: person
          condition:
            function: equal
            parameters: [[str1, $(id), o], [str2, $(author.id), s]]
  person:
    sources:
      - access: people.txt
        referenceFormulation: csv
        delimiter: ";"
    s: http://e/person/$(id)
"""
    mapping = read_yarrrml(tmp_path, text, "m.yarrrml")
    works, people = mapping.sources
    assert (works.iterator, works.path) == ("$.works[*]", str(tmp_path / "work.json"))
    assert (people.delimiter, people.format) == (";", "csv")
    rows = {works.name: [{"nr": 1, "author": {"id": "b"}}], people.name: [{"id": "a"}, {"id": "b"}]}
    assert map_sources(rows, mapping)[0] == {"<http://e/book/1> <http://e/by> <http://e/person/b> ."}


def test_yarrrml_with_several_sources_and_subjects_gives_triples_for_each_combination(tmp_path):
    text = """
base: http://b/
mappings:
  m:
    sources: [a.csv~csv, b.csv~csv]
    subjects: [x/$(id), y/$(id)]
    po: [[p, $(v)]]
"""
    mapping = read_yarrrml(tmp_path, text)
    rows = {"a.csv": [{"id": "1", "v": "a"}], "b.csv": [{"id": "2", "v": "b"}]}
    assert map_sources(rows, mapping)[0] == {
        f'<http://b/{letter}/{number}> <http://b/p> "{value}" .'
        for letter in "xy"
        for number, value in ((1, "a"), (2, "b"))
    }


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("mappings: [", "m.yml: invalid YAML: while parsing"),
        ("- a", "m.yml: invalid YARRRML: there must be mappings"),
        ("mappings: {m: {s: http://e/1}}", "mappings.m.sources: the mapping has no source"),
        ("mappings: {m: {sources: x, s: http://e/1}}", "mappings.m.sources: 'x' is not one of"),
        ("mappings: {m: {sources: a.csv~csv}}", "needs subjects"),
        ("mappings: {m: {sources: a.csv~csv, s: 'exx:$(id)'}}", "the prefix exx: is not known"),
        (
            "mappings: {m: {sources: a.xml~xpath, s: http://e/1, po: [[a, http://e/T]]}}",
            "XPath is not supported",
        ),
        (
            "mappings: {m: {sources: a.csv~csv, s: http://e/1, po: [{p: a, o: {function: f:g}}]}}",
            r"predicateobjects\[1\].objects.function: is not supported: functions can't be called",
        ),
        (
            "mappings: {m: {sources: a.csv~csv, s: http://e/1, pos: []}}",
            "pos: is not a valid key; did you mean po",
        ),
    ],
)
def test_invalid_yarrrml_is_reported_with_its_key_path(tmp_path, text, message):
    with pytest.raises(MappingError, match=message):
        read_yarrrml(tmp_path, text)


@pytest.mark.parametrize(
    "keys",
    [
        "sources: a.csv~csv, g: urn:g, po: [[a, urn:T]]",
        "sources: a.csv~csv, s: {function: f}, po: [[a, urn:T]]",
        "s: urn:s, g: urn:g, po: [[a, urn:T]]",
        "sources: a.csv~csv, s: urn:s, g: {function: f}, po: [[a, urn:T]]",
        "sources: a.csv~csv, s: urn:s, po: [{p: {function: f}, o: x, g: urn:g}]",
        "sources: a.csv~csv, s: urn:s, po: [{p: a, o: {mapping: other}, g: urn:g}]",
    ],
)
def test_one_mistake_does_not_make_other_keys_invalid(tmp_path, keys):
    with pytest.raises(MappingError) as error:
        read_yarrrml(tmp_path, f"mappings: {{m: {{{keys}}}}}")
    assert len(str(error.value).splitlines()) == 1


def read_join(folder, parameters):
    condition = f"{{function: equal, parameters: [{parameters}]}}"
    pair = f"{{p: a, o: {{mapping: m, condition: {condition}}}}}"
    (rule,) = read_yarrrml(folder, f"mappings: {{m: {{sources: a.csv~csv, s: urn:s, po: [{pair}]}}}}").rules
    return rule.join.child_parent_key_pairs


@pytest.mark.parametrize(
    ("parameters", "expected"),
    [
        ("[str2, $(b)], [str1, $(a)]", "[str1, $(a)], [str2, $(b)]"),
        ("[str1, $(a), s], [str2, x, s]", "[str1, $(a)], [str2, x]"),
        ("[str1, $(b), o], [str2, x, o]", "[str1, x], [str2, $(b)]"),
        ("[str1, x, o], [str2, $(b), o]", "[str1, x], [str2, $(b)]"),
    ],
)
def test_each_field_of_a_join_is_read_from_its_own_side(tmp_path, parameters, expected):
    assert read_join(tmp_path, parameters) == read_join(tmp_path, expected)


def test_join_of_two_fields_of_one_side_is_refused(tmp_path):
    with pytest.raises(MappingError, match="same source"):
        read_join(tmp_path, "[str1, $(a), s], [str2, $(b), s]")


def test_escaped_tab_and_redundant_datatype_are_accepted(tmp_path):
    text = r"""
mappings:
  m:
    sources: [{access: a.tsv, referenceFormulation: csv, delimiter: '\t'}]
    s: urn:s
    po: [{p: urn:p, o: {value: $(v), language: en, datatype: rdf:langString}}]
"""
    mapping = read_yarrrml(tmp_path, text)
    assert mapping.sources[0].delimiter == "\t"
    assert map_rows([{"v": "x"}], mapping)[0] == {'<urn:s> <urn:p> "x"@en .'}
