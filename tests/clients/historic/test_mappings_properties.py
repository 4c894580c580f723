"""Property tests that any mapping file gives a complete plan or a `MappingError`, and never another exception."""

from __future__ import annotations

import copy
import tomllib
from pathlib import Path
from typing import Any

from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from pyoxigraph import BlankNode, Literal, NamedNode, RdfFormat, Triple, parse, serialize
from support.examples import examples
from support.rml_case import cases

from triplewire.clients.historic.errors import MappingError, MappingProblemCollector
from triplewire.clients.historic.mappings import read_mapping
from triplewire.clients.historic.plan import MappingPlan
from triplewire.clients.historic.short_mapping.table import ConfigTable

EXAMPLE = Path(__file__).parents[3] / "conf" / "historic" / "seattle-temps.toml"
SHORT_MAPPING = tomllib.loads(EXAMPLE.read_text(encoding="utf-8")) | {
    "procedure": {"column": "p", "names": {"a": "ex:a"}},
    "graph": {"template": "g/{g}"},
}
ANY_VALUE = st.one_of(
    st.none(),
    st.booleans(),
    st.integers(),
    st.floats(),
    st.text(max_size=5),
    st.just([]),
    st.just({}),
    st.just([{}]),
)
PROPERTY_SETTINGS = settings(
    max_examples=examples(300), deadline=None, suppress_health_check=[HealthCheck.function_scoped_fixture]
)
MAPPINGS = sorted({case.files["mapping.ttl"] for case in cases() if not case.is_error})
TERMS = st.sampled_from(
    [
        BlankNode("other"),
        Literal("x"),
        Literal("{x"),
        Literal("$..x"),
        Literal("5", datatype=NamedNode("http://www.w3.org/2001/XMLSchema#integer")),
        NamedNode("http://w3id.org/rml/Literal"),
        NamedNode("http://w3id.org/rml/defaultGraph"),
        NamedNode("http://example.com/base/TriplesMap1"),
    ]
)
PROPERTIES = st.sampled_from(
    [
        f"http://w3id.org/rml/{name}"
        for name in ("reference", "template", "constant", "language", "datatype", "source", "graph")
    ]
    + [
        f"http://w3id.org/rml/{name}"
        for name in ("subject", "object", "joinCondition", "parentTriplesMap", "iterator", "path")
    ]
    + [
        "http://www.w3.org/ns/csvw#dialect",
        "http://www.w3.org/ns/r2rml#tableName",
        "http://www.w3.org/ns/r2rml#clas",
    ]
).map(NamedNode)


def list_key_paths(value: Any, path: tuple[str | int, ...] = ()) -> list[tuple[str | int, ...]]:
    """Return the path of every value in a document."""
    inner = value.items() if isinstance(value, dict) else enumerate(value) if isinstance(value, list) else ()
    return [path, *(child_path for key, child in inner for child_path in list_key_paths(child, (*path, key)))]


def read_plan_or_error(path: Path) -> MappingPlan | str:
    """Return the plan of a mapping file, or its error message."""
    try:
        return read_mapping(path)
    except MappingError as error:
        return str(error)


def set_at_path(document: Any, path: tuple[str | int, ...], value: Any) -> None:
    for step in path[:-1]:
        document = document[step]
    document[path[-1]] = value


@PROPERTY_SETTINGS
@given(st.sampled_from(list_key_paths(SHORT_MAPPING)[1:]), ANY_VALUE, st.text("abc", max_size=3))
def test_any_value_in_short_mapping_gives_plan_or_mapping_error(monkeypatch, path, value, more):
    document = copy.deepcopy(SHORT_MAPPING)
    set_at_path(document, path, value)
    if more and path[:-1]:
        set_at_path(document, (*path[:-1], more) if isinstance(path[-1], str) else path, value)
    monkeypatch.setattr("triplewire.clients.historic.short_mapping.mapping_file.parse_toml", lambda _: document)
    result = read_plan_or_error(EXAMPLE)
    assert isinstance(result, MappingPlan) or str(EXAMPLE) in result


@PROPERTY_SETTINGS
@given(st.data())
def test_any_changed_rml_triple_gives_consistent_plan_or_mapping_error(tmp_path, data):
    document = data.draw(st.sampled_from(MAPPINGS))
    triples = [
        Triple(quad.subject, quad.predicate, quad.object)
        for quad in parse(document, format=RdfFormat.TURTLE, base_iri="http://example.com/base/")
    ]
    for _ in range(data.draw(st.integers(1, 3))):
        place = data.draw(st.integers(0, len(triples) - 1))
        triple = triples[place]
        triples[place] = data.draw(
            st.one_of(
                st.sampled_from(triples),
                TERMS.map(lambda term, triple=triple: Triple(triple.subject, triple.predicate, term)),
                PROPERTIES.map(lambda word, triple=triple: Triple(triple.subject, word, triple.object)),
            )
        )
    path = tmp_path / "mapping.ttl"
    path.write_bytes(serialize(triples, format=RdfFormat.TURTLE))
    result = read_plan_or_error(path)
    if isinstance(result, str):
        assert str(path) in result
        return
    names = {source.name for source in result.sources}
    assert all(rule.source_name in names for rule in result.rules)
    assert all(rule.join is None or rule.join.parent_source_name in names for rule in result.rules)


@PROPERTY_SETTINGS
@given(st.dictionaries(st.text(max_size=3), ANY_VALUE, max_size=4), st.text(max_size=3))
def test_table_getters_return_the_requested_type_for_any_value(values, name):
    table = ConfigTable(values, "", MappingProblemCollector("f.toml"))
    assert isinstance(table.get_string(name), str)
    assert isinstance(table.get_boolean(name, default=True), bool)
    assert all(isinstance(text, str) for text in table.get_strings(name))
    assert all(isinstance(inner, ConfigTable) for inner in [table.get_table(name), *table.get_tables(name)])
    table.reject_unknown_keys()
