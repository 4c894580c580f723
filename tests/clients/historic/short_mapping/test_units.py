"""Tests of the table of unit symbols."""

from __future__ import annotations

import re

import pytest

from triplewire.clients.historic.short_mapping.units import (
    SYMBOLS,
    UNIT,
)


@pytest.mark.parametrize(
    ("symbol", "name"),
    [
        ("°C", "DEG_C"),
        ("%", "PERCENT"),
        ("hPa", "HectoPA"),
        ("m/s", "M-PER-SEC"),
        ("W/m2", "W-PER-M2"),
        ("mm", "MilliM"),
    ],
)
def test_common_symbols_map_to_qudt_units(symbol, name):
    assert SYMBOLS[symbol] == UNIT + name


def test_no_symbol_is_listed_for_two_units():
    from triplewire.clients.historic.short_mapping.units import _NAMES

    symbols = [symbol for result in _NAMES.values() for symbol in result]
    assert len(symbols) == len(set(symbols))


def test_unit_iris_need_no_percent_encoding():
    assert all(re.fullmatch("[A-Za-z0-9_-]+", iri.removeprefix(UNIT)) for iri in SYMBOLS.values())
