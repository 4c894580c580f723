"""Dates, and times without a zone, in comparisons with NOW().

Oxigraph cannot compare a date with a timestamp, and compares a time without a zone only if no zone would change the
result. Here a date, a month or a year counts as its start, and a value without a zone as UTC, as in the order of
values. A value that recurs, such as a time of day or a day of the year, only gets the zone.

A *comparison with NOW()* has a side that is made from NOW(), by sums, casts, choices and variables that are bound to
those. Both sides are read as sums, and each summand that may be a time becomes an *instant*. So `?due + :hour < NOW()`
means the same as `?due < NOW() - :hour`. The summands beside NOW() are also converted outside comparisons, because
`NOW() - ?due` is often bound to a variable first.

In `xsd:date(NOW()) - ?x`, only the data tells whether ?x is a time, or a duration with which the result must stay a
date. Outside a comparison, such a *difference* is computed as written, and from instants if that gives no value.

Today's date, `xsd:date(ADJUST(NOW(), "Europe/Rome"))`, begins at midnight in its own zone. Beside such a *day*, a value
without a zone gets the day's zone instead of UTC, so that two dates compare by their calendar days. The other parts of
an adjusted NOW(), such as its time of day, count as days too.

`find_instant_operands` and `find_differences` decide that for translations and for the plans of subscriptions.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence

from pyoxigraph import Literal, NamedNode

from triplewire.broker.model import Term
from triplewire.broker.sparql import tree
from triplewire.broker.sparql.parser import SparqlTextRewriter
from triplewire.broker.sparql.tree import BinaryOperationChain, Expression, FunctionCall, Variable
from triplewire.broker.values.namespaces import XSD
from triplewire.broker.values.xsd import get_base_datatype, is_well_formed

from .copies import OperandCopier, forbids_copies
from .time_arithmetic import flatten_sum
from .time_types import PARTIAL_TIMES, may_be_time

INSTANT_FUNCTION = "<urn:x-triplewire:instant>"  # how the queries of a subscription's plan ask for the conversion
CONVERSION_FUNCTION = NamedNode("urn:x-triplewire:convert-to-instant")

_DATE_TIME = NamedNode(f"{XSD}dateTime")
# The rest of the timestamp at which a value begins, for each datatype whose values have a start.
_STARTS_BY_DATATYPE = {
    _DATE_TIME.value: "",
    f"{XSD}date": "T00:00:00",
    f"{XSD}gYearMonth": "-01T00:00:00",
    f"{XSD}gYear": "-01-01T00:00:00",
}
# TZ fails for anything but a time, so a string is not cast. The cast fails for a time that has no full date, and only
# those times reach Python.
_INSTANT_TEMPLATE = (
    f'COALESCE( IF( TZ( {{0}} ) = "" , {_DATE_TIME} ( CONCAT( STR( {_DATE_TIME} ( {{0}} ) ) , "Z" ) ) , '
    f'{_DATE_TIME} ( {{0}} ) ) , {CONVERSION_FUNCTION} ( {{0}} , IF( TZ( {{0}} ) = "" , "Z" , "" ) ) , {{0}} )'
)
# The same, with the zone of a second operand if that has one.
_LOCAL_INSTANT_TEMPLATE = _INSTANT_TEMPLATE.replace('"Z"', 'COALESCE( IF( TZ( {1} ) = "" , "Z" , TZ( {1} ) ) , "Z" )')
_ZONE_PATTERN = re.compile(r"(?:Z|[+-]\d\d:\d\d)?\Z")
_UTC = Literal("Z")


def convert_to_instant(term: Term | None, default_zone: Literal = _UTC) -> Term | None:
    """Give a time a zone if it has none, and turn it into the timestamp of its start if it has one.

    Return any other term as is. This computes `CONVERSION_FUNCTION`, and `INSTANT_FUNCTION` for one argument.
    """
    if not isinstance(term, Literal):
        return term
    datatype = get_base_datatype(term)
    if datatype != _DATE_TIME.value and f"<{datatype}>" not in PARTIAL_TIMES:
        return term
    text, start = term.value, _STARTS_BY_DATATYPE.get(datatype)
    zone = _ZONE_PATTERN.search(text, len(text) - len("+00:00"))
    assert zone is not None, "the pattern matches the empty string"
    if (zone[0] and not start) or not is_well_formed(text, datatype):
        return term
    text = f"{text[: zone.start()]}{start or ''}{zone[0] or default_zone.value}"
    return Literal(text, datatype=term.datatype if start is None else _DATE_TIME)


def find_instant_operands(nodes: Sequence[tree.TreeNode]) -> dict[Expression, Expression | None]:
    """Return the expressions that must become instants, each with the day whose zone it gets, or None for UTC.

    `nodes` are those of a whole query, in the order of `walk`.
    """
    if not _calls_now(nodes):
        return {}
    made_from_now = _find_results_of_now(nodes, only_instants=False)
    instants = _find_results_of_now(nodes, only_instants=True)
    days = _find_days(nodes, made_from_now)
    operands: dict[Expression, Expression | None] = {}

    def may_copy(day: Expression) -> bool:
        # Copies of a day that itself contains copies would grow exponentially.
        return not any(forbids_copies(part) or operands.get(part) for part in day.subexpressions())

    def add_summands(sides: Iterable[Expression]) -> None:
        summands = [each for each in _list_summands(sides) if each not in instants and may_be_time(each)]
        day = next((each for each in summands if each in days and may_copy(each)), None)
        operands.update({each: None if each is day else day for each in summands})

    for node in nodes:
        match node:
            case BinaryOperationChain(["+" | "-", *_]) if node in instants:
                add_summands([node])
            case BinaryOperationChain([operator], sides) | FunctionCall(operator, sides):
                if operator in {*tree.COMPARISONS, "IN", "NOT IN"} and not made_from_now.isdisjoint(sides):
                    add_summands(sides)
    return operands


def find_differences(
    nodes: Sequence[tree.TreeNode], operands: Collection[Expression]
) -> dict[Expression, Expression | None]:
    """Return the sums that are tried again with instants, each with its operand that is a day, if there is one.

    `operands` are the `find_instant_operands`, whose sums need no second try.
    """
    if not _calls_now(nodes):
        return {}
    made_from_now = _find_results_of_now(nodes, only_instants=False)
    days = _find_days(nodes, made_from_now)
    differences: dict[Expression, Expression | None] = {}
    for node in made_from_now - _find_results_of_now(nodes, only_instants=True):
        operators, summands = flatten_sum(node)
        subtrahends = (summand for operator, summand in zip(operators, summands[1:], strict=True) if operator == "-")
        if any(map(may_be_time, subtrahends)) and not any(each in operands for each in _list_summands([node])):
            differences[node] = next((summand for summand in summands if summand in days), None)
    return differences


def _calls_now(nodes: Iterable[tree.TreeNode]) -> bool:
    return any(isinstance(node, FunctionCall) and node.name == "NOW" for node in nodes)


class InstantRewriter:
    """A rewriter of the `find_instant_operands` among `nodes`, and of the calls of `INSTANT_FUNCTION`."""

    def __init__(self, nodes: Sequence[tree.TreeNode], rewriter: SparqlTextRewriter, copier: OperandCopier) -> None:
        self._rewriter = rewriter
        self._copier = copier
        self._operands = find_instant_operands(nodes)
        self._differences = find_differences(nodes, self._operands)
        self._days = set(self._operands.values())
        self._day_texts: dict[Expression, str] = {}  # the rewrite of a sum replaces the texts of its operands

    def list_prerequisites(self, expression: Expression) -> Iterable[Expression]:
        """Return the expressions beside an expression that must be rewritten before it."""
        day = self._operands.get(expression)
        return () if day is None or day in self._day_texts else day.subexpressions()

    def list_conversions(self, expression: Expression) -> list[str]:
        """Return the templates that make instants of the operands of a difference. Other expressions have none."""
        if expression not in self._differences:
            return []
        day = self._differences[expression]
        _, summands = flatten_sum(expression)
        fields = {summand: f"{{{index}}}" for index, summand in enumerate(summands)}
        if day is None:
            return [_INSTANT_TEMPLATE.format(field) for field in fields.values()]
        return [_LOCAL_INSTANT_TEMPLATE.format(field, fields[day]) for field in fields.values()]

    def rewrite(self, expression: Expression) -> None:
        """Convert an expression if it must become an instant."""
        if expression in self._days:
            self._day_texts[expression] = self._rewriter.text_of(expression)
        match expression:
            case FunctionCall(name, [_] | [_, _] as arguments) if name == INSTANT_FUNCTION:
                template = _INSTANT_TEMPLATE if len(arguments) == 1 else _LOCAL_INSTANT_TEMPLATE
                self._copier.rewrite(expression, template, arguments)
            case _ if (day := self._operands.get(expression)) is not None:
                self._copier.rewrite(expression, _LOCAL_INSTANT_TEMPLATE, [expression, day], saved=self._day_texts)
            case _ if expression in self._operands:
                self._copier.rewrite(expression, _INSTANT_TEMPLATE, [expression])


def _find_results_of_now(nodes: Sequence[tree.TreeNode], *, only_instants: bool) -> set[Expression]:
    """Return the expressions that are made from NOW(), or only those of them that cannot be a date or lack a zone."""
    return _find_results(nodes, lambda call: call.name == "NOW", only_instants=only_instants)


def _find_days(nodes: Sequence[tree.TreeNode], made_from_now: set[Expression]) -> set[Expression]:
    """Return the expressions that are made from a part of an adjusted NOW(). Any other part of NOW() is in UTC."""
    adjusted = _find_results(nodes, lambda call: call.name == "ADJUST" and call in made_from_now, only_instants=False)
    return _find_results(nodes, lambda call: call.name in PARTIAL_TIMES and call in adjusted, only_instants=False)


def _find_results(
    nodes: Sequence[tree.TreeNode], is_source: Callable[[FunctionCall], bool], *, only_instants: bool
) -> set[Expression]:
    """Return the calls that are a source, and the expressions that pass on their times."""
    definitions: dict[str, list[Expression]] = {}
    for name, definition in _list_definitions(nodes):
        definitions.setdefault(name, []).append(definition)
    if only_instants:  # a pattern can bind its variables to anything
        for node in nodes:
            if isinstance(node, tree.TriplesBlock | tree.Values | tree.Service):
                for name in tree.variables_in_scope(node):
                    definitions.pop(name, None)
    combine = all if only_instants else any
    results: set[Expression] = set()
    names: set[str] = set()
    while True:
        for node in nodes:
            is_root = isinstance(node, Variable | FunctionCall) and (
                node.name in names if isinstance(node, Variable) else is_source(node)
            )
            if isinstance(node, Expression) and (is_root or not results.isdisjoint(_list_origins(node, only_instants))):
                results.add(node)
        found_names = {name for name, each in definitions.items() if combine(map(results.__contains__, each))}
        if found_names == names:
            return results
        names = found_names


def _list_definitions(nodes: Iterable[tree.TreeNode]) -> Iterator[tuple[str, Expression]]:
    for node in nodes:
        if isinstance(node, tree.Bind):
            yield node.variable, node.expression
        elif isinstance(node, tree.Select):
            columns = node.columns_and_named_group_keys
            yield from ((column.variable, column.expression) for column in columns if column.expression is not None)


def _list_origins(expression: Expression, only_instants: bool) -> Sequence[Expression]:
    """Return the operands whose time an expression passes on."""
    match expression:
        case BinaryOperationChain(["+" | "-", *_], operands):
            return operands
        case FunctionCall(name, [time, *_]) if name in {"ADJUST", "MIN", "MAX", "SAMPLE", str(_DATE_TIME)}:
            return [time]
        case FunctionCall(name, [time]) if name in PARTIAL_TIMES and not only_instants:
            return [time]
        case FunctionCall("IF", [_, *choices]) | FunctionCall("COALESCE", [*choices]) if not only_instants:
            return choices
    return ()


def _list_summands(expressions: Iterable[Expression]) -> Iterator[Expression]:
    pending = list(expressions)
    while pending:
        match expression := pending.pop():
            case BinaryOperationChain(["+" | "-", *_], operands):
                pending += operands
            case _:
                yield expression
