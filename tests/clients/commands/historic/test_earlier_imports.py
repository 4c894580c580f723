"""A file that is imported again stores no reading a second time unasked, and gives no reading a second time."""

import re
from pathlib import Path

import pytest
from support.import_site import MAPPINGS, SOSA, TARGETS

from triplewire.clients import cli
from triplewire.clients.commands.historic import doubts, earlier_imports

pytestmark = pytest.mark.slow
EDITED_TIME = '"2024-07-01T05:05:00Z"^^<http://www.w3.org/2001/XMLSchema#dateTime>'
TIMES_BY_ROW = """
prefixes: { sosa: "http://www.w3.org/ns/sosa/" }
mappings:
  observation:
    sources: [[a.csv~csv]]
    s: http://example.org/reading/$(id)
    po:
      - [a, sosa:Observation]
      - [sosa:resultTime, $(time), xsd:dateTime]
      - [sosa:hasSimpleResult, $(t), xsd:double]
"""


def run_import(site, source, mapping, *options):
    site.capsys.readouterr()
    code = site.run(source, "--mapping", mapping if "." in mapping else f"{mapping}.toml", "--no-spark", *options)
    site.output = site.capsys.readouterr().err
    return code


def edit_time(site, old="2024-07-01T05:00:00Z", new=EDITED_TIME):
    pattern = f'?o sosa:resultTime ?t FILTER(STR(?t) = "{old}")'
    site.client.update(
        f"{SOSA} DELETE {{ ?o sosa:resultTime ?t }} INSERT {{ ?o sosa:resultTime {new} }} WHERE {{ {pattern} }}"
    )


@pytest.mark.parametrize("mapping", ["rome", "sensor"])
@pytest.mark.parametrize("target", TARGETS.values(), ids=TARGETS)
def test_corrected_mapping_replaces_the_earlier_import_only_with_consent(site, target, mapping):
    Path("sensor.toml").write_text(MAPPINGS["utc"].replace('{ column = "room" }', '"sensor/hall"'), "utf-8")
    assert run_import(site, "a.csv", "utc", *target) == 0
    wrong = site.read_all()
    assert run_import(site, "a.csv", mapping, "--dry-run", *target) == 0
    assert "import undo" in site.output
    assert run_import(site, "a.csv", mapping, "--force", "--accept-doubts", *target) == 1
    assert site.read_all() == wrong

    assert run_import(site, "a.csv", mapping, "--earlier", "replace", *target) == 0
    corrected = site.read_all()
    assert run_import(site, "a.csv", mapping, *target) == 0
    assert site.run("undo", *site.list_ids()) == 0
    assert site.read_all() == site.compute_result([])
    assert corrected == site.compute_result([("a", mapping)], *target)


@pytest.mark.parametrize("target", [TARGETS["dataset"], TARGETS["history"]], ids=["dataset", "history"])
def test_dry_run_has_no_doubt_if_the_mapping_only_changes_values(site, target):
    Path("tenths.toml").write_text(MAPPINGS["utc"].replace("unit =", "factor = 0.1, unit ="), "utf-8")
    assert run_import(site, "a.csv", "utc", *target) == 0
    assert run_import(site, "a.csv", "tenths", "--dry-run", *target) == 0
    assert "doubt:" not in site.output


@pytest.mark.parametrize("target", [TARGETS["dataset"], TARGETS["history"]], ids=["dataset", "history"])
def test_terminal_replaces_all_imports_of_a_growing_file_and_keeps_other_files(site, target, monkeypatch):
    assert run_import(site, "b.csv", "utc", *target) == 0
    assert run_import(site, "c.csv", "utc", *target) == 0
    with Path("c.csv").open("a") as file:
        file.write("lab,2024-07-01 20:00,1\n")
    assert run_import(site, "c.csv", "utc", *target) == 0
    monkeypatch.setattr(doubts, "is_interactive", lambda: True)
    monkeypatch.setattr("click.prompt", lambda *_, **__: "replace")
    assert run_import(site, "c.csv", "rome", *target) == 0
    assert site.read_all() == site.compute_result([("b", "utc"), ("c", "rome")], *target)


@pytest.mark.parametrize("target", [TARGETS["dataset"], TARGETS["history"]], ids=["dataset", "history"])
def test_option_does_not_replace_the_imports_of_several_mappings(site, target, monkeypatch):
    Path("sensor.toml").write_text(MAPPINGS["utc"].replace('{ column = "room" }', '"sensor/hall"'), "utf-8")
    assert run_import(site, "c.csv", "utc", *target) == 0
    assert run_import(site, "c.csv", "sensor", "--earlier", "keep", *target) == 0
    before = site.read_all()
    assert run_import(site, "c.csv", "rome", "--earlier", "replace", *target) == 1
    assert site.read_all() == before
    assert all(id_ in site.output for id_ in site.list_ids())

    answers = iter(["replace", "keep"])
    monkeypatch.setattr(doubts, "is_interactive", lambda: True)
    monkeypatch.setattr(earlier_imports, "is_interactive", lambda: True)
    monkeypatch.setattr("click.prompt", lambda *_, **__: next(answers))
    assert run_import(site, "c.csv", "rome", "--earlier", "replace", *target) == 0
    assert site.read_all() == site.compute_result([("c", "sensor"), ("c", "rome")], "--earlier=keep", *target)


def test_import_of_one_file_does_not_replace_that_of_several(site):
    assert run_import(site, "[bc].csv", "utc") == 0
    before = site.read_all()
    assert run_import(site, "c.csv", "rome", "--earlier", "replace") == 1
    assert site.read_all() == before
    assert run_import(site, "c.csv", "rome", "--earlier", "keep") == 0
    assert len(site.list_ids()) == 2


def test_import_into_a_stopped_broker_asks_too(site):
    def run(mapping, *options):
        return cli.run(["import", "c.csv", f"--mapping={mapping}.toml", "--no-spark", "--data=stopped", *options])

    assert (run("utc"), run("rome"), run("rome", "--earlier=replace"), run("rome", "--earlier=keep")) == (0, 1, 1, 0)


@pytest.mark.parametrize("edits_value", [False, True])
def test_edited_time_is_replaced_with_consent_and_restored_by_an_undo(site, edits_value):
    assert run_import(site, "c.csv", "utc") == 0
    imported = site.read_all()
    edit_time(site)
    if edits_value:
        pattern = f"?o sosa:resultTime {EDITED_TIME} ; sosa:hasSimpleResult ?v"
        change = "DELETE { ?o sosa:hasSimpleResult ?v } INSERT { ?o sosa:hasSimpleResult 7 }"
        site.client.update(f"{SOSA} {change} WHERE {{ {pattern} }}")
    assert run_import(site, "c.csv", "utc") == 1
    assert run_import(site, "c.csv", "utc", "--force") == 0
    assert site.read_all() == imported

    edit_time(site)
    edited = site.read_all()
    Path("copy.csv").write_text(Path("c.csv").read_text() + "\n")
    assert run_import(site, "copy.csv", "utc", "--force") == 0
    assert site.read_all() == imported
    assert site.run("undo", re.search(r"to undo.*import undo (\w+)", site.output)[1]) == 0
    assert site.read_all() == edited


@pytest.mark.parametrize("order", [(0, 1, 2), (1, 2, 0), (2, 1, 0), (1, 0, 2), (0, 2, 1)])
def test_undos_leave_an_observation_the_time_of_its_last_import(site, order):
    Path("rows.yml").write_text(TIMES_BY_ROW)
    for hour in range(3):
        Path("a.csv").write_text(f"id,time,t\n1,2024-07-01T0{hour}:00:00Z,{hour // 2}\n")
        assert run_import(site, "a.csv", "rows.yml") == 0
    ids, hours = site.list_ids(), {0, 1, 2}
    for hour in order:
        rows = site.client.select(f"{SOSA} SELECT * {{ ?o sosa:resultTime ?t ; sosa:hasSimpleResult ?v }}")
        assert [(int(row["t"].value[12]), float(row["v"].value)) for row in rows] == [(max(hours), max(hours) // 2)]
        assert site.run("undo", ids[hour]) == 0
        hours.remove(hour)
    assert not site.client.ask("ASK { ?s ?p ?o }")
