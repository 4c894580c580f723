"""Splits a query into a simpler *source query* and a last step that turns the source's rows into the query's rows.

    SELECT ?s { ?s :v ?v } ORDER BY DESC(?v) LIMIT 3
        source     SELECT ?s ?v { ?s :v ?v }
        last step  sort by the second column, and take three rows (`Ranking`)

    SELECT ?s (MAX(?v) - MIN(?v) AS ?range) { ?s :v ?v } GROUP BY ?s HAVING (COUNT(*) > 1)
        source     SELECT ?s (MAX(?v) AS ?a) (MIN(?v) AS ?b) (COUNT(*) AS ?c) { ?s :v ?v } GROUP BY ?s
        last step  keep the rows with ?c > 1, and compute ?a - ?b (`RowMapping`)

    SELECT DISTINCT ?v { ?s :v ?v }
        source     SELECT ?v (COUNT(*) AS ?n) { ?s :v ?v } GROUP BY ?v
        last step  drop ?n (`RowMapping`)

A source query gets its SPU like any other query. So it can be split again, as for the top N of groups, and queries
whose sources differ only in constants share the work.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field, replace

from triplewire.broker.model import Query
from triplewire.broker.sparql.parser import SparqlTextRewriter, unused_variable_names
from triplewire.broker.sparql.tree import (
    AGGREGATES,
    Column,
    Expression,
    FunctionCall,
    Variable,
    variables_in_scope,
)
from triplewire.spu.row_queries import is_cheap_function_of_row

from .analysis import QueryAnalysis
from .rewriting import AggregateColumn, incremental_aggregate_name

_MAX_POSITION = 2**31  # no query has as many rows, and Oxigraph accepts this number as a LIMIT


@dataclass(frozen=True, slots=True)
class SourceQuery:
    """A SELECT that is derived from `original`, in parts from which further queries can be built."""

    original: Query
    prologue: str
    projection: str
    dataset_clauses: str
    body: str  # the WHERE clause, GROUP BY and HAVING

    def build(self, modifiers: str = "") -> Query:
        """Return the query, followed by further solution modifiers."""
        text = f"{self.prologue} SELECT {self.projection} {self.dataset_clauses} {self.body} {modifiers}"
        return replace(self.original, sparql=text)

    def select_from(self, projection: str) -> SourceQuery:
        """Return a query that has this one as its sub-SELECT."""
        return replace(self, projection=projection, body=f"{{ SELECT {self.projection} {self.body} }}")


@dataclass(frozen=True, slots=True)
class LastStep:
    """The step that computes a query's `columns` from the rows of its source. Comparisons ignore the source."""

    source: SourceQuery = field(compare=False)
    source_columns: tuple[str, ...]
    columns: tuple[str, ...]
    spare_variable: str  # a name that neither the query nor its source uses


@dataclass(frozen=True, slots=True)
class Ranking(LastStep):
    """ORDER BY, DISTINCT, OFFSET and LIMIT.

    The source's first columns are the query's, and any others are sort keys.
    """

    sort_columns: tuple[str, ...]
    descending: tuple[bool, ...]
    start: int
    end: int
    is_distinct: bool


@dataclass(frozen=True, slots=True)
class RowMapping(LastStep):
    """A filter and a projection of each row by itself, as SPARQL expressions over the source's columns."""

    conditions: tuple[str, ...]
    expressions: tuple[str, ...]  # one for each column


class _QueryParts:
    """The normalized text of a SELECT's parts."""

    def __init__(self, analysis: QueryAnalysis) -> None:
        parsed = analysis.parse()
        self.select = select = parsed.syntax_tree
        self.rewriter = SparqlTextRewriter(parsed)
        self.new_names = unused_variable_names("column", parsed.variable_names())
        self.columns = tuple(variable.value for variable in analysis.projected_variables)
        columns_end = select.star_text_span[1] if select.star_text_span else select.columns[-1].end_offset
        where_start = select.where_body_start_offset - 1
        self.where = self.rewriter.text_between(where_start, select.where_end_offset)
        self.binds: list[str] = []  # to be evaluated after the WHERE clause
        dataset_clauses = self.rewriter.text_between(columns_end, where_start)
        self._empty_source = SourceQuery(analysis.query, parsed.prologue.base_declaration, "", dataset_clauses, "")

    def text_of(self, node: Expression | Column) -> str:
        """Return the current text of an expression or a column."""
        return self.rewriter.text_between(node.start_offset, node.end_offset)

    def bind_in_where(self, expression: Expression, name: str = "") -> str:
        """Return a variable that has the value of an expression in each solution, and add a BIND for it if needed."""
        if isinstance(expression, Variable) and not name:
            return expression.name
        name = name or next(self.new_names)
        self.binds.append(f"BIND({self.text_of(expression)} AS ?{name})")
        return name

    def create_source(self, projection: Iterable[str], body: str) -> SourceQuery:
        """Return a query over the same dataset."""
        return replace(self._empty_source, projection=" ".join(projection), body=body)


def format_variables(names: Iterable[str]) -> str:
    """Write a list of variables in SPARQL."""
    return " ".join(f"?{name}" for name in names)


def split_last_step(analysis: QueryAnalysis) -> Ranking | RowMapping | None:
    """Split a query into its source and its last step. Return None if it has no step that can be split off."""
    select = analysis.syntax_tree
    if select is None or select.form != "SELECT" or select.reduced or select.has_trailing_values:
        return None
    if not analysis.projected_variables:
        return None
    if select.has_limit_or_offset:
        return _split_ranking(analysis) if select.order_by else None
    if select.is_aggregate:
        return None if select.distinct or analysis.simple_aggregates else _split_aggregates(_QueryParts(analysis))
    if select.distinct and not any(column.expression for column in select.columns):
        return _split_distinct(_QueryParts(analysis))
    return None


def _split_ranking(analysis: QueryAnalysis) -> Ranking | None:
    parts = _QueryParts(analysis)
    select, columns = parts.select, parts.columns
    assert select.order_by_text_span is not None
    if select.is_aggregate:
        named = {column.variable for column in select.columns_and_named_group_keys}
        if any(not named.issuperset(_unaggregated_variables(key.expression)) for key in select.order_by):
            return None  # valid as a sort key, but not as a column
    projection = {name: f"?{name}" for name in columns} | {
        item.variable: parts.text_of(item) for item in select.columns
    }
    body = f"{parts.where} {parts.rewriter.text_between(select.where_end_offset, select.order_by_text_span[0])}"
    sort_columns = []
    for key in select.order_by:
        if isinstance(key.expression, Variable):
            sort_columns.append(key.expression.name)
            projection.setdefault(key.expression.name, f"?{key.expression.name}")
        else:
            sort_columns.append(name := next(parts.new_names))
            projection[name] = f"({parts.text_of(key.expression)} AS ?{name})"
    hidden_keys = [key for key in select.order_by if not key.expression.is_function_of(columns)]
    if select.distinct and hidden_keys:
        # A row takes the position of its first solution, which is an aggregate over the row's solutions.
        index = select.order_by.index(hidden_keys[0])
        variable = sort_columns[index]
        has_plain_columns = not select.is_aggregate and not any(item.expression for item in select.columns)
        if len(hidden_keys) > 1 or not has_plain_columns or not analysis.is_bound_in_every_solution(variable):
            return None
        del projection[variable]
        name = sort_columns[index] = next(parts.new_names)
        projection[name] = AggregateColumn(
            name, "MAX" if hidden_keys[0].descending else "MIN", variable
        ).format_column()
        body += f" GROUP BY {format_variables(columns)}"
    start = 0 if select.offset is None else _parse_position(select.offset.text)
    end = start + (_MAX_POSITION if select.limit is None else _parse_position(select.limit.text))
    source = parts.create_source(projection.values(), body)
    descending = tuple(key.descending for key in select.order_by)
    return Ranking(
        source,
        tuple(projection),
        columns,
        next(parts.new_names),
        tuple(sort_columns),
        descending,
        start,
        end,
        select.distinct,
    )


def _split_distinct(parts: _QueryParts) -> RowMapping:
    count, keys = next(parts.new_names), format_variables(parts.columns)
    source = parts.create_source([keys, f"(COUNT(*) AS ?{count})"], f"{parts.where} GROUP BY {keys}")
    return RowMapping(source, (*parts.columns, count), parts.columns, next(parts.new_names), (), tuple(keys.split()))


def _split_aggregates(parts: _QueryParts) -> RowMapping | None:
    select = parts.select
    outputs = [*(item.expression for item in select.columns if item.expression), *select.having]
    if not all(map(is_cheap_function_of_row, outputs)):
        return None
    keys = _name_group_keys(parts)
    if keys is None:
        return None
    aggregates = []
    for call in (part for expression in outputs for part in expression.subexpressions()):
        if isinstance(call, FunctionCall) and call.name in AGGREGATES:
            function = incremental_aggregate_name(call)
            if function is None:
                return None
            argument = parts.bind_in_where(call.arguments[0]) if call.arguments else "*"
            aggregates.append(AggregateColumn(next(parts.new_names), function, argument))
            parts.rewriter.replace(call.start_offset, call.end_offset, f"?{aggregates[-1].column_name}")
    aggregates = aggregates or [AggregateColumn(next(parts.new_names), "COUNT", "*")]
    where = f"{{ {parts.where} {' '.join(parts.binds)} }}" if parts.binds else parts.where
    return RowMapping(
        parts.create_source(
            [format_variables(keys), *(aggregate.format_column() for aggregate in aggregates)],
            f"{where} GROUP BY {format_variables(keys)}" if keys else where,
        ),
        (*keys, *(aggregate.column_name for aggregate in aggregates)),
        parts.columns,
        next(parts.new_names),
        tuple(map(parts.text_of, select.having)),
        tuple(parts.text_of(item.expression or item) for item in select.columns),
    )


def _name_group_keys(parts: _QueryParts) -> list[str] | None:
    """Return a variable for each distinct key of GROUP BY, or None if the name of a key hides another variable."""
    keys = []
    for key in parts.select.group_by:
        if isinstance(key, Expression):
            keys.append(parts.bind_in_where(key))
        elif key.expression is None:
            keys.append(key.variable)
        elif key.variable in {*keys, *variables_in_scope(parts.select.where)}:
            return None
        else:
            keys.append(parts.bind_in_where(key.expression, key.variable))
    return list(dict.fromkeys(keys))


def _parse_position(digits: str) -> int:
    return int(min(float(digits), _MAX_POSITION))  # `int` alone refuses thousands of digits


def _unaggregated_variables(expression: Expression) -> Iterator[str]:
    if isinstance(expression, Variable):
        yield expression.name
    elif not (isinstance(expression, FunctionCall) and expression.name in AGGREGATES):
        for child in expression.children:
            yield from _unaggregated_variables(child)
