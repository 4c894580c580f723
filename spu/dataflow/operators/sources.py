"""Queries by which the store computes the state of an operator. They are built from the parts of the client's query."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace

from triplewire.broker.model import Query
from triplewire.broker.sparql.parser import ParsedSparql, SparqlTextRewriter, unused_variable_names
from triplewire.broker.sparql.tree import Constant, Expression, FunctionCall, Select, Variable

SAMPLE, GROUP_CONCAT = "SAMPLE", "GROUP_CONCAT"
CHOOSING_AGGREGATES = frozenset({SAMPLE, GROUP_CONCAT})  # the operator computes these itself (`choices.py`)


def format_variables(names: Iterable[str]) -> str:
    """Write a list of variables in SPARQL."""
    return " ".join(f"?{name}" for name in names)


@dataclass(slots=True)
class Grouping:
    """The keys and the aggregates of a SELECT.

    Attributes:
        keys: The name of each key, or "", and its expression unless it is a plain variable.
        calls: The aggregates.
    """

    keys: list[tuple[str, Expression | None]]
    calls: list[FunctionCall]

    @property
    def arguments(self) -> list[Expression]:
        """The arguments of the aggregates, with each variable once."""
        return list({_identify(argument): argument for call in self.calls for argument in call.arguments}.values())

    def find_argument(self, call: FunctionCall) -> int | None:
        """Return the position of a call's argument in `arguments`, or None for `*`."""
        return list(map(_identify, self.arguments)).index(_identify(call.arguments[0])) if call.arguments else None


def _identify(expression: Expression) -> object:
    return expression.name if isinstance(expression, Variable) else expression


@dataclass(frozen=True, slots=True)
class SourceQuery:
    """A SELECT over the dataset of `original`, in parts from which further queries can be built."""

    original: Query
    base_declaration: str
    dataset_clauses: str
    projection: str
    body: str  # the WHERE clause, GROUP BY and HAVING

    @classmethod
    def create(cls, original: Query, parsed: ParsedSparql[Select], projection: str, body: str) -> SourceQuery:
        """Create a query with the BASE and the FROM clauses of `original`, whose syntax tree is `parsed`."""
        return cls(original, parsed.prologue.base_declaration, parsed.syntax_tree.dataset_clauses, projection, body)

    def build(self, modifiers: str = "") -> Query:
        """Return the query, followed by further solution modifiers."""
        text = f"{self.base_declaration} SELECT {self.projection} {self.dataset_clauses} {self.body} {modifiers}"
        # The results must equal the rows of a rule or a table, to which an outer filter on the graph does not apply.
        return replace(self.original, sparql=text, sees_internal_graphs=True)

    def make_distinct(self) -> SourceQuery:
        """Return the query with DISTINCT."""
        return replace(self, projection=f"DISTINCT {self.projection}")

    def select_from(self, projection: str) -> SourceQuery:
        """Return a query that has this one as its sub-SELECT."""
        return replace(self, projection=projection, body=f"{{ SELECT {self.projection} {self.body} }}")


@dataclass(frozen=True, slots=True)
class GroupedSource:
    """The solutions of an aggregate, in which each key and each argument is a variable.

    Attributes:
        solutions: A query whose body has the solutions.
        keys: The variables of the keys.
        arguments: The variables of the arguments.
        calls: The text of each aggregate. COUNT(*) stands in for those whose values the operator chooses itself.
        numeric_calls: The same aggregates in a form that is cheaper, and that has no value for sums of durations.
        used_names: All names of variables in the query.
    """

    solutions: SourceQuery
    keys: tuple[str, ...]
    arguments: tuple[str, ...]
    calls: tuple[str, ...]
    numeric_calls: tuple[str, ...]
    used_names: frozenset[str]


@dataclass(frozen=True, slots=True)
class SelectSource:
    """A query or a sub-SELECT that has an operator.

    Attributes:
        query: The client's query.
        parsed: Its syntax tree.
        select: The part with the operator.
        graph_name: The name after the GRAPH around that part, if there is one.
        columns: The part's columns.
        grouping: For an aggregate, its keys and calls.
    """

    query: Query
    parsed: ParsedSparql[Select]
    select: Select
    graph_name: str | Constant | None
    columns: tuple[str, ...] = ()
    grouping: Grouping | None = None

    @property
    def has_only_variables(self) -> bool:
        """Whether all columns and sort keys are variables of the WHERE clause, whose solutions are not grouped."""
        select = self.select
        has_plain_keys = all(isinstance(key.expression, Variable) for key in select.order_by)
        return has_plain_keys and not select.is_aggregate and not any(item.expression for item in select.columns)

    def create_names(self) -> Iterator[str]:
        """Yield names of variables that the query does not use."""
        return unused_variable_names("column", self.parsed.variable_names())

    def build_grouped_source(self) -> GroupedSource:
        """Return the solutions of the aggregate. Inside `GRAPH ?g`, the graph is the first key."""
        assert self.grouping is not None, "the operator is an aggregate"
        rewriter, new_names, binds = SparqlTextRewriter(self.parsed), self.create_names(), []

        def bind(expression: Expression, name: str = "") -> str:
            if isinstance(expression, Variable) and not name:
                return expression.name
            name = name or next(new_names)
            binds.append(f"BIND({_format_expression(expression, rewriter)} AS ?{name})")
            return name

        graph = [next(new_names)] if isinstance(self.graph_name, str) else []
        keys = [name if expression is None else bind(expression, name) for name, expression in self.grouping.keys]
        arguments = tuple(map(bind, self.grouping.arguments))
        calls = tuple(
            f"{call.name}({'DISTINCT ' * call.distinct}{_format_expression(call.arguments[0], rewriter)})"
            if call.arguments and call.name not in CHOOSING_AGGREGATES
            else "COUNT(*)"
            for call in self.grouping.calls
        )
        numeric_calls = tuple(
            f"{call.name}(0 + ({_format_expression(call.arguments[0], rewriter)}))"
            if call.name in {"SUM", "AVG"} and not call.distinct
            else text
            for call, text in zip(self.grouping.calls, calls, strict=True)
        )
        where = self._format_where(rewriter, *graph)
        solutions = self._create_query("", f"{{ {where} {' '.join(binds)} }}" if binds else where)
        used_names = frozenset((*self.parsed.variable_names(), *graph, *keys, *arguments))
        return GroupedSource(solutions, (*graph, *keys), arguments, calls, numeric_calls, used_names)

    def build_rows(self, new_names: Iterator[str], *, with_sort_keys: bool = False) -> tuple[SourceQuery, list[str]]:
        """Return a query for the rows before DISTINCT and ORDER BY, and the columns that it has for the sort keys."""
        select, rewriter = self.select, SparqlTextRewriter(self.parsed)
        projection = {name: f"?{name}" for name in self.columns}
        projection |= {
            item.variable: rewriter.text_between(item.start_offset, item.end_offset) for item in select.columns
        }
        sort_columns = []
        for key in select.order_by if with_sort_keys else ():
            if isinstance(key.expression, Variable):
                sort_columns.append(key.expression.name)
                projection.setdefault(key.expression.name, f"?{key.expression.name}")
            else:
                sort_columns.append(name := next(new_names))
                projection[name] = f"({rewriter.text_of(key.expression)} AS ?{name})"
        body = [self._format_where(rewriter)]
        if select.has_group_by:
            body.append(rewriter.text_between(select.where_end_offset, select.group_by_end_offset))
        if select.having:
            body += ["HAVING", *(f"({rewriter.text_of(condition)})" for condition in select.having)]
        return self._create_query(" ".join(projection.values()), " ".join(body)), sort_columns

    def _format_where(self, rewriter: SparqlTextRewriter, graph_variable: str = "") -> str:
        where = rewriter.text_between(self.select.where_body_start_offset - 1, self.select.where_end_offset)
        if self.graph_name is None:
            return where
        graph = self.graph_name.text if isinstance(self.graph_name, Constant) else f"?{graph_variable}"
        return f"{{ GRAPH {graph} {where} }}"

    def _create_query(self, projection: str, body: str) -> SourceQuery:
        return SourceQuery.create(self.query, self.parsed, projection, body)


def _format_expression(expression: Expression, rewriter: SparqlTextRewriter) -> str:
    return f"?{expression.name}" if isinstance(expression, Variable) else rewriter.text_of(expression)
