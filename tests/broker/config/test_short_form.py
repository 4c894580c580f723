"""The settings of an input's short form."""

from __future__ import annotations

import re
from dataclasses import replace

import pytest

from triplewire.broker.backup.settings import BackupSettings
from triplewire.broker.config import Config, load
from triplewire.broker.config.connectors import QuantityConfig
from triplewire.broker.config.short_form import find_units, find_value_ranges, get_base
from triplewire.broker.config.toml import as_toml
from triplewire.broker.errors import ConfigError
from triplewire.broker.server.settings.checking import check_settings

INPUT = '[store]\ndata = "data"\n[inputs.a]\nreceive = true\nsensor = "id"\n'
RECORDED = 'values = ["t"]\nhistory = "h"\n'


@pytest.fixture
def read(tmp_path):
    def load_text(text):
        path = tmp_path / "broker.toml"
        path.write_text(text, encoding="utf-8")
        return load(path, environment={})

    return load_text


@pytest.mark.parametrize(
    ("text", "quantity"),
    [
        ('values = ["t"]', QuantityConfig()),
        ('values = "t"', QuantityConfig()),
        ('values.t = "a,b"', QuantityConfig(path=("a,b",))),
        ('values.t = ["a", "b"]', QuantityConfig(path=("a", "b"))),
        ('values.t = {unit = "°C", range = [-1, inf]}', QuantityConfig(unit="°C", range=(-1, float("inf")))),
    ],
)
def test_each_spelling_of_values_is_read_and_printed(read, text, quantity):
    config = read(f'{INPUT}history = "h"\n{text}')
    assert config.inputs["a"].values == {"t": quantity}
    assert read(as_toml(config, Config())) == config


@pytest.mark.parametrize(
    ("text", "setting"),
    [
        ("", "values"),
        ('values = [""]', "inputs.a.values"),
        ("values = [1]", "inputs.a.values"),
        ("values.t = 1", "inputs.a.values.t"),
        ('values.t.units = "V"', "inputs.a.values.t.unit?"),
        ("values.t.range = [2, 1]", "inputs.a.values.t.range"),
        ("values.t.range = [1]", "inputs.a.values.t.range"),
        ("values.t.range = [nan, 1]", "inputs.a.values.t.range"),
        ('value = "t"', "inputs.a.value"),
        ('property = "p"\nvalues.t = "x"', "inputs.a.values.t"),
        (RECORDED + 'update = "CLEAR ALL"', "inputs.a.update"),
        (RECORDED + 'zone = "UTC"', "time"),
        (RECORDED + 'format = "xml"', "inputs.a.format"),
        (RECORDED + 'base = "urn:x"', "inputs.a.base"),
        (RECORDED + 'base = "a b/"', "inputs.a.base"),
        (RECORDED + '[history.h]\nkey = "sensor"', "inputs.a.history"),
        (f'{RECORDED}[inputs.b]\nreceive = true\nsensor = "id"\n{RECORDED}base = "urn:x:"', "inputs.a.history"),
        (f"{RECORDED}[inputs.b]\nreceive = true\n{RECORDED}", "sensor"),
    ],
)
def test_mistake_is_refused_with_its_setting(read, text, setting):
    with pytest.raises(ConfigError, match=re.escape(setting)):
        read(INPUT + text)


@pytest.mark.parametrize(
    ("text", "base"),
    [
        ("", "http://example.org/"),
        ('[sparql.prefixes]\nex = "urn:ex:"', "urn:ex:"),
        ('base = "urn:own:"\n[sparql.prefixes]\nex = "urn:ex:"', "urn:own:"),
    ],
)
def test_history_follows_the_base_and_keeps_its_own_settings(read, text, base):
    config = read(f'{INPUT}{RECORDED}{text}\n[history.h]\nmax_age = "7d"')
    assert get_base(config.inputs["a"], config) == base
    assert f"<{base}reading>" in config.history["h"].query
    assert config.history["h"].max_age == "7d"


def test_backup_knows_a_history_without_a_section(read, tmp_path):
    config = read(INPUT + RECORDED)
    assert BackupSettings.load(tmp_path / "broker.toml", [], None).config.history == config.history


def build_inputs(**settings_by_input):
    sections = (f'[inputs.{name}]\nreceive = true\nsensor = "id"\n{text}\n' for name, text in settings_by_input.items())
    return '[store]\ndata = "data"\n' + "".join(sections)


def test_history_has_the_units_and_ranges_of_all_inputs_with_its_base(read):
    text = build_inputs(
        unnamed='values = {t = {unit = "K", range = [0, 400]}, h = {unit = "%", range = [0, 100]}}',
        naming='values.t = {unit = "°C", range = [-50, 60]}\nhistory = "h"',
        elsewhere='values.t = {unit = "°F"}\nbase = "urn:other:"',
    )
    config = read(text)
    assert find_units("h", config) == {"http://example.org/t": "°C", "http://example.org/h": "%"}
    assert find_value_ranges("h", config) == {"<http://example.org/t>": (-50, 400), "<http://example.org/h>": (0, 100)}
    own_query = read(f'{text}[history.h]\nquery = "SELECT * {{ ?sensor ?property ?value ; <urn:at> ?time }}"')
    assert find_value_ranges("h", own_query) == {"<http://example.org/t>": (-50, 60)}


@pytest.mark.parametrize(
    ("more", "warning_count"),
    [
        ('history = "other"', 1),
        ('history = "h"', 0),
        ('history = "other"\nbase = "urn:other:"', 0),
        ('history = "other"\n[history.other]\nquery = "SELECT * { ?sensor ?property ?value ; <urn:at> ?time }"', 0),
    ],
)
def test_check_warns_of_two_histories_that_get_the_same_readings(read, more, warning_count):
    config = read(build_inputs(a=RECORDED, b=f'values = ["t"]\n{more}'))
    assert len(check_settings(config).warnings) == warning_count


@pytest.mark.parametrize(("history", "expected"), [("", {"<http://example.org/t>": (0, 60)}), ("h", {})])
def test_input_without_values_lifts_the_ranges_only_of_the_history_that_it_names(read, history, expected):
    config = read(build_inputs(a='values.t = {range = [0, 60]}\nhistory = "h"', b='values = ["t"]'))
    inputs = config.inputs | {"b": replace(config.inputs["b"], values={}, history=history)}
    assert find_value_ranges("h", replace(config, inputs=inputs)) == expected
