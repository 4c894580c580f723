"""Parses how a mapping refers to the values of a row: templates and JSONPaths."""

from __future__ import annotations

import re
from collections.abc import Callable

from .errors import Problem
from .plan import Constant, Reference, Template

_PIECE = re.compile(r"\\(?P<escaped>[{}\\])|\{(?P<reference>(?:[^{}\\]|\\[{}\\])*)\}|(?P<text>[^{}\\]+)")
_ESCAPED = re.compile(r"\\([{}\\])")
_STEP = re.compile(
    r"""\.(?P<name>[^.\[\]'"*\s$][^.\[\]'"*]*)"""
    r"""|\[\s*'(?P<single>(?:[^'\\]|\\.)*)'\s*\]|\[\s*"(?P<double>(?:[^"\\]|\\.)*)"\s*\]"""
    r"""|\[\s*(?P<index>0|[1-9][0-9]{0,8})\s*\]|(?P<all>\.\*|\[\s*\*\s*\])""",
    re.VERBOSE,
)

Path = tuple[str | int | None, ...]


def template(text: str, reference: Callable[[str], Reference]) -> Template | Constant:
    r"""The parts of `http://example.com/{ID}/{Name}`, texts that touch joined; a Constant where nothing is referred to.

    `\{`, `\}` and `\\` are the characters (R2RML 7.3).

    Raises:
        Problem: a brace without its other one, a backslash before anything else, a reference that `reference` refuses.
    """
    parts: list[str | Reference] = []
    position = 0
    while position < len(text):
        piece = _PIECE.match(text, position)
        if piece is None:
            raise Problem(
                f"{text!r} is no template, from {text[position:]!r} on: write \\{{, \\}} and \\\\ for {{, }} and \\"
            )
        _append(parts, piece, text, reference)
        position = piece.end()
    if all(isinstance(part, str) for part in parts):
        return Constant("".join(str(part) for part in parts))
    return Template(tuple(parts))


def _append(
    parts: list[str | Reference], piece: re.Match[str], text: str, reference: Callable[[str], Reference]
) -> None:
    if piece["reference"] is not None:
        name = _ESCAPED.sub(r"\1", piece["reference"])
        if not name.strip():
            raise Problem(f"{text!r} is no template: {{}} names no column")
        parts.append(reference(name))
        return
    literal = piece["escaped"] if piece["escaped"] is not None else piece["text"]
    if parts and isinstance(parts[-1], str):
        parts[-1] += literal
    else:
        parts.append(literal)


def json_path(text: str) -> Path:
    """The steps of a JSONPath (RFC 9535) that is a way down from the row, without filters, slices or `..`; none for `$`.

    `$.a.b`, `a.b` and `$['a']["b"]` are (`a`, `b`); `[0]` an element, `[*]` and `.*` all of them (None).  What does not begin
    with `$` is a name, or names with dots between them, and may have spaces: `Country Code`.

    Raises:
        Problem: it is no JSONPath, or one that can do more than name a place.
    """
    rest = text.strip()
    rest = rest[1:] if rest.startswith("$") else rest if rest.startswith("[") else f".{rest}"
    steps: list[str | int | None] = []
    while rest:
        step = _STEP.match(rest)
        if step is None:
            raise Problem(f"{text!r} is no JSONPath that can be read here, from {rest!r} on")
        steps.append(_of(step))
        rest = rest[step.end() :]
    return tuple(steps)


def _of(step: re.Match[str]) -> str | int | None:
    if step["all"] is not None:
        return None
    if step["index"] is not None:
        return int(step["index"])
    if step["name"] is not None:
        return step["name"].rstrip()
    return re.sub(r"\\(.)", r"\1", step["single"] if step["single"] is not None else step["double"])
