"""The entry point of the planner, which decides which parts of a query are planned, and which are left to Oxigraph."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from collections.abc import Set as AbstractSet
from typing import NamedTuple

from triplewire.broker.sparql import tree
from triplewire.broker.sparql.parser import ParsedSparql
from triplewire.broker.sparql.tree import GroupGraphPattern, Select, SyntaxExtension, TreeNode
from triplewire.broker.sparql.workarounds.paths import may_match_absent_constant
from triplewire.broker.sparql.workarounds.patterns import find_group_contexts, reuses_blank_node_label

from .exists import has_transitive_path
from .figures import Figures, NeededFigures, PatternKey, Storage, list_pattern_keys
from .group_estimates import count_combinations, estimate_ranked_rows
from .plan import GroupPlan, index_plans
from .planner import CannotPlan, JoinPlanner
from .seeds import list_equalities

# Oxigraph's time to optimize nested LATERALs grows faster than their number, and the complexity limits of `guard` have
# been checked only for the original text.
_MAX_OPERANDS = 200
_WANTED_ROWS_OF_ASK = 16  # as for a small LIMIT, because many such queries look for a row that should not exist
# Sorting fewer rows takes little longer than planning helper queries, unless their keys are texts on disk.
_MIN_RANKED_ROWS = {Storage.MEMORY: 20_000, Storage.DISK: 5000}


class LargeRanking(NamedTuple):
    """A SELECT with ORDER BY and LIMIT.

    Attributes:
        position: Its position among the query's SELECTs, in the order of `tree.walk`.
        rows: The estimated number of the rows among which it selects.
        key_count: The estimated number of the values of its first key.
        has_join: Whether the query has more than one operand.
        different_rows: The estimated number of the combinations of its columns' values.
        may_lack_key: Whether a variable of its first key can be unbound.
    """

    position: int
    rows: float
    key_count: float
    has_join: bool
    different_rows: float
    may_lack_key: bool


class QueryJoins:
    """The joins of one query.

    Args:
        parsed: The query.
        given: The variables whose values the caller will supply.
        merges_graphs: Whether the default graph is the merge of several graphs.

    Attributes:
        contexts: The context of each group, such as the GRAPH around it, by the group's offset in the text.
    """

    def __init__(self, parsed: ParsedSparql[Select], given: AbstractSet[str], *, merges_graphs: bool) -> None:
        self._parsed = parsed
        self._query = query = parsed.syntax_tree
        self._given = given
        self._merges_graphs = merges_graphs
        self._nodes = list(tree.walk(query, services=False))
        self.contexts = find_group_contexts(query)
        has_where_clause = bool(query.where_end_offset)
        self._can_rewrite = has_where_clause and not (
            query.is_construct_where  # its pattern is also its template, and may contain only triples
            or SyntaxExtension.LATERAL in parsed.syntax_extensions
            or reuses_blank_node_label(query)  # Oxigraph must see that, and refuse the query
        )

    def list_needed_figures(self, *, for_rankings: bool = False) -> NeededFigures | None:
        """List the figures that the plan depends on, or return None if the query has no join that can be planned.

        With `for_rankings`, a query without a join also needs figures if `list_large_rankings` needs them.
        """
        needs_figures = self._has_join() or (for_rankings and any(map(_is_ranking, self._nodes)))
        if not (self._can_rewrite and needs_figures and _can_plan(self._query)):
            return None
        query = self._query
        keys = list_pattern_keys(query, self.contexts)
        if not keys:
            return None
        limits = () if query.limit is None or query.order_by else tuple(filter(None, (query.limit, query.offset)))
        return NeededFigures(keys, query.default_graphs, query.named_graphs, self._parsed.prologue, limits)

    def _has_join(self) -> bool:
        """Check whether the query has more than one operand."""
        operand_count = len(self._given)
        for node in self._nodes:
            match node:
                case tree.TriplesBlock(triples):
                    operand_count += sum(map(_count_operands, triples))
                case tree.Filter(condition):
                    operand_count += len(list(list_equalities(condition)))
                case tree.Values() | tree.Bind() | tree.Service():
                    operand_count += 1
        return operand_count > 1

    def plan(
        self, figures: Mapping[PatternKey, Figures] | None, wanted_rows: float, *, marks_scans: bool = False
    ) -> list[GroupPlan]:
        """Plan the query, and return the plans of the outermost groups that are to be rewritten.

        `figures` has those that `list_needed_figures` asks for. With None, only a query with given variables or a
        transitive path is planned as a whole. In any other query, only the patterns of EXISTS are planned. If the
        writer `marks_scans`, a query without a join gets its only possible plan. The query reads no more than
        `wanted_rows`, unless it must see all rows to sort or group them.
        """
        if not self._can_rewrite:
            return []
        if self._query.form == "ASK" and self._query.offset is None:
            wanted_rows = _WANTED_ROWS_OF_ASK
        planner = JoinPlanner(self._parsed, self.contexts, figures, merges_graphs=self._merges_graphs)
        try:
            needs_plan = self._given or has_transitive_path(self._query) or (marks_scans and not self._has_join())
            if figures is not None or (needs_plan and _can_plan(self._query)):
                return planner.plan_query(self._given, wanted_rows)
            if not any(isinstance(node, tree.Exists) for node in self._nodes):
                return []
            return [planner.plan_exists(group, bound) for group, bound in _find_exists(self._query, self._given)]
        except CannotPlan:
            if figures is None:
                return []
            return self.plan(None, wanted_rows)  # the patterns of EXISTS alone may still have a plan

    def list_large_rankings(self, plans: Iterable[GroupPlan], storage: Storage) -> tuple[LargeRanking, ...]:
        """List each SELECT with ORDER BY and LIMIT that may sort many rows."""
        plan_by_offset = index_plans(plans)
        rankings = []
        for position, select in enumerate(node for node in self._nodes if isinstance(node, Select)):
            plan = plan_by_offset.get(select.written_where.start_offset) if _is_ranking(select) else None
            if plan is not None and (rows := estimate_ranked_rows(select, plan.estimate)) >= _MIN_RANKED_ROWS[storage]:
                names, bindings = select.order_by[0].expression.variables, plan.estimate.bindings
                ranking = LargeRanking(
                    position,
                    rows,
                    key_count=count_combinations(names, plan.estimate),
                    has_join=self._has_join(),
                    different_rows=count_combinations(tree.variables_in_scope(select), plan.estimate),
                    may_lack_key=any(name in bindings and not bindings[name].is_always_bound for name in names),
                )
                rankings.append(ranking)
        return tuple(rankings)

    @property
    def can_start_from_given(self) -> bool:
        """Whether the query has given variables, and its WHERE clause can be wrapped in a LATERAL that sees them."""
        return self._can_rewrite and bool(self._given)

    def accepts_values_block(self) -> bool:
        """Check that a VALUES block at the start of the WHERE clause can supply the given variables.

        The clause is then wrapped in a LATERAL, where Oxigraph refuses another VALUES or a BIND for those variables.
        """
        if not self._given:
            return True
        if not self._can_rewrite:
            return False
        assigned_variables: set[str] = set()
        for node in self._nodes:
            if isinstance(node, tree.Values):
                assigned_variables |= node.variables
            elif isinstance(node, tree.Bind):
                assigned_variables.add(node.variable)
            elif isinstance(node, GroupGraphPattern):
                graph_nodes = self.contexts[node.start_offset].graph_nodes
                for triple in _list_own_triples(node):
                    if may_match_absent_constant(triple, graph_nodes):  # the workaround for that adds a VALUES block
                        assigned_variables |= tree.variables_of_triple(triple)
        return assigned_variables.isdisjoint(self._given)


def _is_ranking(node: TreeNode) -> bool:
    return isinstance(node, Select) and bool(node.order_by) and node.limit is not None


def _list_own_triples(group: GroupGraphPattern) -> Iterator[tree.Triple]:
    for element in group.elements:
        if isinstance(element, tree.TriplesBlock):
            yield from element.triple_patterns


def _count_operands(triple: tree.Triple) -> int:
    """Count a property path as a join of its own, unless it is one search whose direction is given."""
    subject, path, object_ = triple
    has_variable_end = isinstance(subject, str) or isinstance(object_, str)
    is_one_search = isinstance(path, tree.RepeatedPath) and path.is_transitive and has_variable_end
    return 1 if isinstance(path, tree.PredicatePath) or is_one_search else 2


def _can_plan(root: TreeNode) -> bool:
    """Check that a query or a pattern is of ordinary size, and that its results do not depend on its plan."""
    operand_count = 0
    for node in tree.walk(root, services=False):
        match node:
            case GroupGraphPattern(elements):
                operand_count += len(elements)
            case tree.Filter() if tree.calls_volatile_function(node):
                return False  # the plan would decide how often a function such as RAND() is called
            case Select(star_text_span=(_, _)) if not _can_name_columns(node):  # a query with `*`
                return False
            case tree.TriplesBlock(triples):
                operand_count += len(triples)
                for subject, _, object_ in triples:
                    if isinstance(subject, tree.TripleTerm) or isinstance(object_, tree.TripleTerm):
                        return False
    return operand_count <= _MAX_OPERANDS


def _can_name_columns(select: Select) -> bool:
    """Check that a `*` can be replaced by a list of columns, to hide the variables that replace blank nodes."""
    return select.form == "SELECT" and any(not name.startswith("_:") for name in tree.variables_in_scope(select))


def _find_exists(node: TreeNode, bound: AbstractSet[str]) -> Iterator[tuple[GroupGraphPattern, AbstractSet[str]]]:
    """Yield the outermost patterns of EXISTS that can be planned, each with the variables of the rows that it tests."""
    if isinstance(node, tree.Exists) and _can_plan(node):
        yield node.group_pattern, bound
    elif not isinstance(node, tree.Service):
        if isinstance(node, GroupGraphPattern):
            bound = bound | tree.variables_in_scope(node)
        elif isinstance(node, Select):
            bound = bound | tree.variables_in_scope(node.where)
        for child in tree.children_of(node):
            yield from _find_exists(child, bound)
