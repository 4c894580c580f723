"""Registers, in which an expression keeps a value that it needs several times.

SPARQL has no local variables in expressions, so two Python functions provide them:

    COALESCE(<store>(7), <store>(7, value), ... <load>(7) ... <load>(7) ...)

COALESCE evaluates its arguments in order, and `<store>` always fails, so the last argument gives the result. The first
call empties the register, because Oxigraph skips the second if `value` fails. `<load>` then fails too.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from pyoxigraph import Literal, NamedNode

STORE_FUNCTION = NamedNode("urn:x-triplewire:store")
LOAD_FUNCTION = NamedNode("urn:x-triplewire:load")


def format_load(register: int) -> str:
    """Return an expression for the value in a register."""
    return f"{LOAD_FUNCTION} ( {register} )"


def format_with_registers(values_by_register: Mapping[int, str], body: str) -> str:
    """Return an expression that evaluates some expressions into registers, and then has the value of `body`."""
    stores = (
        f"{STORE_FUNCTION} ( {register} ) , {STORE_FUNCTION} ( {register} , {value} )"
        for register, value in values_by_register.items()
    )
    return f"COALESCE( {' , '.join(stores)} , {body} )"


def create_register_functions() -> dict[NamedNode, Callable[..., Any]]:
    """Create the functions for one evaluation. Evaluations share no registers, so they can run at the same time."""
    values: dict[Literal, object] = {}

    def store(register: Literal, value: object = None) -> None:
        values[register] = value

    return {STORE_FUNCTION: store, LOAD_FUNCTION: values.get}
