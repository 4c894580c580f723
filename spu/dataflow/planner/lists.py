"""The recognition of watch lists in a query's syntax tree."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from typing import NamedTuple

from triplewire.broker.model import Term
from triplewire.broker.sparql import tree
from triplewire.spu.watch_list import WatchList


class ListConstant(NamedTuple):
    """A list in the text of a query.

    Attributes:
        rows: The rows of constants, in which None is UNDEF.
        is_set: Whether a repeated row counts only once, as for IN.
    """

    rows: tuple[tuple[tree.Constant | None, ...], ...]
    is_set: bool = False

    @classmethod
    def from_values(cls, rows: Iterable[Mapping[str, tree.SubjectOrObject]], names: Sequence[str]) -> ListConstant:
        """Create the list for the rows of a VALUES block, with one column for each of the variables `names`."""

        def get_constant(entry: tree.SubjectOrObject | None) -> tree.Constant | None:
            assert entry is None or isinstance(entry, tree.Constant), "triple terms are not planned"
            return entry

        return cls(tuple(tuple([get_constant(row.get(name)) for name in names]) for row in rows))

    def convert(self, convert: Callable[[tree.Constant], tree.Constant]) -> ListConstant:
        """Return the list with each constant replaced."""
        return self._replace(rows=tuple(tuple(entry and convert(entry) for entry in row) for row in self.rows))

    def resolve(self, resolve: Callable[[tree.Constant], Term]) -> WatchList:
        """Return the list with the term for each constant."""
        rows = [tuple([None if entry is None else resolve(entry) for entry in row]) for row in self.rows]
        return WatchList.intern(dict.fromkeys(rows) if self.is_set else rows)


class Membership(NamedTuple):
    """The condition `operand IN (constants)`, or its negation."""

    operand: tree.Expression
    constants: list[tree.Constant]
    is_negated: bool = False


def find_membership(expression: tree.Expression) -> Membership | None:
    """Recognize an IN or a NOT IN with only constants in its list, or a disjunction that means the same as such an IN.

    SPARQL defines IN as equalities that are joined by `||` (SPARQL 1.1 Query, 17.4.1.9), so the errors agree too.
    """
    match expression:
        case tree.FunctionCall("IN" | "NOT IN" as name, [operand, *entries]):
            constants = [entry.constant for entry in entries if isinstance(entry, tree.Term)]
            return Membership(operand, constants, name == "NOT IN") if len(constants) == len(entries) else None
        case tree.BinaryOperationChain(["||", *_], operands):
            parts = [part for part in map(_find_alternative, operands) if part is not None and not part.is_negated]
            if len(parts) == len(operands) and len({_identify(part.operand) for part in parts}) == 1:
                return Membership(parts[0].operand, [constant for part in parts for constant in part.constants])
    return None


def _find_alternative(expression: tree.Expression) -> Membership | None:
    match expression:
        case tree.BinaryOperationChain(["="], [operand, tree.Term(constant)] | [tree.Term(constant), operand]):
            return Membership(operand, [constant])
        case tree.FunctionCall("SAMETERM", [operand, tree.Term(constant)] | [tree.Term(constant), operand]):
            return Membership(operand, [constant]) if constant.kind is tree.TermKind.IRI else None
    return find_membership(expression)


def _identify(operand: tree.Expression) -> Hashable:
    """Return a key that is equal for all occurrences of a variable, or of an expression such as `LCASE(STR(?s))`."""
    match operand:
        case tree.Variable(name):
            return name
        case tree.FunctionCall(name, [argument]) if name not in tree.AGGREGATES:
            return name, _identify(argument)
    return operand
