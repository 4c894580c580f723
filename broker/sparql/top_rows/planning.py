"""Finding the rankings of a query, and writing their helper queries."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import TypeAlias

from pyoxigraph import Literal

from triplewire.broker.errors import QueryTooComplex, SparqlSyntaxError
from triplewire.broker.sparql import tree
from triplewire.broker.sparql.graph_scans import MarkedText
from triplewire.broker.sparql.joins.query import LargeRanking
from triplewire.broker.sparql.joins.scopes import is_safe_in_lateral
from triplewire.broker.sparql.parser import ParsedSparql, SparqlTextRewriter, parse_query, unused_variable_names
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.tables import format_placeholder
from triplewire.broker.sparql.translation import TranslatedQuery
from triplewire.broker.sparql.tree import Constant, Expression, GroupGraphPattern, Select, Variable
from triplewire.broker.sparql.workarounds.columns import expand_select_star, select_star_columns
from triplewire.broker.sparql.workarounds.datasets import FILTER_BARRIER
from triplewire.broker.sparql.workarounds.patterns import format_triple

from .evaluation import TopRowsPlan
from .ranking import KEEP_FUNCTION, QUICKLY_SORTED_DATATYPES, TRIAL_MATCHES, FullSort, KeyPattern, Ranking

# `translate_query_for_oxigraph`, with the arguments of the client's query as defaults.
Translator: TypeAlias = Callable[..., TranslatedQuery]

_MIN_ROWS_PER_TOP_ROW = 32  # a row of the table costs about as much as sorting this many numbers
_MAX_TIES_WITHOUT_JOIN = 1000  # Oxigraph sorts by one key with few values about as fast as it reads that key
_MIN_KEY_COUNT = 12  # with fewer values of the first key, ordering the ties costs more than sorting all rows
_COARSE_FUNCTIONS = frozenset(
    {"YEAR", "MONTH", "BOUND", "LANG", "DATATYPE", "IF", "IN", "NOT IN", "CONTAINS", "STRSTARTS", "STRENDS", "REGEX"}
)
_BOOLEAN_OPERATORS = frozenset({"=", "!=", "<", ">", "<=", ">=", "&&", "||"})
# Python reads some rows before a page, because they may tie with its first row.
_MIN_ROWS_BEFORE_PAGE, _MAX_ROWS_BEFORE_PAGE = 256, 10_000
_MAX_DIGITS = 12  # of LIMIT and OFFSET
# The joins start from the key's pattern if its `TRIAL_MATCHES` give this many rows. With fewer, the planner's own
# order of joins is likely to be quicker than reading that pattern twice.
_MIN_TRIAL_ROWS = 8
_NUMERIC_AGGREGATES = frozenset({"COUNT", "SUM", "AVG"})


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
        self._is_distinct = select.distinct or select.reduced
        self._estimate = estimate
        self._parsed = parsed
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
        if self._is_distinct and estimate.different_rows <= limit and not self._is_key_in_columns():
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

    def plan(self, number: int, query_rewriter: SparqlTextRewriter, translate: Translator) -> Ranking:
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
        if self._is_distinct:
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
        return Ranking(
            tuple(self._columns),
            row_number,
            placeholder,
            key_positions=tuple(map(list(projection).index, key_names)),
            descending=tuple(key.descending for key in select.order_by),
            start=start,
            end=start + int(select.limit.text),
            is_distinct=self._is_distinct,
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

    def _plan_full_sort(self, projection: Mapping[str, str], translate: Translator) -> FullSort | None:
        select = self.select
        begins_with_unbound = self._estimate.may_lack_key and not select.order_by[0].descending
        if len(select.order_by) == 1 or not (self._has_few_keys() or begins_with_unbound):
            return None
        assert select.order_by_text_span is not None
        modifiers = self._rewriter.text_between(select.order_by_text_span[0], self._slice_end_offset)
        columns_text = "DISTINCT " if self._is_distinct else ""
        columns_text += " ".join(projection[name] for name in self._columns)
        first = self._format_query(" ".join(projection.values()), self._format_body(f"LIMIT {TRIAL_MATCHES}"))
        rows = self._format_query(columns_text, self._format_body(modifiers))
        return FullSort(_to_marked_text(translate(first, hash_join_bytes=0)), _to_marked_text(translate(rows)))

    def _count_skipped_candidates(self, start: int) -> int:
        if self._is_distinct:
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
        if self._is_distinct and not self._is_key_in_columns():
            return ""  # many better keys can belong to one row
        # Each use of the variable reads its text from the store again, so IN would be slower than CONTAINS.
        datatypes = Literal(" ".join(QUICKLY_SORTED_DATATYPES))
        is_quick = f"COALESCE( CONTAINS ( {datatypes} , STR ( DATATYPE ( ?{key} ) ) ) , false )"
        return f"FILTER ( COALESCE( IF ( {is_quick} , true , {KEEP_FUNCTION} ( ?{key} ) ) , true ) )"

    def _plan_key_pattern(self, columns_text: str, order: str, translate: Translator) -> KeyPattern | None:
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
        return KeyPattern(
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
