"""Describes settings for a digest that is stored, or that brokers of different versions compare.

A setting that has its default is left out, at any depth. So a new setting changes no digest until someone uses it.
"""

from __future__ import annotations

from dataclasses import fields, is_dataclass
from typing import Any

from .connectors import QuantityConfig

# The digests of version 0.8.0 have these settings even at their defaults.
ALWAYS_DESCRIBED_FIELDS: dict[type, tuple[str, ...]] = {QuantityConfig: ("path", "unit", "range")}


def describe_settings(section: Any) -> dict[str, Any]:
    """Return the fields of a settings dataclass that differ from their defaults, as a value for JSON."""
    defaults = type(section)()
    always_described = ALWAYS_DESCRIBED_FIELDS.get(type(section), ())
    description = {}
    for field in fields(section):
        value = getattr(section, field.name)
        if field.name in always_described or value != getattr(defaults, field.name):
            description[field.name] = _describe_value(value)
    return description


def _describe_value(value: Any) -> Any:
    if is_dataclass(value):
        return describe_settings(value)
    if isinstance(value, dict):
        return {key: _describe_value(member) for key, member in value.items()}
    if isinstance(value, tuple):
        return tuple(map(_describe_value, value))
    return value
