"""`check --data` names a declared derived datatype that none of the stored values has."""

from __future__ import annotations

import pytest
from support.reloading import write_settings

from triplewire.clients import cli

MARK = "INSERT { ?s <urn:seen> true } WHERE { %s }"
BY_ID = MARK % "?s <urn:id> ?id"
XSD_INT = "<http://www.w3.org/2001/XMLSchema#int>"


@pytest.fixture
def check(tmp_path, capsys):
    """Store some triples, check the settings with that data, and return the warnings."""

    def run(triples, **sections):
        data, settings, file = tmp_path / "data", tmp_path / "broker.toml", tmp_path / "data.ttl"
        if triples:
            file.write_text(triples)
            assert cli.run(["load", str(file), "--data", str(data)]) == 0
        write_settings(settings, sections)
        capsys.readouterr()
        assert cli.run(["check", str(settings), "--data", str(data)]) == 0
        return capsys.readouterr().err.splitlines()

    return run


@pytest.mark.parametrize(
    ("update", "type_name"),
    [
        (BY_ID, "xsd:int"),
        (MARK % "?s <urn:part>/<urn:id> ?id", "xsd:int"),
        (MARK % "VALUES ?each { ?id } ?s <urn:id> ?each", "xsd:int*"),
        ("INSERT { <urn:a> <urn:id> ?copy } WHERE { BIND(?id AS ?copy) }", "xsd:int"),
        ("DELETE DATA { <urn:a> <urn:id> ?id }", "xsd:int"),
    ],
)
def test_named_update_that_meets_only_the_base_type_is_named(check, update, type_name):
    (warning,) = check("<urn:a> <urn:id> 1 .", updates={"mark": {"update": update, "types": {"id": type_name}}})
    assert all(part in warning for part in ("updates.mark", "?id", "xsd:int,", "<urn:id>"))


def test_input_that_meets_only_the_base_type_is_named(check):
    section = {"receive": True, "update": BY_ID, "bindings": {"id": "id"}, "types": {"id": "xsd:int"}}
    (warning,) = check("<urn:a> <urn:id> 1 .", inputs={"mark": section})
    assert "inputs.mark" in warning


@pytest.mark.parametrize(
    ("triples", "update", "type_name"),
    [
        ("", BY_ID, "xsd:int"),
        (f'<urn:a> <urn:id> 1, "2"^^{XSD_INT} .', BY_ID, "xsd:int"),
        ("<urn:a> <urn:count> 1 .", BY_ID, "xsd:int"),
        ("<urn:a> <urn:id> 1 .", BY_ID, "xsd:integer"),
        ("<urn:a> <urn:id> 1 .", MARK % "?s <urn:id> ?stored FILTER(?stored = ?id)", "xsd:int"),
    ],
)
def test_declaration_that_can_match_is_not_named(check, triples, update, type_name):
    assert not check(triples, updates={"mark": {"update": update, "types": {"id": type_name}}})
