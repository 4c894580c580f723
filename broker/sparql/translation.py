"""The translation of a query into the text that Oxigraph evaluates.

Every query and every WHERE clause passes through here once on its way to Oxigraph. The result is the normal spelling (see
`parser`) with all rewrites applied. Each rewrite preserves the meaning that the standard gives the text:

- `ordering` joins the patterns inside EXISTS from what is bound.
- `columns` fixes the order of `SELECT *`, and lets a column use an earlier one.
- `time_arithmetic` makes sums of times and durations independent of Oxigraph's order of operands.
"""

from __future__ import annotations

from dataclasses import dataclass
from functools import lru_cache

from triplewire.broker.errors import SparqlSyntaxError

from . import placeholders
from .columns import ColumnInliner, spell_out_star
from .now import format_now_literal
from .ordering import order_exists_patterns
from .parser import Parsed, Rewriter, parse_query
from .prologue import Prologue
from .shapes import Shape, split_shape
from .time_arithmetic import SumRewriter
from .tree import Call, Expression, Select, walk

_NOW_PLACEHOLDER = f"<{placeholders.NAMESPACE}now>"
_VALUES_PLACEHOLDER = f"<{placeholders.NAMESPACE}values>"


@dataclass(frozen=True, slots=True)
class TranslatedQuery:
    """A query translated for Oxigraph, with placeholders for the current time and for a VALUES block."""

    template: str

    @property
    def reads_clock(self) -> bool:
        """Whether the query calls NOW()."""
        return _NOW_PLACEHOLDER in self.template

    def text(self, now: int = 0, values: str = "") -> str:
        """Build the text to evaluate.

        Args:
            now: The value of NOW(), in nanoseconds since 1970. With 0, Oxigraph reads the clock.
            values: A VALUES block to put at the start of the WHERE clause.
        """
        text = self.template
        if _NOW_PLACEHOLDER in text:
            text = text.replace(_NOW_PLACEHOLDER, format_now_literal(now) if now else "NOW()")
        return text.replace(_VALUES_PLACEHOLDER, values)


def translate_query(sparql: str, defaults: Prologue) -> TranslatedQuery:
    """Translate a query that has passed the guard. `defaults` must come from `Prologue.shared`.

    Raises:
        SparqlSyntaxError: The text is not a query.
        QueryTooComplex: See `parse_query`.
    """
    shaped = split_shape(sparql, defaults)
    parts = None if shaped is None else _translate_shape(shaped[0], defaults)
    if shaped is None or parts is None:
        return TranslatedQuery(_translate(parse_query(sparql, defaults)))
    return TranslatedQuery(placeholders.fill(parts, shaped[1]))


def translate_pattern(pattern: str) -> str:
    """Translate a group graph pattern in normal spelling, such as the WHERE clause of an update."""
    return translate_query(f"ASK {pattern}", Prologue.shared()).text().removeprefix("ASK ")


@lru_cache(maxsize=1024)
def _translate_shape(query_shape: Shape, defaults: Prologue) -> placeholders.TextParts | None:
    """Translate all queries of a shape. Return None for an error, which must be located in the client's own text."""
    try:
        return placeholders.split_at_constants(
            _translate(parse_query(query_shape.example(), defaults, query_shape.slots()))
        )
    except SparqlSyntaxError:
        return None


def _translate(parsed: Parsed[Select]) -> str:
    rewriter = Rewriter(parsed)
    order_exists_patterns(parsed, rewriter)
    spell_out_star(parsed, rewriter)
    for node in walk(parsed.root):
        if isinstance(node, Call) and node.name == "NOW":
            rewriter.replace(node.start, node.end, f"( {_NOW_PLACEHOLDER} )")
    columns, sums = ColumnInliner(parsed, rewriter), SumRewriter(rewriter)
    for node in walk(
        parsed.root, services=False
    ):  # another endpoint evaluates those, and needs no workarounds
        if isinstance(node, Expression):
            columns.visit(node)
            sums.visit(node)
            _fix_empty_list(node, rewriter)
    if parsed.root.where_open:
        rewriter.insert_after(parsed.root.where_open - 1, _VALUES_PLACEHOLDER)
    return rewriter.text()


def _fix_empty_list(expression: Expression, rewriter: Rewriter) -> None:
    """Make `x IN ()` false and `x NOT IN ()` true (SPARQL 1.1 Query, 17.4.1.9).

    Oxigraph gives an error unless x has a boolean value.
    """
    match expression:
        case Call("IN" | "NOT IN" as name, [operand]):
            # The operand stays, because an aggregate in it makes the query group its solutions.
            text = rewriter.spelling(operand.start, operand.end)
            constant = "false &&" if name == "IN" else "true ||"
            rewriter.replace(expression.start, expression.end, f"( {constant} {text} )")
