# ruff: noqa: INP001 - not part of a package
"""Generation of the Python reference page from the signatures and docstrings of the public names.

Importing a name finds its module and its base classes. Griffe then reads only those modules' source, so the page
shows annotations as they are written, and is the same for every version of Python.
"""

from __future__ import annotations

import inspect
import pkgutil
import re
import textwrap
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import Any, get_origin

import griffe
from markup import escape_markdown, render_table

_INTRODUCTION = """# Python reference

Most clients exist twice: with blocking calls, and for asyncio, with `Async` before the name and the same methods as
coroutines. Import a name from `triplewire.clients`, unless its entry shows another module.
[Python](../use/python.md) has examples."""

_COMMON_PARAMETERS_INTRODUCTION = "These parameters mean the same everywhere, unless an entry describes them:"
_COMMON_PARAMETERS = {
    "profile": "The application profile, or the path of its JSAP file.",
    "settings": "Timeouts, limits and TLS options.",
    "authorization": "`ClientCredentials`, or a function that returns a bearer token without blocking.",
    "identity": "The identity to get tokens for, if `authorization` is not given.",
    "query": "The name of a query in the profile, or SPARQL text.",
    "update": "The name of an update in the profile, or SPARQL text.",
    "query_id": "The name of the query in the profile.",
    "update_id": "The name of the update in the profile.",
    "transport": "An httpx transport to send the requests with.",
    "values": "Values for the variables of the query or update.",
    "**bindings": "More values, which override those in `values`.",
}
_COMMON_DESCRIPTIONS = {
    *_COMMON_PARAMETERS.values(),
    "Timeouts and limits.",
    "Timeouts, retries and TLS options.",
    "`ClientCredentials`, or a function that returns a bearer token.",
    "httpx transport, for tests.",
    "Values for the query's variables.",
    "Values for the update's variables.",
    "The values by variable name.",
    "More values, which take precedence over `values`.",
}
_COMMON_ERRORS_INTRODUCTION = "So do these errors:"
_COMMON_ERRORS = {
    "ProfileError": "The profile is invalid, or a value is missing or invalid.",
    "BrokerRefused": "The broker refused the request.",
    "ConnectionLost": "The broker is unreachable, or did not respond in time.",
}
_COMMON_ERROR_DESCRIPTIONS = {
    *_COMMON_ERRORS.values(),
    "The profile is invalid.",
    "A value is missing or invalid.",
    "The broker refused the query.",
    "The broker refused the subscription.",
    "The broker refused the update.",
    "The broker is unreachable, or sent no initial results in time.",
    "The broker did not confirm in time.",
}

_OTHER_TERMS = """## Other terms

Three names differ from the manual's terms. An `Item` is an event, `on_first_results` receives the initial results, and
to `follow` is to subscribe or to keep reading."""

# Each name is given by the path, below `triplewire`, from which users import it.
NAMES_BY_SECTION = {
    "Connections": (
        "clients.connect",
        "clients.Connection",
        "clients.connections.asynchronous.Batch",
        "clients.Change",
        "clients.QuadCounts",
        "clients.Identity",
        "clients.Row",
        "clients.Iri",
        "clients.Text",
    ),
    "Query and subscribe": (
        "clients.SparqlClient",
        "clients.Method",
        "clients.Subscriber",
        "clients.Callbacks",
        "clients.LiveQuery",
        "clients.LiveState",
        "clients.SubscriptionStatus",
        "clients.solutions.Solution",
        "clients.solutions_of",
        "jsap.values.to_python_value",
    ),
    "Histories": (
        "clients.History",
        "clients.Period",
        "clients.HistoryEditor",
        "clients.Deletion",
        "clients.Rename",
        "clients.Backfill",
        "clients.HistoryEdit",
    ),
    "Application profiles": (
        "clients.Profile",
        "clients.Producer",
        "clients.Consumer",
        "clients.Aggregator",
        "clients.GenericClient",
    ),
    "Authentication and settings": ("clients.ClientCredentials", "clients.ClientSettings"),
    "Streams": (
        "clients.streams.StreamConsumer",
        "clients.streams.StreamPublisher",
        "clients.streams.ContinuousPublisher",
        "clients.streams.new_item",
        "clients.streams.StreamSettings",
        "clients.streams.Item",
        "clients.streams.Gap",
    ),
    "rdflib": (
        "clients.rdflib.term",
        "clients.rdflib.rows",
        "clients.rdflib.graph",
        "clients.rdflib.LiveGraph",
    ),
    "ASGI": ("broker.asgi.create_app", "broker.asgi.BrokerApplication", "broker.asgi.Grant"),
    "Testing": ("clients.testing.EmbeddedBroker", "clients.testing.embedded_broker"),
    "Errors": (
        "clients.ClientError",
        "clients.ConnectionLost",
        "clients.BrokerRefused",
        "clients.BrokerMisbehaved",
        "clients.HistoryIncomplete",
        "clients.OutboxFull",
        "clients.UpdateUnconfirmed",
        "clients.ProfileError",
    ),
}
_INTERNAL_METHODS = (  # Only the library calls them.
    *("mark_superseded", "select_callbacks", "settle", "whole"),
    *("query_endpoint", "update_endpoint", "query_url", "update_url", "subscribe_url"),
    *("at", "known", "store_addresses", "describe_omissions"),
)
_MAX_SIGNATURE_LINE_CHARS = 100
_INDENTED_EXAMPLE = re.compile(r"(?<=\n\n)((?: {4}.*\n*)+)")


def python_page() -> str:
    """Render the Python reference as Markdown."""
    index = [
        (section, ", ".join(_render_link(path.rpartition(".")[2]) for path in paths))
        for section, paths in NAMES_BY_SECTION.items()
    ]
    blocks = [
        _INTRODUCTION,
        render_table(("topic", "names"), index),
        _COMMON_PARAMETERS_INTRODUCTION,
        render_table(("parameter", "meaning"), [(f"`{name}`", text) for name, text in _COMMON_PARAMETERS.items()]),
        _COMMON_ERRORS_INTRODUCTION,
        render_table(("raises", "when"), [(f"`{name}`", text) for name, text in _COMMON_ERRORS.items()]),
    ]
    for section, paths in NAMES_BY_SECTION.items():
        blocks.append(f"## {section}")
        for path in paths:
            blocks += _render_name(f"triplewire.{path}")
    blocks.append(_OTHER_TERMS)
    return "\n\n".join(blocks) + "\n"


def _render_link(name: str) -> str:
    return f"[`{name}`](#{name.lower()})"


@cache
def _resolve_listed_values() -> list[Any]:
    return [pkgutil.resolve_name(f"triplewire.{path}") for paths in NAMES_BY_SECTION.values() for path in paths]


@cache
def _read_module(name: str) -> griffe.Module:
    path = Path(inspect.getfile(pkgutil.resolve_name(name)))
    return griffe.visit(name, path, path.read_text(encoding="utf-8"))


def _read_definition(value: Any) -> Any:
    return _read_module(value.__module__)[value.__name__]


def _render_name(path: str) -> Iterator[str]:
    module, _, name = path.rpartition(".")
    value = getattr(pkgutil.resolve_name(module), name)
    # A type alias does not know where it is defined, so its path must name that module.
    definition = _read_module(module)[name] if get_origin(value) else _read_definition(value)
    members = _collect_members(value) if definition.is_class else {}
    if definition.is_function:
        signature = _format_function(definition)
    elif definition.is_attribute:
        signature = f"{name} = {definition.value}"
    elif constructor := members.get("__init__") or members.get("__new__"):
        signature = _format_signature(f"class {name}", _format_parameters(constructor))
    elif _has_public_fields(value, definition):
        signature = _format_signature(f"class {name}", _format_fields(value, members))
    else:
        signature = _format_signature(f"class {name}", list(map(str, definition.bases))).removesuffix("()")
    yield f"### `{name}`"
    import_line = "" if module == "triplewire.clients" else f"from {module} import {name}\n\n"
    yield f"```python\n{import_line}{signature}\n```"
    yield from _render_docstring(definition)
    if hasattr(value, "__members__"):
        yield _render_enum_members([members[member] for member in value.__members__])
    elif members:
        yield from _render_members(value, members)


def _render_enum_members(members: list[Any]) -> str:
    if not all(member.docstring for member in members):
        return "Members: " + ", ".join(f"`{member.name}`" for member in members) + "."
    rows = [(f"`{member.name}`", escape_markdown(member.docstring.value)) for member in members]
    return render_table(("member", "meaning"), rows)


def _render_members(class_: type, members: dict[str, Any]) -> Iterator[str]:
    """Yield the public members of a class, with a link in place of those that a base class's section describes."""
    name = class_.__name__
    public_members = [
        member
        for member in members.values()
        if member.docstring and not member.name.startswith("_") and member.name not in _INTERNAL_METHODS
    ]
    base = _find_listed_base(class_)
    inherited_members = list(_collect_members(base).values()) if base else []
    if base and any(member in inherited_members for member in public_members):
        yield f"It inherits the methods of {_render_link(base.__name__)}."
    for member in public_members:
        if member in inherited_members:
            continue
        signature = _format_function(member) if member.is_function else _format_variable(member.name, member.annotation)
        yield f"#### `{name}.{member.name}`"
        yield f"```python\n{signature}\n```"
        yield from _render_docstring(member)


def _has_public_fields(class_: type, definition: Any) -> bool:
    """Return whether a class is a dataclass or a named tuple that users can construct without private fields."""
    if "dataclass" not in definition.labels and not hasattr(class_, "_fields"):
        return False
    return not any(name.startswith("_") for name in inspect.signature(class_).parameters)


def _find_listed_base(class_: type) -> type | None:
    return next((base for base in class_.__mro__[1:] if base in _resolve_listed_values()), None)


def _format_fields(class_: type, members: dict[str, Any]) -> list[str]:
    """Format the fields of a class, with `...` in place of those that a base class's section shows."""
    base = _find_listed_base(class_)
    inherited_names = inspect.signature(base).parameters if base else {}
    fields = [members[name] for name in inspect.signature(class_).parameters if name not in inherited_names]
    parameters = [_format_variable(field.name, field.annotation, _get_field_default(field)) for field in fields]
    return ["...", *parameters] if base else parameters


def _collect_members(class_: type) -> dict[str, Any]:
    """Return a class's own members, followed by those that it inherits from Triplewire's classes."""
    members: dict[str, Any] = {}
    for base in class_.__mro__:
        if base.__module__.startswith("triplewire."):
            for name, member in _read_definition(base).members.items():
                members.setdefault(name, member)
    return members


def _get_field_default(field: griffe.Attribute) -> object:
    """Return the default of a dataclass's field, without the `field(...)` around it."""
    for argument in getattr(field.value, "arguments", ()):
        if isinstance(argument, griffe.ExprKeyword) and argument.name == "default":
            return argument.value
    return field.value


def _format_function(function: griffe.Function) -> str:
    names = [str(decorator.value) for decorator in function.decorators]
    decorators = "".join(f"@{name}\n" for name in names if not name.startswith("_"))
    keyword = "async def" if "async" in function.labels else "def"
    return decorators + _format_signature(
        f"{keyword} {function.name}", _format_parameters(function), f" -> {function.returns}"
    )


def _format_parameters(function: griffe.Function) -> list[str]:
    parameters = [parameter for parameter in function.parameters if parameter.name not in {"self", "cls"}]

    def of_kind(kind: str, stars: str = "") -> list[str]:
        return [
            _format_variable(stars + parameter.name, parameter.annotation, None if stars else parameter.default)
            for parameter in parameters
            if parameter.kind is griffe.ParameterKind[kind]
        ]

    positional_only = of_kind("positional_only")
    keyword_only = of_kind("keyword_only")
    return [
        *positional_only,
        *(["/"] if positional_only else []),
        *of_kind("positional_or_keyword"),
        *(of_kind("var_positional", "*") or (["*"] if keyword_only else [])),
        *keyword_only,
        *of_kind("var_keyword", "**"),
    ]


def _format_variable(name: str, annotation: object, default: object = None) -> str:
    return name + (f": {annotation}" if annotation else "") + ("" if default is None else f" = {default}")


def _format_signature(start: str, parameters: list[str], end: str = "") -> str:
    line = f"{start}({', '.join(parameters)}){end}"
    if len(line) <= _MAX_SIGNATURE_LINE_CHARS:
        return line
    return f"{start}(\n" + "".join(f"    {parameter},\n" for parameter in parameters) + f"){end}"


def _render_docstring(definition: Any) -> Iterator[str]:
    """Yield the blocks of a Google-style docstring.

    Raises:
        ValueError: The docstring has a kind of section that this function does not render.
    """
    if definition.docstring is None:
        return
    for section in griffe.parse_google(
        definition.docstring, warnings=False, returns_multiple_items=False, returns_named_value=False
    ):
        match kind := section.kind.value:
            case "text":
                yield from _render_text(section.value)
            case "parameters" | "other parameters" | "attributes":
                entries = [entry for entry in section.value if not _is_common_parameter(entry)]
                if rows := [(f"`{entry.name}`", escape_markdown(entry.description)) for entry in entries]:
                    yield render_table((kind.removesuffix("s"), "meaning"), rows)
            case "raises":
                yield from _render_errors(section.value)
            case "returns" | "yields":
                yield f"**{kind.capitalize()}:** {escape_markdown(section.value[0].description)}"
            case _:
                raise ValueError(f"{definition.path}: cannot render a docstring section of kind {kind}")


def _render_errors(entries: list[Any]) -> Iterator[str]:
    """Yield the names of the errors that the introduction describes, and a table of the others."""
    common_names = []
    rows = []
    for entry in entries:
        if entry.description in _COMMON_ERROR_DESCRIPTIONS:
            common_names.append(f"`{entry.annotation}`")
        else:
            rows.append((f"`{entry.annotation}`", escape_markdown(entry.description)))
    if common_names:
        yield f"**Raises:** {', '.join(common_names)}."
    if rows:
        yield render_table(("also raises" if common_names else "raises", "when"), rows)


def _is_common_parameter(entry: Any) -> bool:
    return entry.name in _COMMON_PARAMETERS and entry.description in _COMMON_DESCRIPTIONS


def _render_text(text: str) -> Iterator[str]:
    """Yield a docstring's prose, which is already Markdown, and its indented examples as code blocks."""
    for index, part in enumerate(_INDENTED_EXAMPLE.split(text)):
        if index % 2:
            yield f"```python\n{textwrap.dedent(part).strip()}\n```"
        elif part.strip() not in {"", "::"}:
            yield re.sub(r"::$", ":", part.strip().removesuffix("\n\n::"))
