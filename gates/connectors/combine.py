"""Joins several instances of one update template into a single, atomic update."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from triplewire.broker.model import Update
from triplewire.broker.sparql.lexer import splice, tokens

_PROLOGUE_TOKENS = {"PREFIX": 3, "BASE": 2, "VERSION": 2}


def combine(updates: Sequence[Update]) -> Update:
    """Join updates that differ only in the values of their forced bindings. They are applied in order."""
    if len(updates) == 1:
        return updates[0]
    first = updates[0].sparql
    first_tokens = list(tokens(first))
    position = 0
    while first_tokens[position].text.upper() in _PROLOGUE_TOKENS:
        position += _PROLOGUE_TOKENS[first_tokens[position].text.upper()]
    # Values never stand in the prologue or after the last operation, so these are the same in each instance.
    start = first_tokens[position].start
    tail = len(first) - first_tokens[-2 if first_tokens[-1].text == ";" else -1].end
    operations = [
        _rename_blank_nodes(update.sparql[start : len(update.sparql) - tail], number)
        for number, update in enumerate(updates)
    ]
    return replace(updates[0], sparql=first[:start] + " ;\n".join(operations))


def _rename_blank_nodes(text: str, number: int) -> str:
    """Make blank node labels unique, because operations of one request cannot share them (SPARQL 1.1, 19.6)."""
    if "_:" not in text:
        return text
    return splice(
        text, [(token.end, token.end, f"_{number}") for token in tokens(text) if token.kind == "bnode"]
    )
