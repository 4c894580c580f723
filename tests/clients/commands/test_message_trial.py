"""`triplewire check --input`."""

from __future__ import annotations

import io
import sys

import pytest

from triplewire.clients import cli

SETTINGS = """
[inputs.short]
url = "mqtt://127.0.0.1:1/devices/+"
sensor = "$topic.2"
values = {temperature = {path = "data.t", range = [0, 50]}, door = "data.door"}
history = "readings"

[inputs.long]
url = "kafka://127.0.0.1:1/devices"
update = "INSERT DATA { ?sensor <urn:value> ?value }"
bindings = {sensor = "$key", value = "data.t"}
types = {sensor = "urn:sensor:{}", value = "xsd:decimal"}
"""
SHORT = ("--input", "short", "--topic", "devices/park")


@pytest.fixture
def check(tmp_path, monkeypatch, capsys):
    """Try a message, check that no file is written, and return the exit code, the output and the errors."""
    monkeypatch.chdir(tmp_path)
    path = tmp_path / "broker.toml"
    path.write_text(SETTINGS)

    def run(message, *options):
        monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(message.encode())))
        exit_code = cli.run(["check", str(path), *options])
        assert list(tmp_path.iterdir()) == [path]
        return exit_code, *capsys.readouterr()

    return run


@pytest.mark.parametrize("options", [SHORT, ("--input", "long", "--key", "park", "--data", "data")])
def test_readings_are_printed_in_either_form(check, options):
    exit_code, output, _ = check('{"data": {"t": 21.5}}', *options)
    assert exit_code == 0
    assert "park" in output
    assert "21.5" in output.split()


def test_bad_value_fails_the_command_beside_the_good_ones(check):
    exit_code, output, errors = check('{"data": {"t": 99, "door": "OPEN\\u009b"}}', *SHORT)
    assert exit_code == 1
    assert "OPEN" in output
    assert "\x9b" not in output
    assert "temperature" not in output
    assert "data.t" in errors


def test_filtered_message_fails_the_command_and_lists_its_paths(check):
    exit_code, output, errors = check('{"body": {"t": 1}}', *SHORT, "--set", "inputs.short.filters=true")
    assert (exit_code, output) == (1, "")
    assert "body.t" in errors


@pytest.mark.parametrize("options", [SHORT[:2], SHORT[2:], (*SHORT[:3], "device/park"), ("--input", "other")])
def test_wrong_input_or_topic_is_a_usage_error(check, options):
    assert check("{}", *options, "--data", "data")[0] == 2
