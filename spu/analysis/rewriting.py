"""Text edits that derive other queries from a query: with additional columns, or with constants turned into parameters.

An edit is `(start, end, replacement)` in the parsed text. Edits are applied once per shape and give a
`QueryTextTemplate`, so each query of that shape only has to fill in its constants.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from triplewire.broker.sparql.tree import (
    MIRRORED_OPERATORS,
    RDF_TYPE,
    BinaryOperationChain,
    Column,
    Constant,
    Expression,
    Filter,
    FunctionCall,
    GroupGraphPattern,
    NamedGraphPattern,
    PredicatePath,
    PropertyPath,
    Select,
    Term,
    TermKind,
    Triple,
    TriplesBlock,
    UnionPattern,
    Variable,
    is_predicate_chain,
    match_count_depends_on_bindings,
    split_sequence_path,
    unused_blank_nodes,
    variables_of_triple,
)

TextEdit = tuple[int, int, str]

_DUMMY_COLUMN = " (1 AS ?something)"
COUNT_DISTINCT = "COUNT DISTINCT"  # the function name of an `AggregateColumn` for COUNT(DISTINCT ?x)
_INCREMENTAL_AGGREGATE_FUNCTIONS = frozenset({"COUNT", "SUM", "AVG", "MIN", "MAX"})
_PARAMETERIZABLE_TERM_KINDS = frozenset({TermKind.IRI, TermKind.STRING, TermKind.NUMBER})


@dataclass(frozen=True, slots=True)
class QueryTextTemplate:
    """A query text with gaps (slots) for its constants, stored as pieces of text and indexes of constants."""

    texts_and_constant_indexes: tuple[str | int, ...]

    def fill_in_constants(self, constants: Sequence[str]) -> str:
        """Return the text with these constants in its slots."""
        return "".join([part if isinstance(part, str) else constants[part] for part in self.texts_and_constant_indexes])


def apply_text_edits(text: str, slots: Iterable[tuple[int, int, int]], edits: Iterable[TextEdit]) -> QueryTextTemplate:
    """Apply edits to a query text, and return it as a template with a gap for each constant.

    `slots` gives `(start, end, index)` for each constant. Constants inside an edited span disappear.
    """
    sorted_edits = sorted(edits)
    parts: list[str | int] = []
    offset = 0
    events: list[tuple[int, int, str | int]] = [
        *sorted_edits,
        *(slot for slot in slots if not any(start <= slot[0] < end for start, end, _ in sorted_edits)),
    ]
    for start, end, replacement in sorted(events, key=lambda event: event[:2]):
        parts += (text[offset:start], replacement)
        offset = end
    parts.append(text[offset:])
    return QueryTextTemplate(tuple(part for part in parts if part != ""))


def result_columns(select: Select, visible: Iterable[str]) -> tuple[str, ...]:
    """Return the names of a query's result columns in order. For `SELECT *` these are the `visible` variables."""
    match select.form:
        case "ASK":
            return ("boolean",)
        case "CONSTRUCT" | "DESCRIBE":
            return ("subject", "predicate", "object")
    if select.star_text_span is not None:
        return tuple(visible)
    return tuple(item.variable for item in select.columns)


def edits_to_add_columns(
    select: Select,
    new_columns: tuple[str, ...],
    implicit_columns: tuple[str, ...],
    dropped_items: Iterable[Column] = (),
) -> list[TextEdit]:
    """Return the edits that turn a query into a SELECT with additional columns.

    `implicit_columns` are the variables of `*` or of the CONSTRUCT template. ORDER BY is removed, because
    results are compared as bags. A DESCRIBE and a query with LIMIT or OFFSET are left unchanged.
    """
    if select.has_limit_or_offset or select.form == "DESCRIBE":
        return []
    new_text = "".join(f" ?{name}" for name in new_columns)
    edits: list[TextEdit] = [(item.start_offset, item.end_offset, " ") for item in dropped_items]
    if select.order_by_text_span is not None:
        edits.append((*select.order_by_text_span, " "))
    implicit_text = "".join(f" ?{name}" for name in implicit_columns)
    if select.form == "ASK":
        edits.append((*select.form_keyword_and_template_span, f" SELECT{new_text or _DUMMY_COLUMN} "))
    elif select.form == "CONSTRUCT":
        edits.append(
            (
                *select.form_keyword_and_template_span,
                f" SELECT{implicit_text}{new_text}{'' if implicit_text or new_text else _DUMMY_COLUMN} ",
            )
        )
    elif select.star_text_span is not None:
        edits.append((*select.star_text_span, f"{implicit_text}{new_text} " if implicit_text or new_text else "*"))
    else:
        end = select.columns[-1].end_offset
        edits.append((end, end, f"{new_text} "))
    return edits


class AggregateColumn(NamedTuple):
    """A result column that applies an aggregate function, named in upper case, to a variable or to `*`."""

    column_name: str
    function: str
    argument: str

    def format_column(self) -> str:
        """Write the column in SPARQL."""
        argument = self.argument if self.argument == "*" else f"?{self.argument}"
        call = f"COUNT(DISTINCT {argument})" if self.function == COUNT_DISTINCT else f"{self.function}({argument})"
        return f"({call} AS ?{self.column_name})"


def incremental_aggregate_name(call: FunctionCall) -> str | None:
    """Return the function name of a call's `AggregateColumn`, or None if running totals cannot compute it."""
    if call.name == "COUNT" and not all(isinstance(argument, Variable) for argument in call.arguments):
        return None  # Oxigraph skips an unbound variable, but gives no count if an expression fails
    if call.distinct:
        return COUNT_DISTINCT if call.name == "COUNT" and call.arguments else None
    return call.name if call.name in _INCREMENTAL_AGGREGATE_FUNCTIONS else None


def find_simple_aggregates(select: Select) -> tuple[AggregateColumn, ...] | None:
    """Return a query's aggregate columns, if it selects only GROUP BY variables and COUNT, SUM, AVG, MIN or MAX.

    Return None if the query has anything else, such as SELECT DISTINCT, HAVING, LIMIT or an expression.
    """
    if select.distinct or select.having or select.has_limit_or_offset or select.star_text_span is not None:
        return None
    aggregate_columns = []
    for item in select.columns:
        match item.expression:
            case None if item.variable in select.group_by_variables:
                pass
            case FunctionCall("COUNT", [], distinct=False):
                aggregate_columns.append(AggregateColumn(item.variable, "COUNT", "*"))
            case FunctionCall(_, [Variable(name)]) as call if function := incremental_aggregate_name(call):
                aggregate_columns.append(AggregateColumn(item.variable, function, name))
            case _:
                return None
    return (
        tuple(aggregate_columns)
        if aggregate_columns and len(select.group_by_variables) == len(select.group_by)
        else None
    )


def find_parameterizable_constants(select: Select) -> list[Constant]:
    """List the constants of a query that variables can replace, so that similar queries share one evaluation.

    These are the constants of the triples that every solution must match, outside sub-SELECTs, in text order.

    The ends of property paths count too. Other occurrences of the same constant can stay as they are,
    because a row in which the parameter equals the constant is a row of the original query in any case.
    """
    blank_nodes = unused_blank_nodes()
    steps = [
        step for triple, _ in _mandatory_triples(select.where) for step in split_sequence_path(triple, blank_nodes)
    ]
    classes = {object_ for _, path, object_ in steps if _is_rdf_type(path)}
    constants: dict[int, Constant] = {}
    for subject, path, object_ in steps:
        if not match_count_depends_on_bindings(path):
            ends_in_class = _is_rdf_type(path) or (subject in classes and not is_predicate_chain(path))
            ends = (subject,) if ends_in_class else (subject, object_)
            constants |= {
                end.start_offset: end
                for end in ends
                if isinstance(end, Constant) and end.kind in _PARAMETERIZABLE_TERM_KINDS
            }
    return [constants[start] for start in sorted(constants) if start >= 0]


class NumericComparison(NamedTuple):
    """The condition `?variable operator number`, where the operator is one of < <= > >= =."""

    variable: str
    operator: str
    constant: Constant


def find_numeric_comparisons(expression: Expression) -> list[NumericComparison]:
    """Split an expression such as `?a > 1 && ?b < 2` into its comparisons of a variable with a number.

    Return an empty list if the expression contains anything else.
    """
    comparisons = []
    for condition in expression.conjuncts():
        match condition:
            case BinaryOperationChain([operator], [Variable(name), Term(number)]) if operator in MIRRORED_OPERATORS:
                comparisons.append(NumericComparison(name, operator, number))
            case BinaryOperationChain([operator], [Term(number), Variable(name)]) if operator in MIRRORED_OPERATORS:
                comparisons.append(NumericComparison(name, MIRRORED_OPERATORS[operator], number))
            case _:
                return []
    return comparisons if all(comparison.constant.kind is TermKind.NUMBER for comparison in comparisons) else []


def find_parameterizable_filters(select: Select, bound: Collection[str]) -> list[Filter]:
    """List the top-level FILTERs that only compare variables in `bound` with numbers; none if the query aggregates."""
    if select.is_aggregate:
        return []
    return [
        element
        for element in select.where.elements
        if isinstance(element, Filter)
        and (comparisons := find_numeric_comparisons(element.expression))
        and all(comparison.variable in bound for comparison in comparisons)
    ]


def _mandatory_triples(
    group: GroupGraphPattern, graph_variables: frozenset[str] = frozenset()
) -> Iterator[tuple[Triple, frozenset[str]]]:
    """Yield the triples that every solution must match, each with the variables of its enclosing GRAPH clauses."""
    for element in group.elements:
        match element:
            case TriplesBlock(items):
                yield from ((triple, graph_variables) for triple in items)
            case UnionPattern([inner]):
                yield from _mandatory_triples(inner, graph_variables)
            case NamedGraphPattern(name, inner):
                yield from _mandatory_triples(
                    inner, graph_variables | {name} if isinstance(name, str) else graph_variables
                )


def are_required_triples_connected(where: GroupGraphPattern, parameters_by_offset: Mapping[int, str]) -> bool:
    """Check whether shared variables connect all non-optional triple patterns, once constants become variables.

    If they are not, the query template would be a Cartesian product.
    """
    components: list[set[str]] = []
    for names in filter(
        None,
        (_triple_variables(triple, parameters_by_offset) | graph for triple, graph in _mandatory_triples(where)),
    ):
        overlapping = [component for component in components if component & names]
        components = [component for component in components if not component & names]
        components.append(names.union(*overlapping))
    return len(components) <= 1


def _triple_variables(triple: Triple, parameters_by_offset: Mapping[int, str]) -> set[str]:
    subject, _, object_ = triple
    constants = [node for node in (subject, object_) if isinstance(node, Constant)]
    return variables_of_triple(triple) | {
        parameters_by_offset[constant.start_offset]
        for constant in constants
        if constant.start_offset in parameters_by_offset
    }


def _is_rdf_type(path: PropertyPath) -> bool:
    """Check whether a property path is just the predicate rdf:type.

    Its objects and their superclasses never become parameters, since
    nearly every subject has a class and classes select distinct queries.
    """
    return isinstance(path, PredicatePath) and isinstance(path.predicate, Constant) and path.predicate.text == RDF_TYPE


def find_constant_columns(select: Select) -> list[Column]:
    """List the columns of the form `("x" AS ?v)` whose variable no other expression uses."""
    used_variables = set[str]()
    for expression in [*(item.expression for item in select.columns if item.expression), *select.having]:
        used_variables |= expression.variables
    return [
        item for item in select.columns if isinstance(item.expression, Term) and item.variable not in used_variables
    ]
