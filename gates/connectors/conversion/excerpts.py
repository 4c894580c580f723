"""Shortens a message to some of its elements, so that one bad element does not store a large feed at each poll."""

from __future__ import annotations

import json
from collections.abc import Collection, Container, Sequence
from decimal import Decimal
from typing import Any

from .documents import join_pages
from .elements import Element
from .paths import MessagePathContext


def build_excerpt(contexts: Sequence[MessagePathContext], kept: Collection[Element]) -> bytes:
    """Return a message's body with `null` in place of the objects among its `contexts` that nothing `kept` is from.

    The other elements keep their indexes. Raise `RecursionError` if the body is nested too deeply.
    """
    omitted_ids = {id(context.current_json_element) for context in contexts}
    omitted_ids -= {id(element.context.current_json_element) for element in kept}
    pages = {id(element.context.json_document): element.context.json_document for element in kept}
    return join_pages([_format_json(page, omitted_ids).encode() for page in pages.values()])


def _format_json(value: Any, omitted_ids: Container[int]) -> str:
    """Serialize a parsed value. Unlike `json.dumps`, this keeps all digits of a decimal."""
    match value:
        case dict() if id(value) in omitted_ids:
            return "null"
        case dict():
            members = [f"{json.dumps(name)}:{_format_json(item, omitted_ids)}" for name, item in value.items()]
            return f"{{{','.join(members)}}}"
        case list():
            return f"[{','.join([_format_json(item, omitted_ids) for item in value])}]"
        case Decimal():
            return str(value) if value.as_tuple().exponent else f"{value}e0"
    return json.dumps(value)
