"""An import replaces nothing unawares: only its own earlier values, or those to which the user has consented."""

import re
import shutil
from pathlib import Path

import pytest
from support.import_site import SOSA, TARGETS

from triplewire.clients import cli
from triplewire.clients.commands.historic import doubts

pytestmark = pytest.mark.slow


def write_readings(path, *values):
    rows = "".join(f"lab,2024-07-01 {hour:02}:00:00.5,{value}\n" for hour, value in enumerate(values))
    Path(path).parent.mkdir(exist_ok=True)
    Path(path).write_text(f"room,time,t\n{rows}")


def run_import(site, path, *options):
    """Return the exit code, and the number of readings that the import has asked about."""
    site.capsys.readouterr()
    code = site.run(path, "--mapping", "utc.toml", "--no-spark", *options)
    site.output = site.capsys.readouterr().err
    return code, sum(map(int, re.findall(r"would overwrite (\d+)", site.output)))


@pytest.mark.parametrize("target", TARGETS.values(), ids=TARGETS)
def test_only_the_same_file_replaces_its_values_without_consent(site, target):
    write_readings("north/export.csv", 1, 2, 3)
    write_readings("south/export.csv", 1, 20, 30, 40)
    assert run_import(site, "north/export.csv", *target) == (0, 0)
    write_readings("north/export.csv", 1, 2, 4)
    assert run_import(site, "north/export.csv", *target) == (0, 0)
    north, ids = site.read_all(), site.list_ids()

    assert run_import(site, "south/export.csv", "--dry-run", *target) == (0, 2)
    assert re.search(r"would replace the \w+ of 2 ", site.output)
    assert run_import(site, "south/export.csv", *target) == (1, 2)
    assert (site.read_all(), site.list_ids()) == (north, ids)

    assert run_import(site, "south/export.csv", "--force", *target) == (0, 2)
    assert site.read_all() != north
    assert run_import(site, "north/export.csv", *target) == (1, 2)  # these values are now the other file's


@pytest.mark.parametrize("target", [TARGETS["dataset"], TARGETS["history"]], ids=["dataset", "history"])
def test_overlap_with_equal_values_and_a_corrected_mapping_need_no_consent(site, target):
    write_readings("june.csv", 1, 2)
    write_readings("july.csv", 1, 2, 3)
    assert run_import(site, "june.csv", *target) == (0, 0)
    assert run_import(site, "july.csv", *target) == (0, 0)
    shutil.move("july.csv", "moved.csv")
    Path("utc.toml").write_text(Path("utc.toml").read_text("utf-8").replace("unit =", "factor = 10, unit ="), "utf-8")
    assert run_import(site, "moved.csv", *target) == (0, 0)
    assert re.search("replaced the result of 3|3 of them replaced", site.output)


@pytest.mark.parametrize("answer", [True, False])
def test_terminal_asks_before_it_overwrites_a_value_that_was_edited(site, monkeypatch, answer):
    write_readings("a.csv", 1)
    run_import(site, "a.csv")
    site.client.update(f"{SOSA} DELETE {{ ?o ?p 1e0 }} INSERT {{ ?o ?p 7e0 }} WHERE {{ ?o ?p 1e0 }}")
    monkeypatch.setattr(doubts, "is_interactive", lambda: True)
    monkeypatch.setattr("click.confirm", lambda *_, **__: answer)
    assert run_import(site, "a.csv") == (not answer, 1)
    assert site.client.ask("ASK { ?o ?p 7e0 }") != answer


def test_parts_of_another_file_need_consent(site):
    for name, value, expected in ("a", 1, 0), ("a", 2, 0), ("b", 3, 1):
        write_readings(f"{name}.csv", value)
        assert cli.run(["import", f"{name}.csv", "--mapping=utc.toml", "--no-spark", f"--out=parts{value}"]) == 0
        assert site.run("parts", f"parts{value}") == expected
    assert site.run("parts", "parts3", "--force") == 0


def test_stopped_broker_is_compared_too(site):
    def run(name, *options):
        return cli.run(["import", name, "--mapping=utc.toml", "--no-spark", "--data=stopped", *options])

    write_readings("a.csv", 1, 2)
    write_readings("b.csv", 1, 3)
    assert (run("a.csv", "--dry-run"), Path("stopped").exists()) == (0, False)
    Path("stopped").mkdir()
    Path("stopped/notes.txt").touch()
    assert (run("a.csv", "--dry-run"), len(list(Path("stopped").iterdir()))) == (0, 1)
    assert run("a.csv") == 0
    site.capsys.readouterr()
    assert run("b.csv", "--dry-run") == 0
    assert "would overwrite 1 " in site.capsys.readouterr().err
    assert (run("b.csv"), run("b.csv", "--force")) == (1, 0)


@pytest.mark.parametrize("target", [TARGETS["dataset"], TARGETS["history"]], ids=["dataset", "history"])
def test_guessed_sensor_neither_joins_nor_overwrites_the_series_of_another_download(site, target):
    def download(*readings):
        rows = "".join(f"2024-07-01T0{hour}:00:00Z,{value}\n" for hour, value in readings)
        Path("export.csv").write_text(f"time,t\n{rows}")

    download((1, 4.5))
    assert cli.run(["import", "draft", "export.csv", "--out", "utc.toml", "--force"]) == 0
    assert run_import(site, "export.csv", *target) == (0, 0)
    download((1, 4.5), (2, 5.5))
    assert run_import(site, "export.csv", *target) == (0, 0)  # The same file has grown.
    fridge = site.read_all()

    download((3, -18.5))
    assert run_import(site, "export.csv", "--dry-run", *target) == (0, 0)
    assert "doubt:" in site.output
    assert run_import(site, "export.csv", "--force", *target) == (1, 0)
    download((1, -18.5))
    assert run_import(site, "export.csv", "--accept-doubts", *target) == (1, 1)
    assert site.read_all() == fridge
    assert run_import(site, "export.csv", "--accept-doubts", "--force", *target) == (0, 1)

    Path("utc.toml").write_text(re.sub("# guess:.*", "", Path("utc.toml").read_text()))
    download((4, -19.5))
    assert run_import(site, "export.csv", *target) == (0, 0)


def test_accepting_a_doubt_overwrites_nothing(site):
    write_readings("a.csv", 1)
    assert run_import(site, "a.csv") == (0, 0)
    before = site.read_all()
    Path("b.csv").write_text("room,time,t\nlab,2024-07-01 00:00:00.5,2\nlab,2024-07-01 00:00:00.5,3\n")
    assert run_import(site, "b.csv", "--force") == (1, 0)
    assert run_import(site, "b.csv", "--accept-doubts") == (1, 1)
    assert site.read_all() == before
    assert run_import(site, "b.csv", "--accept-doubts", "--force") == (0, 1)


def test_import_without_the_wrong_unit_removes_it(site):
    write_readings("a.csv", 1)
    assert run_import(site, "a.csv") == (0, 0)
    with_unit = site.read_all()
    Path("utc.toml").write_text(re.sub(', unit = "[^"]*"', "", Path("utc.toml").read_text("utf-8")))
    assert run_import(site, "a.csv") == (0, 0)
    assert not site.client.ask("ASK { ?s <http://qudt.org/schema/qudt/unit> ?unit }")
    assert site.run("undo", re.search(r"import undo (\w+)", site.output.partition("to undo")[2])[1]) == 0
    assert site.read_all() == with_unit
