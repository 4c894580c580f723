"""Loading of JSON and YAML profile files: parsing, merging included files, and upgrading legacy layouts.

YAML 1.1 infers types that JSON does not: `no` would be false, `12:30` the number 750 and `2018-06-28T00:00:00` a date.
This loader recognizes only true, false, and numbers that are valid in both YAML 1.1 and JSON. Every other scalar is a
string, so that a profile means the same in both syntaxes.
"""

from __future__ import annotations

import json
import re
from collections.abc import Hashable, Mapping, Sequence
from pathlib import Path
from typing import Any, TypeAlias
from urllib.parse import unquote, urlsplit

import yaml

from triplewire.broker.errors import ProfileError
from triplewire.broker.runtime.text_files import decode_text, explain_syntax_error

from .json_members import JsonMembers, get_object, get_string, get_strings, json_type_name

ProfileDocument: TypeAlias = dict[str, Any]

YAML_SUFFIXES = frozenset({".yaml", ".yml", ".ysap"})
GRAPH_URI_KEYS = ("default-graph-uri", "named-graph-uri", "using-graph-uri", "using-named-graph-uri")

# Deeper than any realistic profile, and far below Python's recursion limit.
_MAX_NESTING_DEPTH = 100
# Include cycles are detected separately.
_MAX_INCLUDE_DEPTH = 16
# A few lines of YAML whose aliases refer to each other can stand for gigabytes.
_MAX_ALIAS_CHARS = 1_000_000


class MalformedProfile(ProfileError):
    """A syntax error in a JSON or YAML profile. `line` and `column` count from 1, and are None if unknown."""

    def __init__(self, reason: str, *, line: int | None = None, column: int | None = None) -> None:
        position = "" if line is None else f" (line {line}, column {column})"
        super().__init__("", f"{reason}{position}")
        self.reason = reason
        self.line = line
        self.column = column


class _JsonTypesYamlLoader(yaml.SafeLoader):
    """PyYAML's safe loader, restricted to the types of JSON."""

    def construct_document(self, node: yaml.Node) -> Any:
        """Construct the document, unless its aliases repeat too much text."""
        _check_alias_expansion(node)
        return super().construct_document(node)

    def construct_mapping(self, node: yaml.MappingNode, deep: bool = False) -> dict[Hashable, Any]:
        """Construct a mapping whose keys are all read as strings."""
        for name, _ in node.value:
            if isinstance(name, yaml.ScalarNode) and name.tag != "tag:yaml.org,2002:merge":
                name.tag = "tag:yaml.org,2002:str"
        return super().construct_mapping(node, deep)


def _check_alias_expansion(root: yaml.Node) -> None:
    """Raise ProfileError if the aliases of a YAML document stand for too much text."""
    size_by_node: dict[yaml.Node, int] = {}
    repeated_size = 0

    def measure(node: yaml.Node) -> int:
        nonlocal repeated_size
        if node in size_by_node:
            repeated_size += size_by_node[node]
            if repeated_size > _MAX_ALIAS_CHARS:
                raise ProfileError("", f"the profile's aliases repeat more than {_MAX_ALIAS_CHARS:,} characters")
        elif isinstance(node, yaml.ScalarNode):
            size_by_node[node] = 1 + len(node.value)
        elif isinstance(node, yaml.MappingNode):
            size_by_node[node] = 1 + sum(measure(key) + measure(value) for key, value in node.value)
        else:
            size_by_node[node] = 1 + sum(map(measure, node.value))
        return size_by_node[node]

    measure(root)


_INTEGER_PATTERN = r"-?(?:0|[1-9][0-9]*)"
_YAML_RESOLVERS_FOR_JSON_SCALARS = (
    ("bool", "true|false", "tf"),
    ("int", _INTEGER_PATTERN, "-0123456789"),
    ("float", rf"{_INTEGER_PATTERN}\.[0-9]+(?:[eE][-+][0-9]+)?", "-0123456789"),
)
_OVERRIDDEN_YAML_TYPE_TAGS = {f"tag:yaml.org,2002:{name}" for name in ("bool", "int", "float", "timestamp")}
_JsonTypesYamlLoader.yaml_implicit_resolvers = {
    first: [(tag, pattern) for tag, pattern in resolvers if tag not in _OVERRIDDEN_YAML_TYPE_TAGS]
    for first, resolvers in yaml.SafeLoader.yaml_implicit_resolvers.items()
}
for _name, _pattern, _first in _YAML_RESOLVERS_FOR_JSON_SCALARS:
    _JsonTypesYamlLoader.add_implicit_resolver(
        f"tag:yaml.org,2002:{_name}", re.compile(f"^(?:{_pattern})$"), list(_first)
    )


def read_document(path: Path) -> dict[str, Any]:
    """Read and parse a JSON or YAML file, without resolving its includes.

    Raises:
        ProfileError: The file is unreadable, or does not contain a JSON or YAML object.
    """
    try:
        content = decode_text(path.read_bytes())
    except (OSError, UnicodeDecodeError, ValueError) as error:
        raise ProfileError("", f"{path} can't be read: {_describe_error(error)}") from error
    return parse_document(content, name=str(path), is_yaml=path.suffix.lower() in YAML_SUFFIXES)


def parse_document(content: str, *, name: str = "the profile", is_yaml: bool = False) -> dict[str, Any]:
    """Parse JSON or YAML text into a dictionary.

    Raises:
        MalformedProfile: The text has a syntax error. The description gives its position.
        ProfileError: The top-level value is not an object.
    """
    try:
        document = copy_to_plain_dicts_and_lists(_parse_yaml(content, name) if is_yaml else _parse_json(content, name))
    except RecursionError as error:
        raise ProfileError("", f"{name} is nested too deep") from error
    if not isinstance(document, dict):
        raise ProfileError("", f"{name}: expected an object, not {json_type_name(document)}")
    return document


def copy_to_plain_dicts_and_lists(value: Any, depth: int = 0) -> Any:
    """Copy a value recursively into plain dicts and lists, converting keys to strings.

    Raises:
        ProfileError: The value is nested too deeply.
    """
    if depth > _MAX_NESTING_DEPTH:
        raise ProfileError("", f"the profile is nested more than {_MAX_NESTING_DEPTH} deep")
    if isinstance(value, Mapping):
        return {str(key): copy_to_plain_dicts_and_lists(member, depth + 1) for key, member in value.items()}
    if isinstance(value, list | tuple):
        return [copy_to_plain_dicts_and_lists(item, depth + 1) for item in value]
    return value


def _parse_json(content: str, name: str) -> Any:
    try:
        return json.loads(content)
    except json.JSONDecodeError as error:
        reason = f"{name} is not JSON: {error.msg}{explain_syntax_error(content, error.lineno, error.colno)}"
        raise MalformedProfile(reason, line=error.lineno, column=error.colno) from error
    except ValueError as error:  # an integer with thousands of digits
        raise MalformedProfile(f"{name} is not JSON: {error}") from error


def _parse_yaml(content: str, name: str) -> Any:
    try:
        return yaml.load(content, _JsonTypesYamlLoader)  # noqa: S506 - a SafeLoader
    except yaml.MarkedYAMLError as error:
        mark = error.problem_mark
        line, column = (mark.line + 1, mark.column + 1) if mark else (None, None)
        raise MalformedProfile(f"{name} is not YAML: {error.problem}", line=line, column=column) from error
    except (yaml.YAMLError, ValueError) as error:
        raise MalformedProfile(f"{name} is not YAML: {_describe_error(error)}") from error


def _describe_error(error: Exception) -> str:
    return getattr(error, "strerror", None) or " ".join(str(error).split())


# --- includes ---------------------------------------------------------------------------------------------------------


class ProfileFiles:
    """The place where a profile and the files that it includes are found: this machine's file system."""

    def identify(self, path: Path) -> Path:
        """Return a path that is equal for all names of one file."""
        return path.resolve()

    def read(self, path: Path) -> dict[str, Any]:
        """Parse a file, without resolving its includes."""
        return read_document(path)

    def find_included(self, candidates: Sequence[Path], member_path: str) -> Path:
        """Return the first of the paths that an include can mean which is a file. Raise ProfileError if none is."""
        for candidate in candidates:
            if candidate.is_file():
                return candidate
        raise ProfileError(member_path, f"there is no file {candidates[-1]} to include")


_LOCAL_FILES = ProfileFiles()


def load_document_with_includes(
    path: Path, include_chain: tuple[Path, ...] = (), files: ProfileFiles = _LOCAL_FILES
) -> ProfileDocument:
    """Load a profile file and merge the files that it includes. `include_chain` lists the files that led to this one.

    Raises:
        ProfileError: A file is missing or malformed, or includes itself.
    """
    real_path = files.identify(path)
    if real_path in include_chain:
        cycle = " -> ".join(file.name for file in (*include_chain[include_chain.index(real_path) :], real_path))
        raise ProfileError("include", f"{path} includes itself: {cycle}")
    if len(include_chain) > _MAX_INCLUDE_DEPTH:
        raise ProfileError("include", f"{path} is included more than {_MAX_INCLUDE_DEPTH} files deep")
    return resolve_includes(files.read(path), path.parent, (*include_chain, real_path), files)


def resolve_includes(
    document: JsonMembers, folder: Path | None, include_chain: tuple[Path, ...] = (), files: ProfileFiles = _LOCAL_FILES
) -> ProfileDocument:
    """Convert a profile from any legacy JSON layout to the current one, and merge in the files that it includes.

    The names of included files are relative to `folder`.
    """
    result = upgrade_legacy_profile_layout(document)
    for index, name in enumerate(result.pop("include", ())):
        member_path = f"include[{index}]"
        included_path = files.find_included(list_include_candidates(name, folder, member_path), member_path)
        result = merge_documents(result, load_document_with_includes(included_path, include_chain, files))
    return result


def merge_documents(parent: JsonMembers, child: JsonMembers) -> ProfileDocument:
    """Merge an included document (`child`) into the document that includes it (`parent`).

    The child takes precedence. Its scalars, and its entries and namespaces of the same name, replace the
    parent's. Lists of graphs are united. `extended` is merged recursively, and its arrays are concatenated.
    """
    return {**parent, **{name: _merge_top_level_value(name, parent, value) for name, value in child.items()}}


def deep_merge(parent: Any, child: Any, *, append: bool = False) -> Any:
    """Merge two JSON values recursively, preferring `child`.

    With `append`, concatenate arrays instead of replacing them.
    """
    if isinstance(parent, dict) and isinstance(child, dict):
        common_members = {
            name: deep_merge(parent[name], child[name], append=append) for name in parent.keys() & child.keys()
        }
        return {**parent, **child, **common_members}
    if append and isinstance(parent, list) and isinstance(child, list):
        return [*parent, *child]
    return child


def list_include_candidates(name: str, folder: Path | None, path: str) -> tuple[Path, ...]:
    """Return the paths that an include by path or file URI can mean, given the profile's `folder`, the best first.

    `file:///queries.jsap` means a file in that folder unless the file exists at the root. SEPA's own profiles
    rely on this.
    """
    if folder is None:
        raise ProfileError(path, f"cannot include {name!r}: the profile has no folder to resolve it against")
    try:
        parts = urlsplit(name)
    except ValueError as error:
        raise ProfileError(path, f"{name!r} is not a valid file name: {error}") from error
    if parts.scheme not in {"", "file"} and len(parts.scheme) > 1:  # one letter is a drive
        raise ProfileError(path, f"{name!r} is not a file; only files are included")
    named_path = Path(unquote(parts.path) if parts.scheme == "file" else name)
    sibling_path = folder / named_path.relative_to(named_path.anchor) if parts.scheme == "file" else folder / named_path
    return (named_path, sibling_path) if named_path.is_absolute() else (sibling_path,)


def _merge_top_level_value(name: str, parent: JsonMembers, child: Any) -> Any:
    parent_value = parent.get(name)
    if name == "extended":
        return child if parent_value is None else deep_merge(parent_value, child, append=True)
    if not isinstance(parent_value, dict):
        return child
    if not isinstance(child, dict):
        raise ProfileError(name, f"cannot merge an object in one file with {json_type_name(child)} in another")
    match name:
        case "updates" | "queries" | "namespaces":
            return {**parent_value, **child}
        case "graphs":
            return {
                **parent_value,
                **{key: _merge_graph_lists(parent_value.get(key), value) for key, value in child.items()},
            }
        case _:
            return deep_merge(parent_value, child)


def _merge_graph_lists(parent_graphs: Any, child_graphs: Any) -> Any:
    if isinstance(parent_graphs, list) and isinstance(child_graphs, list):
        return list(dict.fromkeys([*parent_graphs, *child_graphs]))
    return child_graphs


# --- legacy layouts ---


def upgrade_legacy_profile_layout(document: JsonMembers) -> ProfileDocument:
    """Convert a document from the layouts of older SEPA versions and other clients to the current JSAP layout.

    - Until March 2018, `parameters` contained `host`, `ports`, `paths`, `methods`, `formats` and `security`.
    - Later, the OAuth paths were in `sparql11seprotocol.security`, and `securePath` was a prefix of the wss path.
    - The keys of `graphs` may have hyphens or underscores, and a single graph needs no array.
    - SEPA documents `#include`, but its code reads `include`.

    A member in the current layout takes precedence over its legacy equivalent. Unknown members are preserved.

    Raises:
        ProfileError: A member that must be converted has the wrong type.
    """
    top_level = {name: value for name, value in document.items() if name != "parameters"}
    upgraded = {**_convert_legacy_parameters(get_object(document, "parameters")), **top_level}
    _move_legacy_security_to_oauth(upgraded)
    _normalize_include_keys(upgraded)
    _normalize_graph_uri_settings(upgraded)
    for kind in ("updates", "queries"):
        if isinstance(upgraded.get(kind), dict):
            upgraded[kind] = {name: _upgrade_legacy_query_or_update(entry) for name, entry in upgraded[kind].items()}
    return upgraded


def _upgrade_legacy_query_or_update(entry: Any) -> Any:
    """Return a copy of a query's or update's JSON object in which `graphs` has hyphenated keys and list values.

    A value that is not an object is returned unchanged, and is reported later.
    """
    if not isinstance(entry, dict):
        return entry
    upgraded = dict(entry)
    _normalize_graph_uri_settings(upgraded)
    return upgraded


def _normalize_graph_uri_settings(parent: ProfileDocument) -> None:
    graphs = parent.get("graphs")
    if isinstance(graphs, dict):
        parent["graphs"] = dict(_normalize_graph_uri_setting(name, value) for name, value in graphs.items())


def _normalize_graph_uri_setting(name: str, value: Any) -> tuple[str, Any]:
    normalized_name = name.strip().replace("_", "-")
    if normalized_name not in GRAPH_URI_KEYS:
        return name, value
    return normalized_name, [value] if isinstance(value, str) else value


def _normalize_include_keys(document: ProfileDocument) -> None:
    includes: list[str] = []
    for name in ("include", "#include"):
        includes += get_strings(document, name) or ()
        document.pop(name, None)
    if includes:
        document["include"] = includes


def _convert_legacy_parameters(parameters: JsonMembers) -> ProfileDocument:
    """Convert the `parameters` object of an old-style profile to today's top-level host, protocol and OAuth members."""
    if not parameters:
        return {}
    ports = get_object(parameters, "ports", "parameters")
    paths = get_object(parameters, "paths", "parameters")
    converted_names = ("ports", "paths", "methods", "formats", "security")
    document: ProfileDocument = {name: value for name, value in parameters.items() if name not in converted_names}
    if any(name in parameters for name in converted_names):
        document.setdefault("sparql11protocol", _convert_legacy_http_protocol(parameters, ports, paths))
        document.setdefault("sparql11seprotocol", _convert_legacy_subscribe_protocol(ports, paths))
        oauth = _convert_legacy_oauth(document.get("host"), ports.get("https"), paths)
        security = dict(get_object(parameters, "security", "parameters"))
        document.setdefault("oauth", {**oauth, **_drop_none_values(authentication=security or None)})
    return document


def _convert_legacy_http_protocol(parameters: JsonMembers, ports: JsonMembers, paths: JsonMembers) -> ProfileDocument:
    methods = get_object(parameters, "methods", "parameters")
    formats = get_object(parameters, "formats", "parameters")
    operations = {
        name: _drop_none_values(path=paths.get(name), method=methods.get(name), format=formats.get(name))
        for name in ("query", "update")
    }
    return {"protocol": "http", **_drop_none_values(port=ports.get("http")), **operations}


def _convert_legacy_subscribe_protocol(ports: JsonMembers, paths: JsonMembers) -> ProfileDocument:
    path = get_string(paths, "subscribe", "parameters.paths") or "/subscribe"
    secure_prefix = get_string(paths, "securePath", "parameters.paths") or ""
    return {
        "protocol": "ws",
        "availableProtocols": {
            "ws": _drop_none_values(port=ports.get("ws"), path=path, scheme="ws"),
            "wss": _drop_none_values(port=ports.get("wss"), path=secure_prefix + path, scheme="wss"),
        },
    }


def _move_legacy_security_to_oauth(document: ProfileDocument) -> None:
    """Move the OAuth settings from `sparql11seprotocol.security` (the layout of 2018) to `oauth`."""
    protocol = document.get("sparql11seprotocol")
    if not isinstance(protocol, dict) or not protocol.get("security"):
        return
    security = get_object(protocol, "security", "sparql11seprotocol")
    new_protocol = dict(protocol)
    new_protocol.pop("security")
    secure_prefix = get_string(security, "securePath", "sparql11seprotocol.security") or ""
    available = dict(get_object(protocol, "availableProtocols", "sparql11seprotocol"))
    wss = dict(get_object(available, "wss", "sparql11seprotocol.availableProtocols"))
    path = wss.get("path", "/subscribe")
    if secure_prefix and isinstance(path, str) and not path.startswith(secure_prefix):
        available["wss"] = {**wss, "path": secure_prefix + path}
        new_protocol["availableProtocols"] = available
    document["sparql11seprotocol"] = new_protocol
    legacy_oauth = _convert_legacy_oauth(document.get("host"), security.get("port"), security)
    document["oauth"] = {**legacy_oauth, "authentication": dict(security), **get_object(document, "oauth")}


def _convert_legacy_oauth(host: Any, port: Any, paths: JsonMembers) -> ProfileDocument:
    """Build a profile's `oauth` member, with full registration and token URLs, from an old-style profile's `paths`.

    The paths refer to the broker's host over HTTPS, by default on port 8443.
    """

    def build_url(*names: str) -> str | None:
        url_path = next((paths[name] for name in names if isinstance(paths.get(name), str)), None)
        if url_path is None or "://" in url_path or not host:
            return url_path
        return f"https://{host}:{port or 8443}/{url_path.strip().lstrip('/')}"

    return _drop_none_values(register=build_url("register", "registration"), tokenRequest=build_url("tokenRequest"))


def _drop_none_values(**values: Any) -> ProfileDocument:
    return {name: value for name, value in values.items() if value is not None}
