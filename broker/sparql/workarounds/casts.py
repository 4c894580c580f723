"""The workaround for casts from doubles and floats to integers and decimals.

Oxigraph multiplies the value by 1e18 as a double, so `xsd:integer(3.6e6)` is 3599999. But it writes a double with the
fewest digits that identify it, and without an exponent. So a number is cast by way of its text:

    xsd:integer(?x)      xsd:integer(COALESCE(xsd:decimal(STR(+?x)), ?x))

The `+` fails for anything but a number, and the inner cast fails for a text with more than 18 decimals. Oxigraph's own
cast handles both.
"""

from __future__ import annotations

from triplewire.broker.namespaces import XSD
from triplewire.broker.sparql.parser import SparqlTextRewriter
from triplewire.broker.sparql.tree import Expression, FunctionCall

from .copies import CopyCounts

EXACT_CASTS = frozenset({f"<{XSD}integer>", f"<{XSD}decimal>"})


def rewrite_cast(expression: Expression, rewriter: SparqlTextRewriter, copies: CopyCounts) -> None:
    """If an expression casts to an integer or a decimal, make it exact for doubles and floats."""
    match expression:
        case FunctionCall(name, [argument]) if name in EXACT_CASTS and copies.try_double(expression):
            value = rewriter.text_of(argument)
            rewriter.replace_expression(argument, f"COALESCE( <{XSD}decimal> ( STR( + ( {value} ) ) ) , {value} )")
