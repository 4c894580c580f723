"""Tests of how `triplewire import` tells its subcommands from source files."""

from pathlib import Path

import pytest
from support.hand_made_parts import observations, write_parts

from triplewire.clients import cli

SUBCOMMANDS = ("draft", "generate", "parts", "undo")


@pytest.fixture(autouse=True)
def working_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))


@pytest.mark.parametrize("name", SUBCOMMANDS)
def test_subcommand_is_listed_and_has_its_own_help(name, capsys):
    assert cli.run(["import", "--help"]) == 0
    assert capsys.readouterr().out.count(f"\n  {name}  ") == 1
    assert cli.run(["import", name, "-h"]) == 0
    assert capsys.readouterr().out.startswith(f"Usage: triplewire import {name} ")


@pytest.mark.slow
@pytest.mark.parametrize("name", SUBCOMMANDS)
@pytest.mark.parametrize("file", ["{}", "{}/rows.csv"])
@pytest.mark.parametrize(
    "command",
    [
        "import {} --mapping m.toml",
        "import {} --mapping=m.toml",
        "import --mapping m.toml {}",
    ],
)
def test_source_can_have_the_name_of_a_subcommand(name, file, command, capsys):
    assert cli.run(["import", "generate", "--rows", "20", "sample.csv"]) == 0
    assert cli.run(["import", "draft", "sample.csv", "--out", "m.toml"]) == 0
    source = Path(file.format(name))
    source.parent.mkdir(exist_ok=True)
    source.write_text(Path("sample.csv").read_text().replace("S000", "attic"))

    assert cli.run([*command.format(name).split(), "--dry-run"]) == 0
    assert "<http://example.org/sensor/attic>" in capsys.readouterr().out


def test_parts_subcommand_loads_a_folder_named_parts(tmp_path):
    write_parts(tmp_path / "parts", observations(2))
    assert cli.run(["import", "parts", "parts", "--data", "data"]) == 0
    assert any((tmp_path / "data").iterdir())


@pytest.mark.parametrize("sources", [[], ["readings.csv"]])
def test_import_without_a_subcommand_requires_a_mapping(sources, capsys):
    assert cli.run(["import", *sources]) == 2
    assert "'--mapping'" in capsys.readouterr().err
