"""The check of a dashboard against `schema.json`, the description of its format.

The web interface has the same check, with the same messages, in `dashboards/dashboard_check.js`. Both read the schema.
Its `objects` give a rule for each key of a dashboard, a tile and so on, in the order in which the keys are written:

- `type`: one of `types`, which say what a valid value is; `choice` with `values`; `integer` with `min` and `max`; or
  `list` with `max`. A `list` or an `object` names its kind of object in `of`.
- `required`, `default`, and `nullable` if null stands for no value.

Its `views` are the values of a tile's `view`. Each has the default `size`, the `options` that it uses, and the `keys`
of a tile that only some views allow. The default view is the first, or for a history the first that allows one.

An option is always stored as a text, because older web interfaces read nothing else. A number is converted to text.

An *error* makes a dashboard unusable. A *warning* is a mistake that older web interfaces accepted: an unknown key, or
an option with invalid text. Such a dashboard must still open, so the check keeps these keys and texts as they are.
"""

from __future__ import annotations

import json
import math
import re
from collections.abc import Callable, Mapping
from copy import deepcopy
from dataclasses import dataclass, field
from datetime import datetime
from decimal import Decimal
from importlib.resources import files
from typing import Any

from triplewire.broker.values.times import parse_xsd_datetime

Dashboard = dict[str, Any]
_Rule = Mapping[str, Any]

SCHEMA: dict[str, Any] = json.loads(files(__package__).joinpath("schema.json").read_bytes())
_OBJECTS: dict[str, dict[str, _Rule]] = SCHEMA["objects"]
_VIEWS: dict[str, dict[str, Any]] = SCHEMA["views"]
SCHEMA["objects"]["tile"]["view"]["values"] = list(_VIEWS)
_MISSING: Any = object()
_MAX_QUOTED_LENGTH = 60
_MAX_TYPOS = 2
_COLUMN_TITLE_PATTERN = re.compile(" *(?:[?$]?[^ :?$]+ *: *[^ ].*)?", re.DOTALL)
_NUMBER_PATTERN = re.compile(r" *[+-]?(\d+(\.\d*)?|\.\d+)([eE][+-]?\d+)?", re.ASCII)
_BLANK_PATTERN = re.compile(r"(?:[^\S\x1c-\x1f\x85]|\ufeff)*")  # the white space of JavaScript
_DURATION_PATTERN = re.compile(r"P(\d{1,5}D)?(T(?=\d)(\d{1,5}H)?(\d{1,5}M)?(\d{1,5}S)?)?", re.ASCII)
_INSTANT_PATTERN = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d(:\d\d)?(Z|[+-]\d\d:[0-5]\d)", re.ASCII)


@dataclass(slots=True)
class CheckResult:
    """A dashboard with its defaults filled in, and its problems. The dashboard is usable if there are no errors."""

    dashboard: Dashboard = field(default_factory=dict)
    errors: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)


def check_dashboard(document: object) -> CheckResult:
    """Check a parsed JSON document. Each problem names its tile or variable, and its key."""
    if not isinstance(document, dict) or not isinstance(document.get("tiles"), list):
        return CheckResult(errors=['this is not a dashboard: it has no list "tiles"'])
    if "version" in document and not _is_valid(document["version"], _OBJECTS["dashboard"]["version"]):
        version = _quote(document["version"])
        return CheckResult(errors=[f"it has format version {version}, and this program reads version 1"])
    result = CheckResult()
    result.dashboard = _ObjectReader(result).read_object("dashboard", document)
    if result.dashboard.get("variables") == []:
        del result.dashboard["variables"]
    return result


@dataclass(frozen=True, slots=True)
class _ObjectReader:
    """The reader of one part of a dashboard. It adds the part's problems to `result`, each starting with `subject`."""

    result: CheckResult
    subject: str = ""

    def read_object(
        self, kind: str, members: Mapping[str, Any], prefix: str = "", defaults: Mapping[str, Any] | None = None
    ) -> dict[str, Any]:
        """Return an object with its known keys in the order of the schema, followed by its unknown keys."""
        rules = _OBJECTS[kind]
        given = {**(defaults or {}), **members}
        values = {}
        for key, rule in rules.items():
            value = given[key] if key in given else deepcopy(rule["default"]) if "default" in rule else _MISSING
            read = self._read_option if kind == "options" else self._read_value
            values[key] = read(prefix + key, value, rule)
        for key, value in members.items():
            if key not in rules:
                self._warn(f"the key {_quote(prefix + key)} is unknown, and has no effect{_suggest_key(key, kind)}")
                values[key] = _convert_to_text(value) if kind == "options" else value
        return {key: value for key, value in values.items() if value is not _MISSING}

    def _read_value(self, path: str, value: Any, rule: _Rule) -> Any:
        if value is _MISSING or (value is None and rule.get("nullable")):
            if rule.get("required"):
                self._fail(f'"{path}" is missing')
            return _MISSING
        if not _is_valid(value, rule):
            self._fail(_describe_mistake(path, value, rule))
            return _MISSING
        if rule["type"] == "list":
            return [self._read_item(rule["of"], value, index) for index in range(len(value))]
        return self.read_object(rule["of"], value, f"{path}.") if rule["type"] == "object" else value

    def _read_option(self, path: str, value: Any, rule: _Rule) -> Any:
        text = _format_number(value) if _is_number(value) else value
        if text is _MISSING or text == "" or (isinstance(text, str) and _is_valid(text, rule)):
            return text
        if not isinstance(value, str):
            self._fail(_describe_mistake(path, value, rule))
            return _MISSING
        limit = _read_limit(text) if rule["type"] == "number" else None
        effect = "has no effect" if limit is None else f"is read as {_format_number(limit)}"
        self._warn(f"{_describe_mistake(path, value, rule)}, which {effect}")
        return text

    def _read_item(self, kind: str, items: list[Any], index: int) -> dict[str, Any] | None:
        item = items[index]
        reader = _ObjectReader(self.result, f"{describe_item(kind, index, item)}: ")
        if not isinstance(item, dict):
            self.result.errors.append(f"{reader.subject}it must be an object")
            return None
        return reader.read_tile(item, index) if kind == "tile" else reader.read_variable(item, items[:index])

    def read_variable(self, item: dict[str, Any], earlier_items: list[Any]) -> dict[str, Any]:
        """Return a variable with its defaults."""
        defaults = {"title": item["name"]} if _is_text(item.get("name")) else {}
        variable = self.read_object("variable", item, defaults=defaults)
        name = variable.get("name")
        if name and any(isinstance(other, dict) and other.get("name") == name for other in earlier_items):
            self._fail(f"another variable is named {name}")
        return variable

    def read_tile(self, item: dict[str, Any], index: int) -> dict[str, Any]:
        """Return a tile with its defaults, and check the rules that concern several keys."""
        has_history = item.get("history") is not None
        views = _list_views("history") if has_history else list(_VIEWS)
        size = _VIEWS[item["view"] if item.get("view") in views else views[0]]["size"]
        defaults = {"title": f"Tile {index + 1}", "view": views[0], **size}
        tile = self.read_object("tile", item, defaults=defaults)
        if not has_history and "sparql" not in item:
            self._fail('"sparql" or "history" is missing')
        if has_history and ("sparql" in item or tile.get("view") not in views):
            self._fail(f'a tile with "history" is a {" or a ".join(views)}, and has no "sparql"')
        if "action" in tile and tile.get("view") not in _list_views("action"):
            self._fail(f'only a {" or a ".join(_list_views("action"))} can have an "action"')
        if "action" in tile and ("update" in item["action"]) == ("run" in item["action"]):
            self._fail('an "action" needs either "update" or "run"')
        lower, upper = (_read_limit(tile.get("options", {}).get(name, "")) for name in ("warnBelow", "warnAbove"))
        if lower is not None and upper is not None and lower > upper:
            self._fail("the lower limit is above the upper limit")
        return tile

    def _fail(self, message: str) -> None:
        self.result.errors.append(self.subject + message)

    def _warn(self, message: str) -> None:
        self.result.warnings.append(self.subject + message)


def describe_item(kind: str, index: int, item: object) -> str:
    """Name a tile or a variable for a message."""
    title = f" ({_quote(item['title'])})" if isinstance(item, dict) and _is_text(item.get("title")) else ""
    return f"{kind} {index + 1}{title}"


def _list_views(key: str) -> list[str]:
    """Return the views whose tiles can have a key."""
    return [name for name, view in _VIEWS.items() if key in view["keys"]]


def _is_text(value: Any) -> bool:
    return isinstance(value, str) and not _BLANK_PATTERN.fullmatch(value)


def _is_number(value: Any) -> bool:
    return isinstance(value, int | float) and not isinstance(value, bool)


def _is_name(value: Any) -> bool:
    return _is_text(value) and value[0].isalpha() and all(char.isalpha() or char in "0123456789_" for char in value)


def _is_terms(value: Any) -> bool:
    return isinstance(value, dict) and all(
        isinstance(terms, list) and all(map(_is_text, terms)) for terms in value.values()
    )


def _is_range(value: Any) -> bool:
    if not isinstance(value, str):
        return False
    if _DURATION_PATTERN.fullmatch(value):
        return re.search("[1-9]", value) is not None
    try:
        start, end = map(_parse_instant, value.split("/"))
    except (ValueError, OverflowError):
        return value == "all"
    return start < end


def _parse_instant(text: str) -> datetime:
    if not _INSTANT_PATTERN.fullmatch(text):
        raise ValueError(text)
    return parse_xsd_datetime(text)


def _read_limit(text: str) -> float | None:
    """Return the number at the start of a limit's text, or None."""
    match = _NUMBER_PATTERN.match(text)
    return float(match[0]) if match and math.isfinite(float(match[0])) else None


_TYPE_TESTS: dict[str, Callable[[Any], object]] = {
    "text": _is_text,
    "string": lambda value: isinstance(value, str),
    "boolean": lambda value: isinstance(value, bool),
    "name": _is_name,
    "updateName": lambda value: isinstance(value, str) and re.fullmatch(r"[A-Za-z0-9_-]{1,100}", value),
    "number": lambda text: _NUMBER_PATTERN.fullmatch(text.rstrip(" ")) and _read_limit(text) is not None,
    "digit": re.compile("[0-9]").fullmatch,
    "column": re.compile("[^?$, ]*").fullmatch,
    "titles": lambda text: all(map(_COLUMN_TITLE_PATTERN.fullmatch, text.split(";"))),
    "range": _is_range,
    "terms": _is_terms,
    "object": lambda value: isinstance(value, dict),
}


def _is_valid(value: Any, rule: _Rule) -> bool:
    match rule["type"]:
        case "list":
            return isinstance(value, list) and len(value) <= rule["max"]
        case "choice":
            return not isinstance(value, bool) and value in rule["values"]
        case "integer":
            return _is_number(value) and value in range(rule["min"], rule["max"] + 1)
        case name:
            return bool(_TYPE_TESTS[name](value))


def _describe_mistake(path: str, value: Any, rule: _Rule) -> str:
    match rule["type"]:
        case "list":
            requirement = f"a list of at most {rule['max']} {rule['of']}s"
        case "choice":
            requirement = f"one of {', '.join(map(str, rule['values']))}"
        case "integer":
            requirement = f"a whole number from {rule['min']} to {rule['max']}"
        case name:
            requirement = SCHEMA["types"][name]
    return f'"{path}" must be {requirement}' + ("" if isinstance(value, dict | list) else f", not {_quote(value)}")


def _format_number(number: float) -> str:
    """Return a number as JavaScript writes it."""
    digits = Decimal(repr(float(number))).normalize()
    return format(digits, "f" if 1e-6 <= abs(number) < 1e21 else "e") if number else "0"


def _convert_to_text(value: Any) -> str:
    if isinstance(value, str):
        return value
    return _format_number(value) if _is_number(value) else json.dumps(value, ensure_ascii=False, separators=(",", ":"))


def _quote(value: Any) -> str:
    """Return a JSON value for a message. A long text is cut, and a list or an object is left out."""
    if isinstance(value, dict | list):
        return "…"
    if isinstance(value, str) and len(value) > _MAX_QUOTED_LENGTH:
        value = f"{value[:_MAX_QUOTED_LENGTH]}…"
    if _is_number(value):
        return _format_number(value)
    return json.dumps(value, ensure_ascii=False).encode(errors="backslashreplace").decode()


def _suggest_key(key: str, kind: str) -> str:
    """Return the sentence that names the key which was probably meant, or ""."""
    paths = list(_OBJECTS[kind])
    if kind == "tile":
        paths += [f"{part}.{name}" for part in ("options", "history") for name in _OBJECTS[part]]
    letters = re.sub("[^A-Za-z]", "", key).lower()
    if len(letters) > _MAX_QUOTED_LENGTH:
        return ""
    typos = {path: _count_typos(letters, path.rpartition(".")[2].lower()) for path in paths}
    path = min(typos, key=typos.__getitem__)
    return f'. Did you mean "{path}"?' if typos[path] <= min(_MAX_TYPOS, len(letters) / 2) else ""


def _count_typos(word: str, other: str) -> int:
    """Return the Levenshtein distance of two words. Unlike `difflib`, this is easy to reproduce in JavaScript."""
    distances = list(range(len(other) + 1))
    for letter in word:
        row = [distances[0] + 1]
        for index, other_letter in enumerate(other):
            row.append(min(row[index] + 1, distances[index + 1] + 1, distances[index] + (letter != other_letter)))
        distances = row
    return distances[-1]
