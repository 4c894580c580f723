"""The warning about a history whose query is a cross product, which needs no data."""

from __future__ import annotations

import pytest

from triplewire.clients import cli


def build_query(second_subject):
    return f"SELECT * {{ ?sensor <urn:t> ?t . {second_subject} <urn:at> ?at }}"


@pytest.mark.parametrize(("second_subject", "count"), [("?sensor", 0), ("?senser", 1)])
def test_check_warns_only_if_nothing_links_the_patterns(tmp_path, capsys, second_subject, count):
    file = tmp_path / "broker.toml"
    file.write_text(f'history.t = {{ query = "{build_query(second_subject)}", key = "sensor", value = "t" }}')
    assert cli.run(["check", str(file), "--data", str(tmp_path / "data")]) == 0
    assert capsys.readouterr().err.count("history.t.query") == count


@pytest.mark.slow
def test_first_start_logs_the_warning(reloadable, tmp_path):
    history = {"t": {"query": build_query("?senser"), "key": "sensor", "value": "t"}}
    broker = reloadable("--data", tmp_path / "data", history=history)
    assert any("WARNING" in line and "history.t.query" in line for line in broker.running.log.splitlines())
