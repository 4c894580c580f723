"""Parsers for the string templates and JSONPaths with which a mapping refers to the values of a row."""

from __future__ import annotations

import re
from collections.abc import Callable

from .errors import MappingProblem
from .plan import ConstantTerm, SourceFieldReference, StringTemplate

_TEMPLATE_TOKEN_REGEX = re.compile(r"\\(?P<escaped>[{}\\])|\{(?P<reference>(?:[^{}\\]|\\[{}\\])*)\}|(?P<text>[^{}\\]+)")
_TEMPLATE_ESCAPE_REGEX = re.compile(r"\\([{}\\])")
_JSON_PATH_SEGMENT_REGEX = re.compile(
    r"""\.(?P<name>[^.\[\]'"*\s][^.\[\]'"*]*)"""
    r"""|\[\s*'(?P<single>(?:[^'\\]|\\.)*)'\s*\]|\[\s*"(?P<double>(?:[^"\\]|\\.)*)"\s*\]"""
    r"""|\[\s*(?P<index>0|[1-9][0-9]{0,8})\s*\]|(?P<all>\.\*|\[\s*\*\s*\])""",
    re.VERBOSE,
)

JsonPathSegments = tuple[str | int | None, ...]


def parse_template(text: str, parse_reference: Callable[[str], SourceFieldReference]) -> StringTemplate | ConstantTerm:
    r"""Parse a template such as `http://example.com/{ID}/{Name}` into its constant texts and field references.

    A template without references gives a `ConstantTerm`.

    `\{`, `\}` and `\\` are literal characters (R2RML 7.3). Adjacent texts are merged.

    Raises:
        MappingProblem: A brace is unmatched, an escape is invalid, or `parse_reference` rejects a reference.
    """
    parts: list[str | SourceFieldReference] = []
    position = 0
    while position < len(text):
        token = _TEMPLATE_TOKEN_REGEX.match(text, position)
        if token is None:
            raise MappingProblem(
                f"{text!r} is not a valid template at {text[position:]!r}: write \\{{, \\}} and \\\\ for {{, }} and \\"
            )
        _append_template_token(parts, token, text, parse_reference)
        position = token.end()
    if all(isinstance(part, str) for part in parts):
        return ConstantTerm("".join(str(part) for part in parts))
    return StringTemplate(tuple(parts))


def _append_template_token(
    parts: list[str | SourceFieldReference],
    token: re.Match[str],
    text: str,
    parse_reference: Callable[[str], SourceFieldReference],
) -> None:
    if token["reference"] is not None:
        name = _TEMPLATE_ESCAPE_REGEX.sub(r"\1", token["reference"])
        if not name.strip():
            raise MappingProblem(f"{text!r} is not a valid template: {{}} names no column")
        parts.append(parse_reference(name))
        return
    literal = token["escaped"] if token["escaped"] is not None else token["text"]
    if parts and isinstance(parts[-1], str):
        parts[-1] += literal
    else:
        parts.append(literal)


def parse_json_path(text: str) -> JsonPathSegments:
    """Parse a JSONPath (RFC 9535) without filters, slices or `..` into its steps. `$` has no steps.

    `$.a.b`, `a.b` and `$['a']["b"]` all give (`a`, `b`). `[0]` selects one element, and `[*]` and `.*` select
    all (None). A text without `$` is a name or several dotted names, and may contain spaces, as in `Country
    Code`. Beyond the RFC, and as in other RML tools, a dot may precede a bracket (`$.[*]`), and a later name may start
    with `$` (`_id.$oid`).

    Raises:
        MappingProblem: The text is not a JSONPath, or uses an unsupported feature.
    """
    remaining = text.strip()
    remaining = (
        remaining[1:] if remaining.startswith("$") else remaining if remaining.startswith("[") else f".{remaining}"
    )
    segments: list[str | int | None] = []
    while remaining:
        if remaining.startswith(".["):
            remaining = remaining[1:]
        segment = _JSON_PATH_SEGMENT_REGEX.match(remaining)
        if segment is None:
            raise MappingProblem(f"{text!r} is not a supported JSONPath at {remaining!r}")
        segments.append(_parse_json_path_segment(segment))
        remaining = remaining[segment.end() :]
    return tuple(segments)


def _parse_json_path_segment(segment: re.Match[str]) -> str | int | None:
    if segment["all"] is not None:
        return None
    if segment["index"] is not None:
        return int(segment["index"])
    if segment["name"] is not None:
        return segment["name"].rstrip()
    return re.sub(r"\\(.)", r"\1", segment["single"] if segment["single"] is not None else segment["double"])
