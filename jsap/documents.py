"""Reads a profile's files, JSON or YAML, into one document: in the present spelling, and with all that they include.

YAML 1.1 guesses types that JSON has not: `no` would be false, `12:30` the number 750 and `2018-06-28T00:00:00` a date.
Here true, false, and the numbers of both YAML 1.1 and JSON are what they look like.  All else is a string, so that a
profile means the same in both syntaxes.
"""

from __future__ import annotations

import json
import re
from collections.abc import Hashable, Mapping
from pathlib import Path
from typing import Any, TypeAlias
from urllib.parse import unquote, urlsplit

import yaml

from triplewire.broker.errors import ProfileError
from triplewire.broker.wire.marked_text import decoded, hint

from .shape import Members, members, name_of, strings, text

Document: TypeAlias = dict[str, Any]

YAML_SUFFIXES = frozenset({".yaml", ".yml", ".ysap"})
GRAPHS = ("default-graph-uri", "named-graph-uri", "using-graph-uri", "using-named-graph-uri")

# Deeper than any profile that a person wrote, and far from Python's own limit.
_DEEPEST = 100
# The same for files that include each other; cycles are found by themselves.
_MOST_INCLUDED = 16


class MalformedProfile(ProfileError):
    """The file is not JSON or not YAML; `line` and `column` count from 1, None where unknown."""

    def __init__(self, reason: str, *, line: int | None = None, column: int | None = None) -> None:
        place = "" if line is None else f" (line {line}, column {column})"
        super().__init__("", f"{reason}{place}")
        self.reason = reason
        self.line = line
        self.column = column


class _Loader(yaml.SafeLoader):
    """PyYAML's safe loader, with JSON's types only."""

    def construct_mapping(self, node: yaml.MappingNode, deep: bool = False) -> dict[Hashable, Any]:
        """An object, whose members have the names that are written."""
        for name, _ in node.value:
            if isinstance(name, yaml.ScalarNode) and name.tag != "tag:yaml.org,2002:merge":
                name.tag = "tag:yaml.org,2002:str"
        return super().construct_mapping(node, deep)


_NUMBER = r"-?(?:0|[1-9][0-9]*)"
_TYPES = (
    ("bool", "true|false", "tf"),
    ("int", _NUMBER, "-0123456789"),
    ("float", rf"{_NUMBER}\.[0-9]+(?:[eE][-+][0-9]+)?", "-0123456789"),
)
_GUESSED = {f"tag:yaml.org,2002:{name}" for name in ("bool", "int", "float", "timestamp")}
_Loader.yaml_implicit_resolvers = {
    first: [(tag, pattern) for tag, pattern in resolvers if tag not in _GUESSED]
    for first, resolvers in yaml.SafeLoader.yaml_implicit_resolvers.items()
}
for _name, _pattern, _first in _TYPES:
    _Loader.add_implicit_resolver(f"tag:yaml.org,2002:{_name}", re.compile(f"^(?:{_pattern})$"), list(_first))


def read(path: Path) -> dict[str, Any]:
    """The document in the file at `path`.

    Raises:
        ProfileError: the file can't be read, or is not an object in JSON or YAML.
    """
    try:
        content = decoded(path.read_bytes())
    except (OSError, UnicodeDecodeError, ValueError) as error:
        raise ProfileError("", f"{path} can't be read: {_reason(error)}") from error
    return parse(content, name=str(path), is_yaml=path.suffix.lower() in YAML_SUFFIXES)


def parse(content: str, *, name: str = "the profile", is_yaml: bool = False) -> dict[str, Any]:
    """The document that `content` is.

    Raises:
        MalformedProfile: it is not JSON, or not YAML; the description names the place.
        ProfileError: it is something else than an object.
    """
    try:
        document = plain(_yaml(content, name) if is_yaml else _json(content, name))
    except RecursionError as error:
        raise ProfileError("", f"{name} is nested too deep") from error
    if not isinstance(document, dict):
        raise ProfileError("", f"{name}: expected an object, not {name_of(document)}")
    return document


def plain(value: Any, depth: int = 0) -> Any:
    """A copy of `value` in plain dicts and lists, with strings as the names of members.

    Raises:
        ProfileError: it is nested too deep.
    """
    if depth > _DEEPEST:
        raise ProfileError("", f"the profile is nested more than {_DEEPEST} deep")
    if isinstance(value, Mapping):
        return {str(key): plain(member, depth + 1) for key, member in value.items()}
    if isinstance(value, list | tuple):
        return [plain(item, depth + 1) for item in value]
    return value


def _json(content: str, name: str) -> Any:
    try:
        return json.loads(content)
    except json.JSONDecodeError as error:
        reason = f"{name} is not JSON: {error.msg}{hint(content, error.lineno, error.colno)}"
        raise MalformedProfile(reason, line=error.lineno, column=error.colno) from error


def _yaml(content: str, name: str) -> Any:
    try:
        return yaml.load(content, _Loader)  # noqa: S506 - a SafeLoader
    except yaml.MarkedYAMLError as error:
        mark = error.problem_mark
        line, column = (mark.line + 1, mark.column + 1) if mark else (None, None)
        raise MalformedProfile(f"{name} is not YAML: {error.problem}", line=line, column=column) from error
    except (yaml.YAMLError, ValueError) as error:
        raise MalformedProfile(f"{name} is not YAML: {_reason(error)}") from error


def _reason(error: Exception) -> str:
    return getattr(error, "strerror", None) or " ".join(str(error).split())


# --- includes ---------------------------------------------------------------------------------------------------------


def load(path: Path, trail: tuple[Path, ...] = ()) -> Document:
    """The file at `path` with its children, as one document in the present spelling; the files of `trail` include it.

    Raises:
        ProfileError: a file is missing or malformed, or includes itself.
    """
    real = path.resolve()
    if real in trail:
        circle = " -> ".join(step.name for step in (*trail[trail.index(real) :], real))
        raise ProfileError("include", f"{path} includes itself: {circle}")
    if len(trail) > _MOST_INCLUDED:
        raise ProfileError("include", f"{path} is included more than {_MOST_INCLUDED} files deep")
    return resolved(read(path), path.parent, (*trail, real))


def resolved(document: Members, folder: Path | None, trail: tuple[Path, ...] = ()) -> Document:
    """`document` in the present spelling with the children it names, looked up from `folder`."""
    whole = present(document)
    for index, name in enumerate(whole.pop("include", ())):
        child = _file(name, folder, f"include[{index}]")
        whole = merged(whole, load(child, trail))
    return whole


def merged(parent: Members, child: Members) -> Document:
    """What a parent and one of its children are together.

    Children are loaded after their parent and win: a child's scalar replaces its parent's, graphs are united, entries and
    namespaces of the same name are replaced whole, `extended` is merged to its depths with arrays appended.
    """
    return {**parent, **{name: _joined(name, parent, value) for name, value in child.items()}}


def deeply(parent: Any, child: Any, *, append: bool = False) -> Any:
    """Objects merged to their depths, the child winning; with `append`, arrays one after the other."""
    if isinstance(parent, dict) and isinstance(child, dict):
        both = {
            name: deeply(parent[name], child[name], append=append) for name in parent.keys() & child.keys()
        }
        return {**parent, **child, **both}
    if append and isinstance(parent, list) and isinstance(child, list):
        return [*parent, *child]
    return child


def _file(name: str, folder: Path | None, path: str) -> Path:
    """The file that an include names: a path or a file URI, from the folder of the file that says so.

    `file:///queries.jsap` means the file beside this one, unless there is one at the root (SEPA's own files do so).
    """
    if folder is None:
        raise ProfileError(path, f"there is no folder to look for {name!r} in")
    try:
        parts = urlsplit(name)
    except ValueError as error:
        raise ProfileError(path, f"{name!r} names no file: {error}") from error
    if parts.scheme not in {"", "file"} and len(parts.scheme) > 1:  # one letter is a drive
        raise ProfileError(path, f"{name!r} is not a file; only files are included")
    found = Path(unquote(parts.path) if parts.scheme == "file" else name)
    beside = folder / found.relative_to(found.anchor) if parts.scheme == "file" else folder / found
    for candidate in (found, beside) if found.is_absolute() else (beside,):
        if candidate.is_file():
            return candidate
    raise ProfileError(path, f"there is no file {beside} to include")


def _joined(name: str, parent: Members, child: Any) -> Any:
    before = parent.get(name)
    if name == "extended":
        return child if before is None else deeply(before, child, append=True)
    if not isinstance(before, dict):
        return child
    if not isinstance(child, dict):
        raise ProfileError(name, f"an object in one file, {name_of(child)} in another")
    match name:
        case "updates" | "queries" | "namespaces":
            return {**before, **child}
        case "graphs":
            return {**before, **{key: _united(before.get(key), value) for key, value in child.items()}}
        case _:
            return deeply(before, child)


def _united(before: Any, after: Any) -> Any:
    if isinstance(before, list) and isinstance(after, list):
        return list(dict.fromkeys([*before, *after]))
    return after


# --- older spellings --------------------------------------------------------------------------------------------------


def present(document: Members) -> Document:
    """The document in the present spelling, whatever older files and other clients write.

    - Until March 2018 everything stood under `parameters`: `host`, `ports`, `paths`, `methods`, `formats`, `security`.
    - Then OAuth's paths stood under `sparql11seprotocol.security`, and `securePath` went before the path of wss.
    - The names of `graphs` have hyphens or underscores, and one graph needs no array.
    - `#include` is documented, `include` is what the code reads.

    A member in the present spelling wins over the same one in an older spelling.  Members that nobody knows stay.

    Raises:
        ProfileError: a member that has to be respelled is not of its shape.
    """
    top = {name: value for name, value in document.items() if name != "parameters"}
    spelled = {**_from_parameters(members(document, "parameters")), **top}
    _move_security(spelled)
    _move_include(spelled)
    _respell_graphs(spelled)
    for kind in ("updates", "queries"):
        if isinstance(spelled.get(kind), dict):
            spelled[kind] = {name: _entry(entry) for name, entry in spelled[kind].items()}
    return spelled


def _entry(entry: Any) -> Any:
    """An entry in the present spelling; whatever else it is, its reader will say what is wrong with it."""
    if not isinstance(entry, dict):
        return entry
    spelled = dict(entry)
    _respell_graphs(spelled)
    return spelled


def _respell_graphs(holder: Document) -> None:
    graphs = holder.get("graphs")
    if isinstance(graphs, dict):
        holder["graphs"] = dict(_graphs(name, value) for name, value in graphs.items())


def _graphs(name: str, value: Any) -> tuple[str, Any]:
    spelled = name.strip().replace("_", "-")
    if spelled not in GRAPHS:
        return name, value
    return spelled, [value] if isinstance(value, str) else value


def _move_include(document: Document) -> None:
    found: list[str] = []
    for name in ("include", "#include"):
        found += strings(document, name) or ()
        document.pop(name, None)
    if found:
        document["include"] = found


def _from_parameters(old: Members) -> Document:
    """The members of the first years in the present spelling."""
    if not old:
        return {}
    ports, paths = members(old, "ports", "parameters"), members(old, "paths", "parameters")
    moved = ("ports", "paths", "methods", "formats", "security")
    document: Document = {name: value for name, value in old.items() if name not in moved}
    if any(name in old for name in moved):
        document.setdefault("sparql11protocol", _old_protocol(old, ports, paths))
        document.setdefault("sparql11seprotocol", _old_se_protocol(ports, paths))
        oauth = _old_oauth(document.get("host"), ports.get("https"), paths)
        security = dict(members(old, "security", "parameters"))
        document.setdefault("oauth", {**oauth, **_given(authentication=security or None)})
    return document


def _old_protocol(old: Members, ports: Members, paths: Members) -> Document:
    methods, formats = members(old, "methods", "parameters"), members(old, "formats", "parameters")
    operations = {
        name: _given(path=paths.get(name), method=methods.get(name), format=formats.get(name))
        for name in ("query", "update")
    }
    return {"protocol": "http", **_given(port=ports.get("http")), **operations}


def _old_se_protocol(ports: Members, paths: Members) -> Document:
    path = text(paths, "subscribe", "parameters.paths") or "/subscribe"
    secure = text(paths, "securePath", "parameters.paths") or ""
    return {
        "protocol": "ws",
        "availableProtocols": {
            "ws": _given(port=ports.get("ws"), path=path, scheme="ws"),
            "wss": _given(port=ports.get("wss"), path=secure + path, scheme="wss"),
        },
    }


def _move_security(document: Document) -> None:
    """OAuth's members out of the SE protocol, where they stood in 2018."""
    protocol = document.get("sparql11seprotocol")
    if not isinstance(protocol, dict) or not protocol.get("security"):
        return
    security = members(protocol, "security", "sparql11seprotocol")
    moved = dict(protocol)
    moved.pop("security")
    secure = text(security, "securePath", "sparql11seprotocol.security") or ""
    available = dict(members(protocol, "availableProtocols", "sparql11seprotocol"))
    wss = dict(members(available, "wss", "sparql11seprotocol.availableProtocols"))
    path = wss.get("path", "/subscribe")
    if secure and isinstance(path, str) and not path.startswith(secure):
        available["wss"] = {**wss, "path": secure + path}
        moved["availableProtocols"] = available
    document["sparql11seprotocol"] = moved
    old = _old_oauth(document.get("host"), security.get("port"), security)
    document["oauth"] = {**old, "authentication": dict(security), **members(document, "oauth")}


def _old_oauth(host: Any, port: Any, paths: Members) -> Document:
    """Registration and tokens were on HTTPS, port 8443, beside the data."""

    def url(*names: str) -> str | None:
        found = next((paths[name] for name in names if isinstance(paths.get(name), str)), None)
        if found is None or "://" in found or not host:
            return found
        return f"https://{host}:{port or 8443}/{found.strip().lstrip('/')}"

    return _given(register=url("register", "registration"), tokenRequest=url("tokenRequest"))


def _given(**found: Any) -> Document:
    return {name: value for name, value in found.items() if value is not None}
