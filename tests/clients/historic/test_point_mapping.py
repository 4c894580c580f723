"""Tests of the check that a short mapping fits the key of a history."""

import pytest

from triplewire.clients import History
from triplewire.clients.historic.errors import MappingError
from triplewire.clients.historic.mappings import read_mapping
from triplewire.clients.historic.point_mapping import plan_points

TEMPERATURE = '[[observation]]\nproperty = "temperature"\nvalue = "t"\n'
HUMIDITY = '[[observation]]\nproperty = "humidity"\nvalue = "h"\n'
LONG = '[[observation]]\nproperty = { column = "kind" }\nvalue = "v"\n'


@pytest.fixture
def plan(tmp_path):
    def plan(observations, key, source=""):
        path = tmp_path / "mapping.toml"
        path.write_text(
            'base = "http://example.org/"\nsensor = { column = "station" }\n[time]\ncolumn = "time"\n'
            f'[source]\npath = "data.csv"\n{source}\n{observations}'
        )
        return plan_points(read_mapping(path), History("readings", "", key, key, "value", None, None, ()))

    return plan


@pytest.mark.parametrize(
    ("observations", "key", "source"),
    [
        (TEMPERATURE + HUMIDITY, ("property", "sensor"), ""),
        (TEMPERATURE, ("sensor",), ""),
        (f'{TEMPERATURE}sensor = "a"\n{HUMIDITY}sensor = "b"', ("sensor",), ""),
        (LONG, ("sensor", "property"), ""),
        (LONG, ("sensor",), 'keep = { kind = "temperature" }'),
    ],
)
def test_key_that_separates_the_series_is_accepted(plan, observations, key, source):
    assert plan(observations, key, source).key_variables == key


@pytest.mark.parametrize(
    ("observations", "key"),
    [
        (TEMPERATURE + HUMIDITY, ("sensor",)),
        (LONG, ("sensor",)),
        (TEMPERATURE, ("property",)),
        (TEMPERATURE, ("sensor", "feature")),
        (TEMPERATURE, ("room",)),
    ],
)
def test_key_that_the_mapping_lacks_or_that_mixes_series_is_refused(plan, observations, key):
    with pytest.raises(MappingError, match="readings"):
        plan(observations, key)
