"""Settings that have not changed keep the digests that version 0.8.0 has stored, or shares with other brokers.

Never change an expected value here. If a test fails, leave the new setting out of the digest while it has its default.
"""

from __future__ import annotations

import json
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from triplewire.broker.config import load
from triplewire.broker.config.described_settings import describe_settings
from triplewire.broker.server.parts.connectors import ConnectorsPart
from triplewire.broker.server.settings.checking import check_settings
from triplewire.clients.historic.mappings import read_mapping
from triplewire.clients.historic.parts.output import hash_mapping_plan
from triplewire.gates.connectors.fingerprints import compute_fingerprints
from triplewire.gates.connectors.names import list_configured_connectors

SETTINGS = """
store.data = "data"
inference.rules = ["rdfs-plus"]
validation.shapes = ["shapes.ttl"]
triggers.copy.update = "INSERT { ?s ex:copy ?o } WHERE { ?s ex:original ?o }"
retention.old = { time_property = "ex:at", max_age = "30d" }
alarms.warm = { query = "SELECT * { ?s ex:t ?t }", key = "s", when = "?t > 30", for = "5m" }
summaries.count = { query = "CONSTRUCT { ex:all ex:has ?s } WHERE { ?s ex:t ?t }", every_s = 5 }
updates.rename = { update = "INSERT DATA { ex:a ex:name ?name }", types.name = "xsd:string" }
outputs.pager = { url = "https://pager.example.org/hook", query = "SELECT * { ?s ex:t ?t }", key = "s" }

[inputs.listed]
url = "mqtt://mqtt.example.org/sensors/+"
sensor = "$topic.2"
values = ["temperature", "humidity"]
history = "readings"

[inputs.detailed]
receive = true
sensor = "id"
time = "at"
zone = "Europe/Oslo"
values.energy = { path = ["total", "sum"], unit = "kWh", range = [0, 1e6] }

[inputs.long]
url = "mqtt://mqtt.example.org/doors"
update = "INSERT DATA { ?door ex:open ?open }"
types = { door = "ex:door/{}", open = "xsd:boolean" }
bindings = { door = "id", open = "open" }

[inputs.profile]
receive = true
jsap = "app.jsap"
id = "SET"
bindings.n = "n"
"""
PROFILE = {"updates": {"SET": {"sparql": "INSERT DATA { <urn:s> <urn:n> ?n }", "forcedBindings": {"n": {}}}}}
MAPPING = """
base = "http://example.org/"
sensor = { column = "station" }
source = { name = "rows", format = "dataframe" }
time = { column = "time", zone = "Europe/Oslo" }
observation = [
  { property = "temperature", value = "temp", unit = "°C", factor = 0.1 },
  { property = { column = "kind", names = { a = "state" } }, value = "value", datatype = "mixed" },
  { property = "open", value = "open", datatype = "boolean" },
]
description = [{ sensor = { column = "station" }, label = "name", latitude = "lat", longitude = "lon" }]
"""


@pytest.fixture
def checked(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("shapes.ttl").write_text("PREFIX sh: <http://www.w3.org/ns/shacl#> [] sh:targetClass <urn:C> .")
    Path("app.jsap").write_text(json.dumps(PROFILE))
    Path("broker.toml").write_text(SETTINGS)
    return check_settings(load(Path("broker.toml"), environment={}))


def test_shared_digests(checked):
    assert checked.shared_digests == {
        "inference": "9cd7c6b0e7f67fd55514e3a97735ca6e",
        "validation": "ac4cf5dc6f74b08c35da323818a6d391",
        "triggers.copy": "fce3e518bf341b94668877174ee49ed6",
        "alarms.warm": "4408a857f590d8941d5b08b4e8a22709",
        "retention.old": "09e0aabc3cc900b8433d547c308fa5b3",
        "updates.rename": "ee91cacaa2504e8a9ae7de0cf4d22a16",
        "summaries.count": "57c653cf9e0f96d3a070d1585e148cde",
        "outputs.pager": "31f0c836226df7dcd49c1978b2c1ad2d",
        "inputs.listed": "00cab24bf4e7941fa6b2aefcb4f90b1d",
        "inputs.detailed": "060bec41b39adbc56d2176e0eb9516ae",
        "inputs.long": "cd03ecb930016156d67a43e6368f8a93",
        "inputs.profile": "5af6688549b90115195302ce23fd18d5",
    }


def test_shared_digest_of_a_rule_with_blank_nodes_and_a_triple_term(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    where = "?a <urn:p> [ <urn:q> ?b ], _:x, <<( <urn:s> <urn:p> 1 )>>"
    Path("rules.rq").write_text(f"CONSTRUCT {{ ?a <urn:r> ?b }} WHERE {{ {where} }}")
    Path("broker.toml").write_text('inference.rules = ["rules.rq"]')
    checked = check_settings(load(Path("broker.toml"), environment={}))
    assert checked.shared_digests == {"inference": "9635f958c16ae2bf238a81cc89d03684"}  # as in version 2.0.0


def test_digests_of_conversions(checked):
    assert {name: converter.digest for name, converter in checked.sections[ConnectorsPart].items()} == {
        "listed": "84624e391f7e8b1cca2b49d0a8ad775f",
        "detailed": "2fb897016b4b3f4a2299fcc4dd4a9cae",
        "long": "6f2d00939ff0e2af90ba5403c165bcb3",
        "profile": "659b758cdca4beaa1e9d34cf79c27e0d",
    }


def test_fingerprints_of_connectors(checked):
    connectors = list_configured_connectors(checked.config)
    assert {name.name: compute_fingerprints(name, config)[-1] for name, config in connectors.items()} == {
        "pager": "b5fd8287531147586f4cbc46669c5e47",
        "listed": "96e258b687c1d91a03545a9b2d7fa2e7",
        "detailed": "f9ac1b9c3703af6d4a25e41cd19d5d97",
        "long": "7be73d4abcadabaeb0382c968acf9762",
        "profile": "899a9161869c598610a7a6a665d3b7e1",
    }


def test_hash_of_a_mapping(tmp_path):
    (tmp_path / "mapping.toml").write_text(MAPPING)
    assert hash_mapping_plan(read_mapping(tmp_path / "mapping.toml"))[:32] == "29f7e55745906748ab970f807b1a725f"


def test_nested_setting_counts_only_if_it_is_set():
    @dataclass(frozen=True)
    class Entry:
        first: int = 0
        later: int = 0

    @dataclass(frozen=True)
    class Section:
        entries: dict[str, Entry] = field(default_factory=dict)

    section = Section({"a": Entry(first=1), "b": Entry(later=2)})
    assert describe_settings(section) == {"entries": {"a": {"first": 1}, "b": {"later": 2}}}
