"""Rewrites of the SELECT clause: the order of `SELECT *`, and columns that use earlier columns."""

from __future__ import annotations

from .diagnosis import syntax_error
from .parser import Parsed, Rewriter
from .tree import (
    AGGREGATES,
    VOLATILE_FUNCTIONS,
    Call,
    Expression,
    Select,
    Variable,
    variables_in_scope,
    walk,
)

_MAX_INLINED_CHARS = 20_000  # columns that each use the one before twice would double in length each time


def star_columns(parsed: Parsed[Select]) -> list[str]:
    """List the variables that `*` stands for in the outermost query, in order of first appearance."""
    in_scope = variables_in_scope(parsed.root.where)
    return [name for name in parsed.variable_names(parsed.root.head_span[1]) if name in in_scope]


def spell_out_star(parsed: Parsed[Select], rewriter: Rewriter) -> None:
    """Replace the outermost `SELECT *` by its variables.

    Oxigraph sorts them by name. The W3C's tests and SEPA's users expect them as they appear in the text.
    """
    select = parsed.root
    if (
        select.form == "SELECT"
        and select.star_span is not None
        and not select.is_aggregate
        and (names := star_columns(parsed))
    ):
        rewriter.replace(*select.star_span, " ".join(f"?{name}" for name in names))


class ColumnInliner:
    """A rewriter that substitutes the expression of an earlier SELECT column where a later column uses its name.

    The standard allows `SELECT (COUNT(*) AS ?n) (?n + 1 AS ?m)`, but Oxigraph refuses it in a query with
    aggregates. Call `visit` for each expression in the order of `tree.walk`, so that a column is complete before it
    is copied.
    """

    def __init__(self, parsed: Parsed[Select], rewriter: Rewriter) -> None:
        self._text = parsed.text
        self._rewriter = rewriter
        self._column_uses: dict[
            Expression, tuple[str, Expression]
        ] = {}  # a variable or a BOUND: the name and its definition
        for node in walk(parsed.root, services=False):
            if isinstance(node, Select) and node.is_aggregate:
                earlier: dict[str, Expression] = {}
                for item in node.columns:
                    if item.expression is not None:
                        self._find_uses(item.expression, earlier)
                        earlier[item.variable] = item.expression

    def _find_uses(self, expression: Expression, earlier: dict[str, Expression]) -> None:
        match expression:
            case Variable(name) | Call("BOUND", [Variable(name)]) if name in earlier:
                self._column_uses[expression] = (name, earlier[name])
            case Call(name) if name in AGGREGATES:
                pass  # inside an aggregate, the name is a variable of the pattern
            case _:
                for child in expression.children:
                    self._find_uses(child, earlier)

    def visit(self, expression: Expression) -> None:
        """Replace the expression if it uses an earlier column.

        Raises:
            SparqlSyntaxError: The column cannot be copied. The message says what to write instead.
        """
        if expression not in self._column_uses:
            return
        name, definition = self._column_uses[expression]
        text = f"( {self._rewriter.spelling(definition.start, definition.end)} )"
        if (
            definition.functions & VOLATILE_FUNCTIONS
            or definition.exists_groups
            or len(text) > _MAX_INLINED_CHARS
        ):
            reason = (
                f"this column cannot use ?{name} in a query with aggregates; compute ?{name} in a subquery: "
                f"SELECT … {{ {{ SELECT (… AS ?{name}) WHERE {{ … }} GROUP BY … }} }}"
            )
            raise syntax_error(self._text, expression.start, reason)
        if isinstance(expression, Call):
            text = (
                f"COALESCE( IF( ISIRI{text} , true , true ) , false )"  # false exactly if evaluating it fails
            )
        self._rewriter.replace(expression.start, expression.end, text)
