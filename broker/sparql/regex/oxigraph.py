"""The evaluation of patterns in Rust's syntax by Oxigraph, which compiles the pattern for each call."""

from __future__ import annotations

from functools import lru_cache

from pyoxigraph import Literal, NamedNode, QuerySolutions, Store

PAGE_CHARS = 1024

_TEXT_FUNCTION = NamedNode("urn:x-triplewire:text")


def search(expression: str, flags: str, text: str) -> bool | None:
    """Return whether a text has a match, or None if Oxigraph finds the pattern invalid or too large."""
    result = _call("REGEX", text, expression, flags)
    return None if result is None else result == "true"


def replace(expression: str, flags: str, text: str, replacement: str) -> str | None:
    """Replace each match in a text. Return None if Oxigraph finds the pattern invalid or too large."""
    return _call("REPLACE", text, expression, replacement, flags)


@lru_cache(maxsize=4096)
def list_nonmembers(character_class: str, page: int) -> str | None:
    """Return the characters of one page of Unicode that a class does not match, or None if the class is invalid."""
    code_points = range(page * PAGE_CHARS, (page + 1) * PAGE_CHARS)
    return replace(f"{character_class}+", "", "".join(map(chr, code_points)), "")


def _call(function: str, text: str, *arguments: str) -> str | None:
    constants = ", ".join(str(Literal(argument)) for argument in arguments)
    solutions = Store().query(
        f"SELECT ({function}({_TEXT_FUNCTION}(), {constants}) AS ?result) {{}}",
        custom_functions={_TEXT_FUNCTION: lambda: Literal(text)},
    )
    assert isinstance(solutions, QuerySolutions)
    ((result,),) = solutions
    return None if result is None else str(result.value)
