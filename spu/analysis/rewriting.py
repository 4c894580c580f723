"""Other texts of a query, made by cutting at known places: with more columns, and with constants as variables.

A change is `(start, end, replacement)` of the text that was read.  `Text` cuts it once, so that for other constants it
only has to be put together.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from triplewire.broker.sparql.tree import (
    MIRRORED_OPERATORS,
    RDF_TYPE,
    Call,
    Constant,
    Expression,
    Filter,
    Group,
    InGraph,
    Item,
    Link,
    Operation,
    Path,
    Select,
    Term,
    TermKind,
    Triple,
    Triples,
    Union,
    Variable,
    is_sequence,
    variables_of,
)

Change = tuple[int, int, str]

_NOTHING = " (1 AS ?something)"
_SIMPLE_AGGREGATES = frozenset({"COUNT", "SUM", "AVG", "MIN", "MAX"})
_LIFTABLE_KINDS = frozenset({TermKind.IRI, TermKind.STRING, TermKind.NUMBER})


@dataclass(frozen=True, slots=True)
class Text:
    """A text with holes; a number is the constant that belongs there."""

    parts: tuple[str | int, ...]

    def filled(self, constants: Sequence[str]) -> str:
        """The text with these constants."""
        return "".join([part if isinstance(part, str) else constants[part] for part in self.parts])


def cut(text: str, holes: Iterable[tuple[int, int, int]], changes: Iterable[Change]) -> Text:
    """`text` with its changes; `holes` are `(start, end, number)`, and those inside a change are gone."""
    ordered = sorted(changes)
    parts: list[str | int] = []
    done = 0
    events: list[tuple[int, int, str | int]] = [
        *ordered,
        *(hole for hole in holes if not any(start <= hole[0] < end for start, end, _ in ordered)),
    ]
    for start, end, put in sorted(events, key=lambda event: event[:2]):
        parts += (text[done:start], put)
        done = end
    parts.append(text[done:])
    return Text(tuple(part for part in parts if part != ""))


def columns(select: Select, visible: Iterable[str]) -> tuple[str, ...]:
    """The columns in the text's order; for `*` those that it stands for, as they were found."""
    match select.form:
        case "ASK":
            return ("boolean",)
        case "CONSTRUCT" | "DESCRIBE":
            return ("subject", "predicate", "object")
    if select.star is not None:
        return tuple(visible)
    return tuple(item.variable for item in select.items)


def asking(
    select: Select, names: tuple[str, ...], shown: tuple[str, ...], dropped: Iterable[Item] = ()
) -> list[Change]:
    """The changes that make it a SELECT with these columns more; `shown` is what `*` or the template names.

    ORDER BY goes, as answers are bags.  A slice stays as it is, and so does DESCRIBE.
    """
    if select.sliced or select.form == "DESCRIBE":
        return []
    more = "".join(f" ?{name}" for name in names)
    changes: list[Change] = [(item.start, item.end, " ") for item in dropped]
    if select.order_span is not None:
        changes.append((*select.order_span, " "))
    own = "".join(f" ?{name}" for name in shown)
    if select.form == "ASK":
        changes.append((*select.head, f" SELECT{more or _NOTHING} "))
    elif select.form == "CONSTRUCT":
        changes.append((*select.head, f" SELECT{own}{more}{'' if own or more else _NOTHING} "))
    elif select.star is not None:
        changes.append((*select.star, f"{own}{more} " if own or more else "*"))
    else:
        end = select.items[-1].end
        changes.append((end, end, f"{more} "))
    return changes


class Aggregate(NamedTuple):
    """A column: a function in upper case of a variable's values; COUNT of `*` is that of solutions."""

    column: str
    function: str
    of: str


def aggregates(select: Select) -> tuple[Aggregate, ...] | None:
    """Those of a query whose columns are group keys and such, and nothing else.

    None where there is more to it: DISTINCT, HAVING, a slice, an expression.
    """
    if select.distinct or select.having or select.sliced or select.star is not None:
        return None
    found = []
    for item in select.items:
        match item.expression:
            case None if item.variable in select.group_keys:
                pass
            case Call("COUNT", [], distinct=False):
                found.append(Aggregate(item.variable, "COUNT", "*"))
            case Call(function, [Variable(name)], distinct=False) if function in _SIMPLE_AGGREGATES:
                found.append(Aggregate(item.variable, function, name))
            case _:
                return None
    return tuple(found) if found and len(select.group_keys) == len(select.group_by) else None


def liftable(select: Select) -> list[Constant]:
    """Constants of triples that every solution has, outside of sub-SELECTs, in the order of the text.

    A path of predicates one after the other can begin and end at one.  A constant that also stands elsewhere stays there: a row with the
    new variable equal to it is a row of the query, whatever else is said of it.
    """
    found: dict[int, Constant] = {}
    for (subject, path, object_), _ in _mandatory(select.where):
        if is_sequence(path):
            ends = (subject,) if _is_type(path) else (subject, object_)
            found |= {
                end.start: end for end in ends if isinstance(end, Constant) and end.kind in _LIFTABLE_KINDS
            }
    return [found[start] for start in sorted(found) if start >= 0]


class Comparison(NamedTuple):
    """The condition `?variable operator number`, where the operator is one of < <= > >= =."""

    variable: str
    operator: str
    constant: Constant


def comparisons_of(expression: Expression) -> list[Comparison]:
    """List the comparisons of a variable with a number that `&&` joins. The list is empty if there is anything else."""
    comparisons = []
    for condition in expression.conjuncts():
        match condition:
            case Operation([operator], [Variable(name), Term(number)]) if operator in MIRRORED_OPERATORS:
                comparisons.append(Comparison(name, operator, number))
            case Operation([operator], [Term(number), Variable(name)]) if operator in MIRRORED_OPERATORS:
                comparisons.append(Comparison(name, MIRRORED_OPERATORS[operator], number))
            case _:
                return []
    return comparisons if all(one.constant.kind is TermKind.NUMBER for one in comparisons) else []


def liftable_filters(select: Select, bound: Collection[str]) -> list[Filter]:
    """List the top-level FILTERs that only compare `bound` variables with numbers. A query with groups has none."""
    if select.is_aggregate:
        return []
    return [
        element
        for element in select.where.elements
        if isinstance(element, Filter)
        and (comparisons := comparisons_of(element.expression))
        and all(comparison.variable in bound for comparison in comparisons)
    ]


def _mandatory(group: Group, graph: frozenset[str] = frozenset()) -> Iterator[tuple[Triple, frozenset[str]]]:
    """The triples that every solution has, each with the variables of the GRAPHs around it."""
    for element in group.elements:
        match element:
            case Triples(items):
                yield from ((item, graph) for item in items)
            case Union([inner]):
                yield from _mandatory(inner, graph)
            case InGraph(name, inner):
                yield from _mandatory(inner, graph | {name} if isinstance(name, str) else graph)


def is_connected(where: Group, put: Mapping[int, str]) -> bool:
    """Whether the triples that all solutions have hang together by their variables, with those `put` for constants.

    Where they do not, the general query would be a product of all with all.
    """
    islands: list[set[str]] = []
    for names in filter(None, (_variables(item, put) | graph for item, graph in _mandatory(where))):
        met = [island for island in islands if island & names]
        islands = [island for island in islands if not island & names]
        islands.append(names.union(*met))
    return len(islands) <= 1


def _variables(item: Triple, put: Mapping[int, str]) -> set[str]:
    subject, _, object_ = item
    constants = [node for node in (subject, object_) if isinstance(node, Constant)]
    return variables_of(item) | {put[constant.start] for constant in constants if constant.start in put}


def _is_type(path: Path) -> bool:
    """Whether it is `a`.  Classes stay: queries for other classes are others, and most subjects have one."""
    return isinstance(path, Link) and isinstance(path.predicate, Constant) and path.predicate.text == RDF_TYPE


def constant_items(select: Select) -> list[Item]:
    """Columns that are a constant, `("x" AS ?v)`, by a name that nothing else uses."""
    used = set[str]()
    for expression in [*(item.expression for item in select.items if item.expression), *select.having]:
        used |= expression.variables
    return [item for item in select.items if isinstance(item.expression, Term) and item.variable not in used]
