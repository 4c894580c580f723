"""Tests that an import replaces an earlier quarantine, and no other file."""

from __future__ import annotations

import json

import pytest

from triplewire.clients import cli
from triplewire.clients.historic.errors import HistoryError
from triplewire.clients.historic.parts.quarantine_folder import write_local_quarantine

ROW = {"file": "file:/a.csv", "line": 2, "source": "a", "reasons": ["bad number"], "why": [], "raw": "x"}
PART = "part-00000-5f0c1b1e-8a55-4a0e-9d53-0f1b6c2d7e11-c000.json"
MAPPING = """
base = "http://e/"
sensor = "s"
source = { path = "in/a.csv" }
time = { column = "at" }
observation = [{ property = "t", value = "t" }]
"""


@pytest.mark.parametrize(
    "earlier_row",
    [
        '{"file":"file:/a.csv","line":3,"source":"a","reasons":["bad line"],"raw":"before rows had a why"}',
        '{"file":"table","source":"table","reasons":["bad line"],"why":[],"raw":"without a line"}',
    ],
)
def test_earlier_quarantine_is_replaced_and_hidden_files_stay(tmp_path, earlier_row):
    for name, text in {PART: earlier_row, "_SUCCESS": "", ".gitignore": "*"}.items():
        (tmp_path / name).write_text(text)
    for _ in range(2):
        write_local_quarantine(tmp_path, [ROW])
        assert [json.loads(file.read_text()) for file in tmp_path.glob("*.json")] == [ROW]
    assert (tmp_path / ".gitignore").exists()


@pytest.mark.parametrize("name", ["notes.txt", PART])
def test_folder_with_another_file_is_refused_and_unchanged(tmp_path, name):
    write_local_quarantine(tmp_path, [ROW])
    (tmp_path / name).write_text('{"file":"a","size":1}\n')
    files = set(tmp_path.iterdir())
    with pytest.raises(HistoryError, match=name):
        write_local_quarantine(tmp_path, [ROW])
    assert set(tmp_path.iterdir()) == files


@pytest.mark.usefixtures("commands_share_session")
@pytest.mark.parametrize("quarantine", ["in", "in/a.csv", "."])
def test_command_refuses_the_place_of_its_source_before_the_job(tmp_path, monkeypatch, capsys, quarantine):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "in").mkdir()
    (tmp_path / "in" / "a.csv").write_text("at,t\n2024-01-01T00:00:00Z,bad\n")
    (tmp_path / "m.toml").write_text(MAPPING)
    assert cli.run(["import", "--mapping=m.toml", "--out=out", "--max-rejected=5", f"--quarantine={quarantine}"]) != 0
    assert "--quarantine" in capsys.readouterr().err
    assert (tmp_path / "in" / "a.csv").exists()
    assert not (tmp_path / "out").exists()
