"""The prefixes that an input in the short form declares."""

import pytest

from triplewire.broker import config
from triplewire.broker.config.problems import list_problems
from triplewire.broker.errors import ConfigError
from triplewire.broker.server.settings.checking import check_settings
from triplewire.broker.values.namespaces import STANDARD_PREFIXES

INPUT = 'inputs.a = {receive = true, sensor = "id", values = ["t"]}\n'


@pytest.fixture
def load_prefixes(tmp_path):
    def load(text):
        (tmp_path / "broker.toml").write_text(text)
        return config.load(tmp_path / "broker.toml", check_remainder=check_settings).sparql.prefixes

    return load


def test_input_declares_the_prefixes_of_its_vocabulary(load_prefixes):
    assert load_prefixes(INPUT) == STANDARD_PREFIXES | {
        "ex": "http://example.org/",
        "sensor": "http://example.org/sensor/",
        "gsp": "http://www.opengis.net/ont/geosparql#",
        "h": "urn:triplewire:history:",
        "tw": "urn:triplewire:",
    }


def test_declared_prefixes_take_precedence_and_sensor_follows_ex(load_prefixes):
    prefixes = load_prefixes(INPUT + 'sparql.prefixes = {ex = "urn:site:", h = "urn:house:"}')
    assert [prefixes[name] for name in ("ex", "sensor", "h")] == ["urn:site:", "urn:site:sensor/", "urn:house:"]


@pytest.mark.parametrize(
    "text", ["", 'inputs.a = {receive = true, update = "CLEAR DEFAULT"}', INPUT.replace("}", ', base = "urn:site:"}')]
)
def test_other_settings_declare_nothing(load_prefixes, text):
    assert load_prefixes(text) == STANDARD_PREFIXES


@pytest.mark.parametrize(
    "text",
    [
        INPUT.replace("sensor", "sensr") + 'alarms.a = {query = "SELECT * {?s ex:t ?t}", key = "s", when = "?t > 1"}',
        INPUT + "sparql = 1",
        INPUT + "sparql.prefixes = 1",
        "inputs.a = 1",
    ],
)
def test_one_mistake_gives_one_problem(load_prefixes, text):
    with pytest.raises(ConfigError) as raised:
        load_prefixes(text)
    assert len(list_problems(raised.value)) == 1
