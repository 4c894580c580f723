"""Tests of the table of unit symbols."""

from __future__ import annotations

import re

import pytest

from triplewire.broker.values.units import QUDT_UNIT, UNIT_IRI_BY_SYMBOL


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
    assert UNIT_IRI_BY_SYMBOL[symbol] == QUDT_UNIT + name


def test_no_symbol_is_listed_for_two_units():
    from triplewire.broker.values.units import _SYMBOLS_BY_UNIT

    symbols = [symbol for result in _SYMBOLS_BY_UNIT.values() for symbol in result]
    assert len(symbols) == len(set(symbols))


def test_unit_iris_need_no_percent_encoding():
    assert all(re.fullmatch("[A-Za-z0-9_-]+", iri.removeprefix(QUDT_UNIT)) for iri in UNIT_IRI_BY_SYMBOL.values())
