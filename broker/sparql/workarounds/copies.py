"""The one way in which a workaround uses an operand more than once.

A workaround states its rewrite as a template, such as `COALESCE( f( {0} ) , {0} )`, and `OperandCopier` fills it in.
Copying an operand's text is fastest, but not always possible: copies of RAND() have different values, copies of EXISTS
repeat its blank node labels, and copies of copies grow exponentially. Such an operand is evaluated once into a register
(see `registers`), which the template then reads.

The rewrite is applied in either case, and the workaround does not learn which one it was. So the limits here affect
the speed of a query, and never its result.
"""

from __future__ import annotations

import math
import re
from collections import Counter
from collections.abc import Mapping, Sequence
from itertools import count

from triplewire.broker.sparql.parser import SparqlTextRewriter
from triplewire.broker.sparql.tree import VOLATILE_FUNCTIONS, Exists, Expression, FunctionCall, TreeNode

from .registers import format_load, format_with_registers

# How often a translated text may contain one part of the original.
MAX_COPIES = 48
_MAX_COPIED_COLUMN_CHARS = 5000

_FIELD_PATTERN = re.compile(r"\{([0-9]+)\}")


def forbids_copies(node: TreeNode) -> bool:
    """Check whether a node is a call of a volatile function or an EXISTS, whose text must not be copied."""
    return isinstance(node, Exists) or (isinstance(node, FunctionCall) and node.name in VOLATILE_FUNCTIONS)


class OperandCopier:
    """A rewriter of the expressions of one query by templates. Visit each expression after its operands."""

    def __init__(self, rewriter: SparqlTextRewriter) -> None:
        self._rewriter = rewriter
        self._registers = count()
        self._registers_by_column: dict[Expression, int] = {}
        # How often an expression's text has the part of the original that it has most often. Infinite forbids copies.
        self._copy_counts: dict[Expression, float] = {}

    def visit(self, expression: Expression) -> None:
        """Take note of an expression whose operands are rewritten, and which is not rewritten itself yet."""
        counts = (self._copy_counts[child] for child in expression.children)
        self._copy_counts[expression] = math.inf if forbids_copies(expression) else max(counts, default=1)

    def repeat_column(self, definition: Expression, use: Expression, *, may_share_register: bool) -> str:
        """Return a text in brackets that gives a later column, at `use`, the value of an earlier one."""
        text = self._rewriter.text_of(definition)
        if len(text) <= _MAX_COPIED_COLUMN_CHARS or not may_share_register:
            self._copy_counts[use] = self._copy_counts[definition]
            return f"( {text} )"
        # Oxigraph computes all columns of one solution in order, so they can share a register.
        if (register := self._registers_by_column.get(definition)) is None:
            register = self._registers_by_column[definition] = next(self._registers)
            self._rewriter.replace_expression(
                definition, format_with_registers({register: text}, format_load(register))
            )
        return f"( {format_load(register)} )"

    def rewrite(
        self,
        expression: Expression,
        template: str,
        operands: Sequence[Expression],
        *,
        without_copies: str = "",
        saved: Mapping[Expression, str] | None = None,
    ) -> None:
        """Replace an expression with a template in which `{0}`, `{1}` and so on stand for its `operands`.

        Args:
            expression: The expression to replace.
            template: Its new text, which may use each operand any number of times.
            operands: Parts of the expression, or the expression itself.
            without_copies: An equivalent template that uses each operand once, to take the place of registers. It is
                required if `template` uses an operand in two aggregates, since those cannot share a register.
            saved: The texts of operands from outside the expression, which another rewrite may have replaced since.
        """
        saved = saved or {}
        texts = [saved.get(operand) or self._rewriter.text_of(operand) for operand in operands]
        counts = [self._count_copies(operand) for operand in operands]
        uses = Counter(map(int, _FIELD_PATTERN.findall(template)))
        excessive = [index for index in uses if uses[index] > 1 and uses[index] * counts[index] > MAX_COPIES]
        if excessive and without_copies:
            text = without_copies.format(*texts)
        else:
            values_by_register = {}
            for index in excessive:
                register = next(self._registers)
                values_by_register[register] = texts[index]
                texts[index] = format_load(register)
                uses[index] = 1
            text = template.format(*texts)
            if values_by_register:
                text = format_with_registers(values_by_register, text)
            counts = [uses[index] * counts[index] for index in uses]
        self._rewriter.replace_expression(expression, text)
        self._copy_counts[expression] = max([self._copy_counts[expression], *counts])

    def _count_copies(self, expression: Expression) -> float:
        # A workaround may have rewritten an argument of the expression after the expression was visited.
        return max(self._copy_counts[part] for part in (expression, *expression.children))
