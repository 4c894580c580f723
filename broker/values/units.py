"""Unit symbols that occur in sensor files and in the settings of inputs, and their QUDT IRIs (http://qudt.org/vocab/unit/)."""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Iterable
from typing import Final

QUDT = "http://qudt.org/schema/qudt/"
QUDT_UNIT = "http://qudt.org/vocab/unit/"

_SYMBOLS_BY_UNIT: dict[str, tuple[str, ...]] = {
    "DEG_C": ("°C", "℃", "Cel", "*C", "oC", "degC", "deg C", "Deg C", "Degree C", "Grad C", "celsius", "Celsius"),
    "DEG_F": ("°F", "℉", "*F", "degF", "deg F", "Deg F", "fahrenheit", "Fahrenheit"),
    "K": ("K", "kelvin"),
    "PERCENT": ("%", "percent", "pct"),
    "PERCENT_RH": ("%RH", "% RH", "%rh"),
    "PA": ("Pa",),
    "HectoPA": ("hPa",),
    "KiloPA": ("kPa",),
    "MilliBAR": ("mbar",),
    "BAR": ("bar",),
    "PSI": ("psi",),
    "IN_HG": ("inHg", "in Hg"),
    "M-PER-SEC": ("m/s", "m s-1", "m·s⁻¹"),
    "KiloM-PER-HR": ("km/h", "kph"),
    "MI-PER-HR": ("mph", "mi/h"),
    "KN": ("kn", "kt", "knot", "knots"),
    "DEG": ("°", "deg", "degree", "degrees", "Degree", "Degrees", "Grad"),
    "RAD": ("rad",),
    "MilliM": ("mm", "millimetres", "millimeters"),
    "CentiM": ("cm",),
    "M": ("m",),
    "KiloM": ("km",),
    "IN": ("in", "inch"),
    "FT": ("ft",),
    "MilliM-PER-HR": ("mm/h", "mm h-1"),
    "SEC": ("s",),
    "MilliSEC": ("ms",),
    "MIN": ("min",),
    "HR": ("h",),
    "DAY": ("d",),
    "HZ": ("Hz",),
    "KiloHZ": ("kHz",),
    "MegaHZ": ("MHz",),
    "W": ("W",),
    "KiloW": ("kW",),
    "MegaW": ("MW",),
    "W-HR": ("Wh", "W h"),
    "KiloW-HR": ("kWh", "kW h", "kwh", "KWh", "Kwh", "KWH", "kWhs"),
    "MegaW-HR": ("MWh", "MW h"),
    "J": ("J",),
    "KiloJ": ("kJ",),
    "MegaJ": ("MJ",),
    "GigaJ": ("GJ",),
    "V-A": ("VA",),
    "KiloV-A": ("kVA",),
    "V-A_Reactive": ("var", "VAr"),
    "KiloV-A_Reactive": ("kvar", "kVAr"),
    "KiloV-A_Reactive-HR": ("kvarh", "kVArh"),
    "W-PER-M2": ("W/m2", "w/m2", "W/m²", "W/m^2", "W m-2"),
    "KiloW-HR-PER-M2": ("kWh/m2", "kWh/m²", "kWh/m^2", "kWhr/m^2"),
    "LUX": ("lx", "lux"),
    "V": ("V", "Volts", "volts"),
    "MilliV": ("mV",),
    "A": ("A",),
    "MilliA": ("mA",),
    "OHM": ("\u03a9", "\u2126", "ohm", "Ohm"),
    "PPM": ("ppm", "Parts per million"),
    "PPB": ("ppb", "Parts per billion"),
    "MicroGM-PER-M3": (
        "µg/m3",
        "μg/m3",
        "µg/m³",
        "μg/m³",
        "ug/m3",
        "ugm-3",
        "µg/m^3",
        "Micrograms/cubic meter (LC)",
    ),
    "MilliGM-PER-M3": ("mg/m3", "mg/m³", "mgm-3"),
    "GM-PER-M3": ("g/m3", "g/m³"),
    "MilliGM-PER-L": ("mg/L", "mg/l"),
    "KiloGM": ("kg",),
    "GM": ("g",),
    "L": ("L", "l"),
    "M3": ("m3", "m³"),
    "L-PER-SEC": ("L/s", "l/s"),
    "L-PER-MIN": ("L/min", "l/min"),
    "M3-PER-SEC": ("m3/s", "m³/s"),
    "M3-PER-HR": ("m3/h", "m³/h"),
    "M-PER-SEC2": ("m/s2", "m/s²", "m/s^2"),
    "MicroS-PER-CentiM": ("µS/cm", "μS/cm", "uS/cm"),
    "DeciB": ("dB", "db"),
    "PH": ("pH",),
    "UNITLESS": ("1", "unitless"),
    "NUM": ("count",),
}

SYMBOL_BY_UNIT_IRI: dict[str, str] = {QUDT_UNIT + name: symbols[0] for name, symbols in _SYMBOLS_BY_UNIT.items()}

UNIT_IRI_BY_SYMBOL: dict[str, str] = {
    symbol: QUDT_UNIT + name for name, symbols in _SYMBOLS_BY_UNIT.items() for symbol in symbols
}
"""Includes both micro signs (U+00B5, U+03BC) and both ohm signs. Omits ambiguous symbols, such as C (also coulomb)."""

UNIT_BY_AMBIGUOUS_SYMBOL: Final = {"C": "unit:DEG_C", "F": "unit:DEG_F"}
"""Symbols that mean these units only where a unit is expected."""

ASCII_BY_FULL_WIDTH_CHARACTER: Final = {code: code - 0xFEE0 for code in range(0xFF01, 0xFF5F)} | str.maketrans(
    "\u3010\u3011\u3014\u3015", "[][]"
)
# Where only the case distinguishes milli from mega, as in `mw` or `MS`, the symbol stays unknown.
_SYMBOL_BY_LOWERCASE: Final = {
    symbol.lower(): symbol
    for symbol in reversed(UNIT_IRI_BY_SYMBOL)
    if len(symbol) > 1 and not re.match(r"[mM][A-Zs]", symbol)
}


def normalize_unit_symbol(text: str) -> str:
    """Remove the brackets around a symbol, and restore a known symbol that is full-width or all in one case."""
    symbol = text.translate(ASCII_BY_FULL_WIDTH_CHARACTER).strip(" []()")
    for spelling in (symbol, unicodedata.normalize("NFKC", symbol)):
        if spelling in UNIT_IRI_BY_SYMBOL:
            return spelling
    return _SYMBOL_BY_LOWERCASE.get(symbol.lower(), symbol) if symbol.isupper() or symbol.islower() else symbol


def find_unit_iri(symbol: str) -> str:
    """Return the IRI of the unit that a setting states, or an empty string if the symbol is unknown."""
    if symbol in UNIT_BY_AMBIGUOUS_SYMBOL:
        return QUDT_UNIT + UNIT_BY_AMBIGUOUS_SYMBOL[symbol].removeprefix("unit:")
    return UNIT_IRI_BY_SYMBOL.get(normalize_unit_symbol(symbol), "")


def is_same_unit(first_symbol: str, second_symbol: str) -> bool:
    """Check whether two symbols are spellings of one unit, such as `°C` and `Cel`."""
    return _identify_unit(first_symbol) == _identify_unit(second_symbol)


def _identify_unit(symbol: str) -> str:
    # NFKC turns superscripts into digits, and the micro sign into the Greek letter.
    plain_symbol = unicodedata.normalize("NFKC", symbol).replace("\u03bc", "u").replace("^", "")
    return find_unit_iri(symbol) or find_unit_iri(plain_symbol) or plain_symbol


def format_units(iris: Iterable[str]) -> str:
    """Join the symbols of some units for a message."""
    return " and ".join(sorted(SYMBOL_BY_UNIT_IRI.get(iri, iri) for iri in iris))
