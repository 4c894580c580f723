"""Settings as TOML, which `config.load` reads; passwords in URLs are left out."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from dataclasses import fields, is_dataclass
from typing import Any

from . import Config

_PASSWORD = re.compile(r"//[^/?#\s<>\"]*@")  # with its name, in a URL
_HIDDEN = "//***@"


def as_toml(config: Config, defaults: Config) -> str:
    """Each setting on a line; behind one that differs from its default, that one."""
    return "".join(f"{line}\n" for line in _table(config, defaults, "")).lstrip("\n")


def _table(settings: Any, defaults: Any, path: str) -> Iterator[str]:
    below: list[tuple[str, Any, Any]] = []
    lines = []
    for name, value in _items(settings):
        default = _of(defaults, name)
        if is_dataclass(value) or (isinstance(value, dict) and any(map(is_dataclass, value.values()))):
            below.append((name, value, default))
            continue
        mark = "" if value == default else f"  # default: {_written(default)}" if default is not None else ""
        written = _written(value)
        if _HIDDEN in written:
            mark = f"{mark or '  #'} without its name and password"
        lines.append(f"{_key(name)} = {written}{mark}")
    if lines:
        yield from ("", f"[{path}]", *lines)
    for name, value, default in below:
        yield from _table(value, default, f"{path}.{_key(name)}" if path else name)


def _items(settings: Any) -> list[tuple[str, Any]]:
    if isinstance(settings, dict):
        return list(settings.items())
    return [(each.name, getattr(settings, each.name)) for each in fields(settings)]


def _of(defaults: Any, name: str) -> Any:
    """The default; of a stream that is not there by default, none."""
    return defaults.get(name) if isinstance(defaults, dict) else getattr(defaults, name, None)


def _key(name: str) -> str:
    return name if name.replace("_", "").replace("-", "").isalnum() and name.isascii() else json.dumps(name)


def _written(value: Any) -> str:
    """TOML has JSON's texts, numbers, truths and arrays."""
    if isinstance(value, dict):
        return "{" + ", ".join(f"{_key(name)} = {_written(one)}" for name, one in value.items()) + "}"
    if isinstance(value, tuple):
        return "[" + ", ".join(map(_written, value)) + "]"
    return json.dumps(without_password(value) if isinstance(value, str) else value, ensure_ascii=False)


def without_password(text: str) -> str:
    """A text with URLs, for others to read."""
    return _PASSWORD.sub(_HIDDEN, text)
