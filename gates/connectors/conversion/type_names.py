"""The question mark at the end of an entry of the setting `types`, which makes the value optional."""

from __future__ import annotations

from collections.abc import Mapping

_SUFFIX = "?"


def list_optional_names(types: Mapping[str, str]) -> list[str]:
    """Return the variables that are optional, in alphabetical order."""
    return sorted(name for name, type_name in types.items() if type_name.endswith(_SUFFIX))


def strip_optional_markers(types: Mapping[str, str]) -> dict[str, str]:
    """Return the setting with only the type of each value."""
    return {name: type_name.removesuffix(_SUFFIX) for name, type_name in types.items()}
