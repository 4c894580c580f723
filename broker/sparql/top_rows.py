"""ORDER BY with LIMIT, without sorting all rows. This module can be deleted once Oxigraph has a bounded sort.

Theory of operation. Oxigraph joins and sorts all rows before it applies a LIMIT. It is quick at comparing numbers and
times, but it reads a text or an IRI from the store again for each comparison. So a *ranking*, a SELECT with ORDER BY
and LIMIT that the planner expects to be large, is evaluated by helper queries before the query itself starts. The
query then gets the ranking's rows as a table.

A helper query lets Oxigraph sort some *candidates* by the first key alone. Python reads those only up to the end of the
LIMIT, and orders the ones that tie by the further keys. Where the candidates depend on the page, the columns break the
remaining ties, so that the pages of a ranking fit together. There are two ways to find the candidates:

1. If one triple pattern gives the first key, and a fair share of its matches lead to rows, the joins start from that
   pattern. A random sample of its matches yields a *bound*: a key that somewhat more rows reach than the LIMIT needs.
   Only the matches within that bound are joined. If they give too few rows, a wider bound is tried. The sample affects
   only the cost, because all rows within a bound come before all other rows.
2. Otherwise all rows are joined, and a filter drops each row whose key is a long text or an IRI that enough earlier
   rows beat.

If a large share of the rows tie in the first key, Python is quicker than Oxigraph only at ordering long texts and IRIs.
So if the first rows have none among their keys, Oxigraph sorts all rows by all keys.

The order is that of `sort_keys.py`. SPARQL's `<` and `>` are only a quick test that excludes most matches.

The broker's process plans a ranking, and sends the plan to the process that evaluates the query.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from itertools import chain, groupby, islice
from typing import Any, NamedTuple, TypeAlias

from pyoxigraph import Literal, NamedNode, QueryBoolean, QuerySolutions, QueryTriples, Store

from triplewire.broker.errors import QueryTooComplex, SparqlSyntaxError
from triplewire.broker.model import Row, Term
from triplewire.broker.values.namespaces import RDF, XSD

from . import tree
from .graph_scans import MarkedText
from .joins.query import LargeRanking
from .joins.scopes import is_safe_in_lateral
from .now import format_now_literal
from .parser import ParsedSparql, SparqlTextRewriter, parse_query, unused_variable_names
from .prologue import Prologue
from .sort_keys import encode_conditions, encode_term
from .tables import format_placeholder
from .translation import NOW_PLACEHOLDER, VALUES_PLACEHOLDER, TranslatedQuery
from .tree import Constant, Expression, GroupGraphPattern, Select, Variable
from .workarounds.columns import expand_select_star, select_star_columns
from .workarounds.datasets import FILTER_BARRIER
from .workarounds.evaluation import run_translated_query
from .workarounds.patterns import format_triple

# `translate_query_for_oxigraph`, with the arguments of the client's query as defaults.
Translator: TypeAlias = Callable[..., TranslatedQuery]
_Results: TypeAlias = QuerySolutions | QueryBoolean | QueryTriples

_MIN_ROWS_PER_TOP_ROW = 32  # a row of the table costs about as much as sorting this many numbers
_MAX_TIES_WITHOUT_JOIN = 1000  # Oxigraph sorts by one key with few values about as fast as it reads that key
_MIN_KEY_COUNT = 12  # with fewer values of the first key, ordering the ties costs more than sorting all rows
_COARSE_FUNCTIONS = frozenset(
    {"YEAR", "MONTH", "BOUND", "LANG", "DATATYPE", "IF", "IN", "NOT IN", "CONTAINS", "STRSTARTS", "STRENDS", "REGEX"}
)
_BOOLEAN_OPERATORS = frozenset({"=", "!=", "<", ">", "<=", ">=", "&&", "||"})
_MAX_INLINE_CHARS = 15  # Oxigraph has no need to look up such a text
_SKIPPED_ROWS_PER_CHUNK = 64
# Python reads some rows before a page, because they may tie with its first row.
_MIN_ROWS_BEFORE_PAGE, _MAX_ROWS_BEFORE_PAGE = 256, 10_000
_MAX_DIGITS = 12  # of LIMIT and OFFSET
# The joins start from the key's pattern if its first matches give this many rows. With fewer, the planner's own order
# of joins is likely to be quicker than reading that pattern twice.
_TRIAL_MATCHES, _MIN_TRIAL_ROWS = 64, 8
_SAMPLED_SHARE = 1 / 256
_MIN_SAMPLED_ROWS_WITHIN_BOUND = 3
_BOUND_GROWTH = 8
_MIN_SAMPLED_ROWS_PER_CANDIDATE = 2  # a bound that more than half of the rows reach does not save enough
_KEEP_FUNCTION = NamedNode("urn:x-triplewire:may-be-top-row")
_CELL_FUNCTION = NamedNode("urn:x-triplewire:top-row-cell")
_NUMERIC_AGGREGATES = frozenset({"COUNT", "SUM", "AVG"})
# Oxigraph sorts these faster than Python could test them.
_QUICKLY_SORTED_DATATYPES = tuple(XSD + name for name in ("integer", "decimal", "double", "float", "date", "dateTime"))
# The relative error with which Oxigraph may compare a number of each datatype with a double.
_ERROR_BY_NUMERIC_DATATYPE = {
    f"{XSD}integer": 1e-12,
    f"{XSD}decimal": 1e-12,
    f"{XSD}double": 1e-12,
    f"{XSD}float": 1e-6,
}
_MAX_COMPARED_NUMBER = 1e18  # Oxigraph holds no value for some larger ones, which then sort as texts
# If `<` or `>` is true for a literal of these datatypes, the order of values agrees.
_COMPARABLE_DATATYPES = frozenset({f"{XSD}string", f"{RDF}langString", f"{XSD}dateTime", f"{XSD}date", f"{XSD}gYear"})


# --- plans ------------------------------------------------------------------------------------------------------------


class _KeyPattern(NamedTuple):
    """The triple pattern that gives a ranking's first key, and the helper queries that start from it.

    Attributes:
        matches: A group with the pattern, which also binds `key`.
        variables: The pattern's variables, each with its `?`.
        key: The variable that has the first key, with its `?`.
        trial: A query with a gap for some matches, which has a row if they lead to enough solutions.
        candidates: A query with such a gap for the sorted candidates.
    """

    matches: MarkedText
    variables: tuple[str, ...]
    key: str
    trial: MarkedText
    candidates: MarkedText


class _FullSort(NamedTuple):
    """The queries for some unsorted candidates of a ranking, and for its rows as Oxigraph sorts them."""

    first_candidates: MarkedText
    rows: MarkedText


class _Ranking(NamedTuple):
    """The plan of one ranking. A candidate has the ranking's columns, and then those keys that are no columns.

    Attributes:
        columns: The names of the ranking's columns.
        row_number: The name of the table's further column, by which its rows are sorted.
        table_placeholder: The text in the query that the table replaces.
        key_positions: For each key, its position in a candidate.
        descending: For each key, whether it is descending.
        start: The position of the first wanted row.
        end: The position after the last wanted row.
        is_distinct: Whether equal rows take one position.
        all_candidates: The query for the sorted candidates, if all rows are joined.
        key_pattern: The pattern from which the joins can start instead.
        skipped_count: The number of candidates that Oxigraph can skip, as they are unlikely to tie with a wanted row.
        later_candidates: `all_candidates` without those.
        full_sort: The alternative to all of that, if a large share of the rows may tie in the first key.
    """

    columns: tuple[str, ...]
    row_number: str
    table_placeholder: str
    key_positions: tuple[int, ...]
    descending: tuple[bool, ...]
    start: int
    end: int
    is_distinct: bool
    all_candidates: MarkedText
    key_pattern: _KeyPattern | None
    skipped_count: int
    later_candidates: MarkedText
    full_sort: _FullSort | None

    def encode_first_key(self, key: Term | None) -> bytes:
        """Return bytes that sort like a value of the first key."""
        return encode_conditions((key,), self.descending[:1])


class TopRowsPlan(NamedTuple):
    """A query whose large rankings are evaluated by helper queries.

    Attributes:
        query: The translated query, with a placeholder for each ranking's table.
        rankings: The rankings.
        needs_unchanging_store: Whether the query combines what several evaluations have read.
        now_ns: The value of NOW(), or 0 for the system clock.
        now_placeholder: The gap for NOW(). Each process has its own spelling of placeholders.
        values_placeholder: The gap for the matches from which a helper query starts.
    """

    query: MarkedText
    rankings: tuple[_Ranking, ...]
    needs_unchanging_store: bool
    now_ns: int = 0
    now_placeholder: str = NOW_PLACEHOLDER
    values_placeholder: str = VALUES_PLACEHOLDER

    def run(self, store: Store, options: Mapping[str, Any]) -> _Results:
        """Evaluate the query. The options and the errors are those of `Store.query`.

        A `SyntaxError` can also mean that Oxigraph accepts the client's query, but not a helper query.
        """
        runner = _HelperRunner(self, store, options)
        text = runner.build_text(self.query)
        cells: list[Term | None] = []
        for ranking in self.rankings:
            text = text.replace(ranking.table_placeholder, _format_table(ranking, _find_rows(ranking, runner), cells))
        return runner.run(text, {_CELL_FUNCTION: lambda index: cells[int(index.value)]})


def plan_top_rows(
    sparql: str, defaults: Prologue, large_rankings: Iterable[LargeRanking], translate: Translator
) -> TopRowsPlan | None:
    """Plan the `TranslatedQuery.large_rankings` of a query. Return None if Oxigraph is to sort them all."""
    parsed = parse_query(sparql, defaults)
    query = parsed.syntax_tree
    nodes = list(tree.walk(query))
    if any(isinstance(node, tree.Service | tree.Lateral) for node in nodes):
        return None
    selects = [node for node in nodes if isinstance(node, Select)]
    estimates_by_id = {id(selects[ranking.position]): ranking for ranking in large_rankings}
    planners = _find_rankings(parsed, query, None, None, estimates_by_id)
    if not planners:
        return None
    rewriter = SparqlTextRewriter(parsed)
    expand_select_star(parsed, rewriter)
    try:
        rankings = tuple(planner.plan(number, rewriter, translate) for number, planner in enumerate(planners))
        translated = translate(rewriter.text())
    except (SparqlSyntaxError, QueryTooComplex):
        return None
    return TopRowsPlan(_to_marked_text(translated), rankings, needs_unchanging_store=planners[0].select is not query)


def _find_rankings(
    parsed: ParsedSparql[Select],
    node: tree.TreeNode,
    parent: GroupGraphPattern | None,
    graph: Constant | None,
    estimates_by_id: Mapping[int, LargeRanking],
) -> list[_RankingPlanner]:
    """Find the innermost large rankings whose rows depend on nothing outside them."""
    match node:
        case tree.Exists() | tree.NamedGraphPattern(str()):
            return []
        case tree.NamedGraphPattern(Constant() as name):
            graph = name
    inner_parent = node if isinstance(node, GroupGraphPattern) else parent
    planners = []
    for child in tree.children_of(node):
        planners += _find_rankings(parsed, child, inner_parent, graph, estimates_by_id)
    if not planners and isinstance(node, Select) and id(node) in estimates_by_id:
        planner = _RankingPlanner(parsed, node, parent, graph, estimates_by_id[id(node)])
        if planner.is_possible() and planner.is_worthwhile():
            planners.append(planner)
    return planners


class _RankingPlanner:
    """A planner of one ranking. `parent` is the group around a sub-SELECT, and `graph` the name after its GRAPH."""

    def __init__(
        self,
        parsed: ParsedSparql[Select],
        select: Select,
        parent: GroupGraphPattern | None,
        graph: Constant | None,
        estimate: LargeRanking,
    ) -> None:
        self.select = select
        self._estimate = estimate
        self._parsed = parsed
        self._parent = parent
        self._graph = graph
        self._end_offset = len(parsed.text) if parent is None else parent.end_offset - 1
        self._rewriter = SparqlTextRewriter(parsed)
        self._new_names = unused_variable_names("ranked", parsed.variable_names())
        self._variable_by_blank_node: dict[str, str] = {}
        if select.columns:
            self._columns = [column.variable for column in select.columns]
        elif parent is None:
            self._columns = select_star_columns(parsed)
        else:
            self._columns = sorted(name for name in tree.variables_in_scope(select) if not name.startswith("_:"))
        # The first key, or its definition if it is a computed column.
        self._first_key = select.order_by[0].expression
        for column in select.columns:
            if isinstance(self._first_key, Variable) and self._first_key.name == column.variable:
                self._first_key = column.expression or self._first_key
                break

    def is_possible(self) -> bool:
        """Check that helper queries can evaluate the ranking."""
        select = self.select
        if select.form not in {"SELECT", "CONSTRUCT"} or select.is_construct_where or not self._columns:
            return False
        if (select.has_grouping and not select.columns) or tree.calls_volatile_function(select):
            return False
        if any(number is not None and len(number.text) > _MAX_DIGITS for number in (select.limit, select.offset)):
            return False
        # The helper queries have the GRAPH only around their WHERE clause.
        return self._graph is None or not any(each.exists_patterns for each in select.expressions_outside_where)

    def is_worthwhile(self) -> bool:
        """Check that Oxigraph's own sort may be slow. OFFSET has no say, so that all pages have the same order."""
        select, estimate = self.select, self._estimate
        limit = 0 if select.limit is None else int(select.limit.text)
        if not limit or limit * _MIN_ROWS_PER_TOP_ROW > estimate.rows:
            return False
        if (select.distinct or select.reduced) and estimate.different_rows <= limit and not self._is_key_in_columns():
            return False  # Python would read all rows in search of further ones
        if len(select.order_by) > 1:
            return True
        if isinstance(self._first_key, tree.FunctionCall) and self._first_key.name in _NUMERIC_AGGREGATES:
            return False
        if self._has_few_keys():
            return False
        return estimate.has_join or estimate.rows <= estimate.key_count * _MAX_TIES_WITHOUT_JOIN

    def _is_key_in_columns(self) -> bool:
        return self.select.order_by[0].expression.is_function_of(self._columns)

    def plan(self, number: int, query_rewriter: SparqlTextRewriter, translate: Translator) -> _Ranking:
        """Plan the ranking, and put the placeholder with this number in its place. Raise the errors of `translate`."""
        select = self.select
        projection = {name: f"?{name}" for name in self._columns}
        for column in select.columns:
            projection[column.variable] = self._rewriter.text_between(column.start_offset, column.end_offset)
        if len(projection) < len(self._columns):
            raise SparqlSyntaxError("a column is selected twice")
        key_names = []
        for key in select.order_by:
            if isinstance(key.expression, Variable):
                name = key.expression.name
                projection.setdefault(name, f"?{name}")
            else:
                name = next(self._new_names)
                projection[name] = f"( {self._rewriter.text_of(key.expression)} AS ?{name} )"
            key_names.append(name)
        columns_text = " ".join(projection.values())
        if select.distinct or select.reduced:
            columns_text = f"DISTINCT {columns_text}"
        order = f"ORDER BY {'DESC' if select.order_by[0].descending else 'ASC'} ( ?{key_names[0]} )"
        # The barrier keeps Oxigraph from moving the filter to rows that a join or another filter would remove.
        all_rows = f"{{ SELECT {columns_text} {self._format_body(FILTER_BARRIER)} }}"
        body = f"{{ {all_rows} {self._format_text_filter(key_names[0])} }} {order}"
        key_pattern = self._plan_key_pattern(columns_text, order, translate)
        # The counts for hash joins would take about as long as the evaluation from the key's pattern.
        options = {} if key_pattern is None else {"hash_join_bytes": 0}
        text = self._format_query(_format_variables(projection), body)
        all_candidates = _to_marked_text(translate(text, **options))
        start = 0 if select.offset is None else int(select.offset.text)
        skipped_count = self._count_skipped_candidates(start)
        later_candidates = (
            _to_marked_text(translate(f"{text} OFFSET {skipped_count}", **options)) if skipped_count else all_candidates
        )
        row_number = next(self._new_names)
        placeholder = format_placeholder(number, [row_number, *self._columns])
        self._replace_with(f"{{ {placeholder} }} ORDER BY ?{row_number}", query_rewriter)
        assert select.limit is not None
        return _Ranking(
            tuple(self._columns),
            row_number,
            placeholder,
            key_positions=tuple(map(list(projection).index, key_names)),
            descending=tuple(key.descending for key in select.order_by),
            start=start,
            end=start + int(select.limit.text),
            is_distinct=select.distinct or select.reduced,
            all_candidates=all_candidates,
            key_pattern=key_pattern,
            skipped_count=skipped_count,
            later_candidates=later_candidates,
            full_sort=self._plan_full_sort(projection, translate),
        )

    def _has_few_keys(self) -> bool:
        """Check whether the first key is likely to have only a few values."""
        match self._first_key:
            case tree.FunctionCall(name) if name in _COARSE_FUNCTIONS:
                return True
            case tree.BinaryOperationChain(operators) if not _BOOLEAN_OPERATORS.isdisjoint(operators):
                return True
        return self._estimate.key_count < _MIN_KEY_COUNT

    def _plan_full_sort(self, projection: Mapping[str, str], translate: Translator) -> _FullSort | None:
        select = self.select
        begins_with_unbound = self._estimate.may_lack_key and not select.order_by[0].descending
        if len(select.order_by) == 1 or not (self._has_few_keys() or begins_with_unbound):
            return None
        assert select.order_by_text_span is not None
        modifiers = self._rewriter.text_between(select.order_by_text_span[0], self._slice_end_offset)
        columns_text = "DISTINCT " if select.distinct or select.reduced else ""
        columns_text += " ".join(projection[name] for name in self._columns)
        first = self._format_query(" ".join(projection.values()), self._format_body(f"LIMIT {_TRIAL_MATCHES}"))
        rows = self._format_query(columns_text, self._format_body(modifiers))
        return _FullSort(_to_marked_text(translate(first, hash_join_bytes=0)), _to_marked_text(translate(rows)))

    def _count_skipped_candidates(self, start: int) -> int:
        if self.select.distinct or self.select.reduced:
            return 0  # several candidates can take one position
        margin = _MIN_ROWS_BEFORE_PAGE + 2 * self._estimate.rows / max(self._estimate.key_count, 1)
        return max(start - int(margin), 0) if margin <= _MAX_ROWS_BEFORE_PAGE else 0

    def _replace_with(self, body: str, query_rewriter: SparqlTextRewriter) -> None:
        select = self.select
        if select.form == "SELECT":
            dataset = select.dataset_clauses
            text = f"SELECT {_format_variables(self._columns)} {dataset} {body}"
            query_rewriter.replace(select.form_keyword_and_template_span[0], self._end_offset, text)
        else:
            query_rewriter.replace(select.where_body_start_offset - 1, self._end_offset, body)

    def _format_query(self, columns: str, body: str) -> str:
        dataset = self._parsed.syntax_tree.dataset_clauses
        return f"{self._parsed.prologue.base_declaration} SELECT {columns} {dataset} {body}"

    @property
    def _slice_end_offset(self) -> int:
        """The end of the ranking's LIMIT and OFFSET."""
        return max(number.end_offset for number in (self.select.limit, self.select.offset) if number is not None)

    def _format_where(self) -> str:
        where = self._rewriter.text_of(self.select.written_where)
        return where if self._graph is None else f"{{ GRAPH {self._graph.text} {where} }}"

    def _format_body(self, modifiers: str) -> str:
        """Write the ranking from its WHERE clause on, with `modifiers` in place of ORDER BY, LIMIT and OFFSET."""
        select = self.select
        assert select.order_by_text_span is not None
        grouping = self._rewriter.text_between(select.where_end_offset, select.order_by_text_span[0])
        trailing_values = self._rewriter.text_between(self._slice_end_offset, self._end_offset)
        return f"{self._format_where()} {grouping} {modifiers} {trailing_values}"

    def _format_text_filter(self, key: str) -> str:
        select = self.select
        if (select.distinct or select.reduced) and not self._is_key_in_columns():
            return ""  # many better keys can belong to one row
        # Each use of the variable reads its text from the store again, so IN would be slower than CONTAINS.
        datatypes = Literal(" ".join(_QUICKLY_SORTED_DATATYPES))
        is_quick = f"COALESCE( CONTAINS ( {datatypes} , STR ( DATATYPE ( ?{key} ) ) ) , false )"
        return f"FILTER ( COALESCE( IF ( {is_quick} , true , {_KEEP_FUNCTION} ( ?{key} ) ) , true ) )"

    def _plan_key_pattern(self, columns_text: str, order: str, translate: Translator) -> _KeyPattern | None:
        select, first_key = self.select, self._first_key
        where = select.written_where
        if select.has_grouping and not first_key.is_function_of(select.group_by_variables):
            return None  # a bound would cut through groups
        sources = [each for each in self._rewrite_required_triples() if _gives_key(each[1], first_key)]
        if not sources:
            return None
        graph, triple = sources[0]
        names = tree.variables_of_triple(triple) | ({graph} if isinstance(graph, str) else set())
        if not is_safe_in_lateral(tree.UnionPattern([where]), names):
            return None
        given = frozenset(self._variable_by_blank_node.get(name, name) for name in names)
        candidates = translate(self._format_query(columns_text, self._format_body(order)), given=given)
        if not candidates.accepts_values_block:
            return None
        trial_body = f"{self._format_where()} OFFSET {_MIN_TRIAL_ROWS - 1} LIMIT 1"
        trial = translate(self._format_query(f"?{min(given)}", trial_body), given=given)
        pattern = self._format_triple(triple)
        if graph is not None:
            pattern = f"GRAPH {graph.text if isinstance(graph, Constant) else f'?{graph}'} {{ {pattern} }}"
        key, bind = self._bind_first_key(first_key)
        matches = translate(f"ASK {{ {pattern} {bind} }}", find_figures=None, merges_graphs=False)
        _, _, matches_text = matches.text_with_placeholders.partition("ASK ")
        variables = tuple(f"?{name}" for name in sorted(given))
        return _KeyPattern(
            MarkedText.parse(matches_text), variables, key, _to_marked_text(trial), _to_marked_text(candidates)
        )

    def _bind_first_key(self, key: Expression) -> tuple[str, str]:
        """Return the variable that has the first key, and a BIND for it if it needs one."""
        if isinstance(key, Variable):
            return f"?{key.name}", ""
        variable = f"?{next(self._new_names)}"
        return variable, f"BIND ( {self._rewriter.text_of(key)} AS {variable} )"

    def _rewrite_required_triples(self) -> list[tuple[str | Constant | None, tree.Triple]]:
        """Rewrite the triple patterns that each solution matches, and return them after the names of their graphs.

        Sequence paths are split, and blank nodes become variables, because only those can be given values.
        """
        triples = []
        inner_nodes = tree.unused_blank_nodes()
        for graph, block in _list_required_blocks(self.select.written_where, self._graph):
            steps = [step for triple in block.triple_patterns for step in tree.split_sequence_path(triple, inner_nodes)]
            triples += [(graph, step) for step in steps]
            text = " ".join(f"{self._format_triple(step)} ." for step in steps)
            self._rewriter.replace(block.start_offset, block.end_offset, text)
        return triples

    def _format_triple(self, triple: tree.Triple) -> str:
        def format_blank_node(label: str) -> str:
            if label not in self._variable_by_blank_node:
                self._variable_by_blank_node[label] = next(self._new_names)
            return f"?{self._variable_by_blank_node[label]}"

        return format_triple(triple, format_blank_node)


def _list_required_blocks(
    group: GroupGraphPattern, graph: str | Constant | None
) -> Iterator[tuple[str | Constant | None, tree.TriplesBlock]]:
    """Yield the blocks of triples that each solution of a group matches, each after the name of its GRAPH."""
    for element in group.elements:
        match element:
            case tree.TriplesBlock():
                yield graph, element
            case tree.UnionPattern([inner]):
                yield from _list_required_blocks(inner, graph)
            case tree.NamedGraphPattern(name, inner):
                yield from _list_required_blocks(inner, name)


def _gives_key(triple: tree.Triple, key: Expression) -> bool:
    is_plain = tree.is_plain_triple_pattern(triple)
    return is_plain and bool(key.variables) and key.is_function_of(tree.variables_of_triple(triple))


def _to_marked_text(translated: TranslatedQuery) -> MarkedText:
    return MarkedText.parse(translated.text_with_placeholders)


def _format_variables(names: Iterable[str]) -> str:
    return " ".join(f"?{name}" for name in names)


# --- evaluation -------------------------------------------------------------------------------------------------------


class _HelperRunner:
    """A runner of a plan's queries, which all get the same options and the same value of NOW()."""

    def __init__(self, plan: TopRowsPlan, store: Store, options: Mapping[str, Any]) -> None:
        self._plan = plan
        self._store = store
        self._options = options
        self._now = format_now_literal(plan.now_ns or time.time_ns())

    def build_text(self, marked: MarkedText, matches: str = "") -> str:
        """Fill in the gaps of a text."""
        text = marked.choose_text(self._store, self._options)
        return text.replace(self._plan.now_placeholder, self._now).replace(self._plan.values_placeholder, matches)

    def run(self, text: str, functions: Mapping[NamedNode, Callable[..., Term | None]]) -> _Results:
        """Evaluate a complete text, which may call these functions."""
        all_functions = {**self._options.get("custom_functions", {}), **functions}
        return run_translated_query(self._store, text, {**self._options, "custom_functions": all_functions})

    def select(
        self, query: MarkedText, matches: str = "", keeps: Callable[[Term], bool] | None = None
    ) -> Iterator[Row]:
        """Evaluate a helper query that starts from `matches`, and in which `keeps` is the `_KEEP_FUNCTION`."""
        results = Literal(False), Literal(True)
        functions = {} if keeps is None else {_KEEP_FUNCTION: lambda key: results[keeps(key)]}
        solutions = self.run(self.build_text(query, matches), functions)
        assert isinstance(solutions, QuerySolutions)
        return map(tuple, solutions)


def _find_rows(ranking: _Ranking, runner: _HelperRunner) -> list[Row]:
    """Return the rows of a ranking, in order."""
    if ranking.full_sort is not None:
        candidates = runner.select(ranking.full_sort.first_candidates)
        if all(_is_quickly_sorted(row[position]) for row in candidates for position in ranking.key_positions):
            return list(runner.select(ranking.full_sort.rows))
    pattern = ranking.key_pattern
    if pattern is not None:
        format_matches = partial(_format_matches, pattern.variables, runner.build_text(pattern.matches))
        if list(runner.select(pattern.trial, format_matches("true", f"LIMIT {_TRIAL_MATCHES}"))):
            rows = _find_rows_within_bound(ranking, pattern, runner, format_matches)
            return _find_rows_among_all(ranking, runner, must_order_ties=True) if rows is None else rows
    return _find_rows_among_all(ranking, runner, must_order_ties=len(ranking.descending) > 1)


def _is_quickly_sorted(key: Term | None) -> bool:
    """Check whether Oxigraph can compare a key without reading it from the store."""
    if not isinstance(key, Literal):
        return key is None
    return _is_inline(key) or key.datatype.value in _QUICKLY_SORTED_DATATYPES


def _is_inline(literal: Literal) -> bool:
    return len(literal.value) <= _MAX_INLINE_CHARS and literal.language is None


def _format_matches(variables: Sequence[str], group: str, test: str, modifiers: str = "") -> str:
    # DISTINCT is for a default graph that is merged from several graphs.
    return f"{{ SELECT DISTINCT {' '.join(variables)} {{ {group} FILTER ( {test} ) }} {modifiers} }}"


def _find_rows_within_bound(
    ranking: _Ranking, pattern: _KeyPattern, runner: _HelperRunner, format_matches: Callable[[str], str]
) -> list[Row] | None:
    """Find a ranking's rows by starting from the pattern of its first key. Return None if no bound has enough rows."""
    # The test has a variable only to keep Oxigraph from moving it in front of the pattern.
    first = pattern.variables[0]
    is_sampled = f"IF ( RAND ( ) < {_SAMPLED_SHARE:e} , ISIRI ( {first} ) || ! ISIRI ( {first} ) , false )"
    for bound in _propose_bounds(ranking, runner.select(pattern.candidates, format_matches(is_sampled))):
        test = _format_bound_test(pattern.key, bound, is_descending=ranking.descending[0])
        select = partial(runner.select, pattern.candidates, format_matches(test))
        rows = _take_window_within_bound(ranking, select, ranking.encode_first_key(bound))
        if len(rows) == ranking.end - ranking.start:
            return rows
    return None


def _take_window_within_bound(
    ranking: _Ranking, select: Callable[[Callable[[Term], bool]], Iterator[Row]], last_key: bytes
) -> list[Row]:
    candidates = select(lambda key: ranking.encode_first_key(key) <= last_key)
    # The quick test also keeps some keys beyond the bound, but not all rows that come before those.
    return _take_window(ranking, candidates, last_key)


def _propose_bounds(ranking: _Ranking, sample: Iterator[Row]) -> Iterator[Term]:
    """Yield ever wider bounds from a sorted sample of the rows. Even the first one is very likely to be wide enough."""
    if ranking.is_distinct:
        sample = _drop_seen_rows(sample, len(ranking.columns), set())
    keys: list[Term | None] = []
    rank = _MIN_SAMPLED_ROWS_WITHIN_BOUND + int(2 * ranking.end * _SAMPLED_SHARE)
    while True:
        needed_count = rank * _MIN_SAMPLED_ROWS_PER_CANDIDATE
        keys += (row[ranking.key_positions[0]] for row in islice(sample, needed_count - len(keys)))
        bound = keys[rank - 1] if len(keys) == needed_count else None
        if bound is None:
            return
        yield bound
        rank *= _BOUND_GROWTH


def _format_bound_test(key: str, bound: Term, *, is_descending: bool) -> str:
    """Write a test that is true for each key up to a bound. It calls Python only where SPARQL cannot compare them."""
    operator = "<" if is_descending else ">"
    test = f"{_KEEP_FUNCTION} ( {key} )"
    if isinstance(bound, NamedNode):
        test = f"IF ( ISIRI ( {key} ) , ! ( STR ( {key} ) {operator} {Literal(bound.value)} ) , {test} )"
    elif isinstance(bound, Literal) and (comparable := _widen_bound(bound, is_descending=is_descending)) is not None:
        test = f"! ( {key} {operator} {comparable} ) , {test}"
    return f"COALESCE( {test} , true )"


def _widen_bound(bound: Literal, *, is_descending: bool) -> Literal | None:
    """Return a literal such that a key is beyond the bound if `<` or `>` finds it beyond that literal, or None."""
    datatype = bound.datatype.value
    if datatype in _COMPARABLE_DATATYPES:
        return bound
    is_number = encode_term(bound)[0] == encode_term(Literal(0))[0]
    if not is_number or datatype not in _ERROR_BY_NUMERIC_DATATYPE:
        return None
    value = float(bound.value)
    if abs(value) > _MAX_COMPARED_NUMBER:
        return None
    # The order of values compares numbers exactly, but `<` and `>` round them.
    margin = abs(value) * _ERROR_BY_NUMERIC_DATATYPE[datatype] + 1e-30
    return Literal(value - margin if is_descending else value + margin)


def _find_rows_among_all(ranking: _Ranking, runner: _HelperRunner, *, must_order_ties: bool) -> list[Row]:
    """Find a ranking's rows by joining all of them."""
    best_keys: list[bytes] = []
    cutoff: bytes | None = None  # enough rows have a key up to this one

    def may_be_wanted(key: Term) -> bool:
        nonlocal best_keys, cutoff
        if isinstance(key, Literal) and _is_inline(key):
            return True
        encoded = ranking.encode_first_key(key)
        if cutoff is not None and encoded >= cutoff:
            return encoded == cutoff
        best_keys.append(encoded)
        if len(best_keys) >= 2 * ranking.end:
            best_keys = sorted(set(best_keys) if ranking.is_distinct else best_keys)[: ranking.end]
            if len(best_keys) == ranking.end:
                cutoff = best_keys[-1]
        return True

    candidates = runner.select(ranking.later_candidates, keeps=may_be_wanted)
    page = ranking._replace(start=ranking.start - ranking.skipped_count, end=ranking.end - ranking.skipped_count)
    first_rows = list(islice(candidates, page.start + 1 if ranking.skipped_count else 1))
    candidates = chain(first_rows, candidates)
    if must_order_ties or best_keys:  # the filter has seen all rows by now
        if ranking.skipped_count and len(list(_group_ties(ranking, first_rows[:1] + first_rows[-1:]))) == 1:
            # A skipped row may tie with a wanted one.
            unskipped = ranking._replace(skipped_count=0, later_candidates=ranking.all_candidates)
            return _find_rows_among_all(unskipped, runner, must_order_ties=must_order_ties)
        return _take_window(page, candidates, None)
    # Oxigraph has sorted all rows, and so orders ties in the same way for each page.
    width = len(ranking.columns)
    if ranking.is_distinct:
        candidates = _drop_seen_rows(candidates, width, set())
    return [row[:width] for row in islice(candidates, page.start, page.end)]


def _group_ties(ranking: _Ranking, candidates: Iterable[Row]) -> Iterator[tuple[bytes, Iterator[Row]]]:
    """Group sorted candidates by their encoded first key. Different terms, such as `1` and `1.0`, can tie."""
    position = ranking.key_positions[0]
    last_term: Term | None = None
    last_key = ranking.encode_first_key(None)

    def encode(row: Row) -> bytes:
        nonlocal last_term, last_key
        if row[position] != last_term:
            last_term = row[position]
            last_key = ranking.encode_first_key(last_term)
        return last_key

    return groupby(candidates, encode)


def _skip_to_offset(ranking: _Ranking, candidates: Iterator[Row]) -> tuple[int, Iterator[Row]]:
    """Skip sorted candidates that come before all wanted rows. Return their number, and the other candidates."""
    skipped_count = 0
    kept: list[Row] = []
    last_key = None
    while not ranking.is_distinct and skipped_count + len(kept) + _SKIPPED_ROWS_PER_CHUNK <= ranking.start:
        chunk = list(islice(candidates, _SKIPPED_ROWS_PER_CHUNK))
        if not chunk:
            break
        key = ranking.encode_first_key(chunk[-1][ranking.key_positions[0]])
        if key != last_key:  # else a wanted row may tie with the kept ones
            skipped_count += len(kept)
            kept = []
        kept += chunk
        last_key = key
    return skipped_count, chain(kept, candidates)


def _take_window(ranking: _Ranking, candidates: Iterator[Row], last_key: bytes | None) -> list[Row]:
    """Return the rows that OFFSET and LIMIT select from sorted candidates, but none whose key is beyond `last_key`."""
    width = len(ranking.columns)
    window: list[Row] = []
    seen: set[Row] = set()
    position, candidates = _skip_to_offset(ranking, candidates)
    for key, ties in _group_ties(ranking, candidates):
        if last_key is not None and key > last_key:
            break
        rows = _find_first_rows(ranking, ties, ranking.end - position, seen)
        if ranking.is_distinct:
            seen.update(row[:width] for row in rows)
        window += [row[:width] for row in rows[max(ranking.start - position, 0) :]]
        position += len(rows)
        if position == ranking.end:
            break
    return window


def _find_first_rows(ranking: _Ranking, candidates: Iterable[Row], count: int, seen: set[Row]) -> list[Row]:
    """Return the first `count` of some candidates that tie in the first key. DISTINCT skips the `seen` rows."""
    width = len(ranking.columns)
    candidates = iter(candidates)
    first_rows = list(islice(candidates, 2))
    if len(first_rows) == 1:
        return [row for row in first_rows if row[:width] not in seen]
    criteria = dict(reversed([*zip(ranking.key_positions, ranking.descending, strict=True)]))  # the first use counts
    positions = list(dict.fromkeys([*ranking.key_positions, *range(width)]))[1:]
    descending = [criteria.get(position, False) for position in positions]

    def keep_first(rows: list[Row]) -> list[Row]:
        if len(rows) > 1:
            rows.sort(key=lambda row: encode_conditions(tuple([row[position] for position in positions]), descending))
        return list(islice(_drop_seen_rows(rows, width, set()), count)) if ranking.is_distinct else rows[:count]

    best: list[Row] = []
    cutoff: list[bytes] = []  # the parts of the key of the last row, once there are enough
    for row in chain(first_rows, candidates):
        if (cutoff and not _comes_before(row, positions, descending, cutoff)) or (seen and row[:width] in seen):
            continue
        best.append(row)
        if len(best) >= 2 * count:
            best = keep_first(best)
            if len(best) == count:
                if not positions:
                    break
                cutoff = [
                    encode_conditions((best[-1][at],), (down,)) for at, down in zip(positions, descending, strict=True)
                ]
    return keep_first(best)


def _comes_before(row: Row, positions: Sequence[int], descending: Sequence[bool], cutoff: Sequence[bytes]) -> bool:
    """Compare a row with the parts of a key, and encode only as many of its terms as that takes."""
    for position, is_descending, part in zip(positions, descending, cutoff, strict=True):
        encoded = encode_conditions((row[position],), (is_descending,))
        if encoded != part:
            return encoded < part
    return False


def _drop_seen_rows(candidates: Iterable[Row], width: int, seen: set[Row]) -> Iterator[Row]:
    for row in candidates:
        if row[:width] not in seen:
            seen.add(row[:width])
            yield row


def _format_table(ranking: _Ranking, rows: Sequence[Row], cells: list[Term | None]) -> str:
    """Write a pattern that has these rows, and their numbers. Terms without a safe spelling are added to `cells`."""
    header = [f"?{ranking.row_number}"]
    lines = [[str(number)] for number in range(len(rows))]
    binds = []
    for position, name in enumerate(ranking.columns):
        terms = [row[position] for row in rows]
        if all(map(_can_be_written, terms)):  # then Oxigraph knows whether it can use the column as a hash key
            header.append(f"?{name}")
            for line, term in zip(lines, terms, strict=True):
                line.append("UNDEF" if term is None else str(term))
        else:
            binds.append(f"BIND ( {_CELL_FUNCTION} ( {len(cells)} + ?{ranking.row_number} ) AS ?{name} )")
            cells += terms
    values = " ".join(f"( {' '.join(line)} )" for line in lines)
    return f"{{ VALUES ( {' '.join(header)} ) {{ {values} }} {' '.join(binds)} }}"


def _can_be_written(term: Term | None) -> bool:
    """Check that a VALUES block can have a term. Resolving an IRI against the base would remove its dot segments."""
    if isinstance(term, Literal):
        term = term.datatype
    if not isinstance(term, NamedNode):
        return term is None
    try:
        NamedNode(term.value)  # a lenient load can store an invalid IRI
    except ValueError:
        return False
    return "/." not in term.value
