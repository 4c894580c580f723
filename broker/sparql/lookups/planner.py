"""The planner that decides which patterns of a query become lookups. The package's docstring defines the terms."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Sequence
from collections.abc import Set as AbstractSet
from dataclasses import dataclass, field
from typing import NamedTuple

from triplewire.broker.sparql.parser import ParsedSparql, SparqlTextRewriter, unused_variable_names
from triplewire.broker.sparql.tree import (
    Bind,
    Expression,
    Filter,
    GroupElement,
    GroupGraphPattern,
    Minus,
    NamedGraphPattern,
    OptionalPattern,
    PredicatePath,
    Select,
    SubSelect,
    SyntaxExtension,
    Triple,
    TriplesBlock,
    UnionPattern,
    Values,
    calls_volatile_function,
    match_count_depends_on_bindings,
    variables_in_scope,
    walk,
)
from triplewire.broker.sparql.workarounds.paths import may_match_absent_constant
from triplewire.broker.sparql.workarounds.patterns import (
    find_graph_nodes,
    replace_basic_graph_pattern,
    reuses_blank_node_label,
)

from .chains import can_chain, can_look_up, format_chain, list_variables, split_into_components
from .negation import rewrite_negations
from .rarest_constant import format_candidates
from .scopes import can_lift, list_inner_groups
from .seeds import find_seed
from .starts import StartPatterns, list_joined_triples

# Beyond this, the nested LATERALs could take Oxigraph longer to plan than the guard allows for the original text.
_MAX_ELEMENTS_FOR_LIFTING = 100


class JoinOrderedQuery(NamedTuple):
    """A query rewritten so that its joins start from the variables whose values the caller will supply.

    `accepts_values_block` says that their values can be given by a VALUES block at the start of the WHERE clause.
    Otherwise the query has VALUES of its own for one of them, and they must be given as substitutions.
    """

    sparql: str
    accepts_values_block: bool


def rewrite_for_lookups(parsed: ParsedSparql[Select], rewriter: SparqlTextRewriter, *, merges_graphs: bool) -> None:
    """Rewrite a query so that its joins start from known variables. Call this before all other rewrites.

    `merges_graphs` says that the default graph is the merge of several graphs. The caller must pass the resulting text
    to `rarest_constant.choose_candidates`.
    """
    if _can_rewrite(parsed):
        _LookupPlanner(parsed, rewriter, merges_graphs=merges_graphs).plan_select(parsed.syntax_tree, _GroupContext())


def rewrite_for_given_variables(parsed: ParsedSparql[Select], given: Collection[str]) -> JoinOrderedQuery | None:
    """Reorder a query's joins to start from the `given` variables, whose values the caller will supply.

    Return None if the query must stay as it is.
    """
    if not _can_rewrite(parsed):
        return None
    select = parsed.syntax_tree
    rewriter = SparqlTextRewriter(parsed)
    planner = _LookupPlanner(parsed, rewriter)
    planner.plan_select(select, _GroupContext(frozenset(given)))
    rewriter.enclose_content(select.written_where, "LATERAL {", "}")
    return JoinOrderedQuery(rewriter.text(), planner.values_block_variables.isdisjoint(given))


def _can_rewrite(parsed: ParsedSparql[Select]) -> bool:
    select = parsed.syntax_tree
    return bool(select.where_end_offset) and not (
        select.is_construct_where
        or parsed.syntax_extensions & {SyntaxExtension.LATERAL, SyntaxExtension.REIFIER}
        or reuses_blank_node_label(select)  # Oxigraph must see that, and refuse the query
    )


def _allows_lifting(select: Select) -> bool:
    """Check that a query is of ordinary size, and that its results do not depend on Oxigraph's plan."""
    element_count = 0
    for node in walk(select):
        match node:
            case GroupGraphPattern(elements):
                element_count += len(elements)
            case Filter() if calls_volatile_function(node):
                return False
            case TriplesBlock(triples) if any(match_count_depends_on_bindings(path) for _, path, _ in triples):
                return False
    return element_count <= _MAX_ELEMENTS_FOR_LIFTING


class _GroupContext(NamedTuple):
    """The circumstances in which a group is evaluated.

    Attributes:
        given: The variables that have values from outside, or None if the group is evaluated on its own.
        starts: The start patterns of a group that is evaluated on its own. None if variables are given, if the query
            allows no lifting, or if Oxigraph may itself evaluate the group for each outer solution.
        is_in_exists: Whether only the existence of a solution matters.
        is_in_variable_graph: Whether the group is inside `GRAPH ?g`.
        projects_all_variables: Whether a new or a removed variable would change the results, as with `SELECT *`.
    """

    given: frozenset[str] | None = None
    starts: StartPatterns | None = None
    is_in_exists: bool = False
    is_in_variable_graph: bool = False
    projects_all_variables: bool = False


@dataclass(slots=True)
class _VariableState:
    """The state of a group's variables after the elements that the planner has visited so far.

    Attributes:
        in_scope: The variables that the elements can bind.
        bound: The variables that are given, or that the elements usually bind.
        known: The variables whose values are worth looking up.
        supplied: The known variables that come from VALUES, BIND or a seed.
        computed: The variables from a BIND, which Oxigraph's optimizer treats as unbound.
    """

    in_scope: set[str]
    bound: set[str]
    known: set[str]
    supplied: set[str] = field(default_factory=set)
    computed: set[str] = field(default_factory=set)

    def add_supplied(self, names: Collection[str]) -> None:
        self.in_scope.update(names)
        self.bound.update(names)
        self.known.update(names)
        self.supplied.update(names)


class _LookupPlanner:
    """A visitor of a query's syntax tree that edits the query's text.

    Attributes:
        values_block_variables: The variables for which the translated query has VALUES.
    """

    def __init__(
        self, parsed: ParsedSparql[Select], rewriter: SparqlTextRewriter, *, merges_graphs: bool = False
    ) -> None:
        self.values_block_variables: set[str] = set()
        self._parsed = parsed
        self._rewriter = rewriter
        self._merges_graphs = merges_graphs
        self._allows_lifting = _allows_lifting(parsed.syntax_tree)
        self._moved_block_offsets: set[int] = set()
        # A blank node cannot occur in two groups, but a variable can.
        names = unused_variable_names("blank", parsed.variable_names())
        self._variable_by_blank_node: dict[str, str] = defaultdict(lambda: f"?{next(names)}")

    def plan_select(self, select: Select, context: _GroupContext) -> set[str]:
        """Rewrite a query or a subquery, and return the variables that it binds."""
        where = select.written_where
        trailing = select.where.elements[1:] if select.has_trailing_values else []
        self.values_block_variables.update(*map(variables_in_scope, trailing))
        inner = context._replace(is_in_exists=False, projects_all_variables=select.star_text_span is not None)
        # A trailing VALUES applies after grouping, and the workaround for merged graphs would drop its repeated rows.
        movable_values = [] if select.is_aggregate or self._merges_graphs else trailing
        bound = self._plan_group(where, self._add_starts(where, inner), movable_values).bound
        for expression in select.expressions_outside_where:
            self._plan_expression(expression, context, bound)
        return {column.variable for column in select.columns} or bound

    def _add_starts(self, group: GroupGraphPattern, context: _GroupContext) -> _GroupContext:
        """Return the context for a group that is not joined with outer patterns."""
        return context._replace(starts=StartPatterns(group) if context.given is None and self._allows_lifting else None)

    def _plan_expression(self, expression: Expression, context: _GroupContext, bound: AbstractSet[str]) -> None:
        for group in expression.exists_patterns:
            self._plan_group(group, context._replace(given=frozenset(bound), starts=None, is_in_exists=True))

    def _plan_group(
        self, group: GroupGraphPattern, context: _GroupContext, trailing: Sequence[GroupElement] = ()
    ) -> _VariableState:
        elements = group.elements
        offsets = [*group.element_start_offsets, group.end_offset - 1]
        spans = {id(element): (offsets[number], offsets[number + 1]) for number, element in enumerate(elements)}
        if not (context.projects_all_variables or context.is_in_variable_graph):
            elements = rewrite_negations(elements, self._parsed, self._rewriter)
        filters = [element for element in elements if isinstance(element, Filter)]
        steps = _list_steps(elements)
        variables = _VariableState(set(), set(context.given or ()), set(context.given or ()))
        for number, step in enumerate(steps):
            span = spans[id(step[0])]
            is_first = not number
            if context.starts is not None:
                rest = [*(element for later in steps[number + 1 :] for element in later), *filters, *trailing]
                is_first &= not self._try_insert_seed(span[0], step, rest, context.starts, variables)
            if blocks := [element for element in step if isinstance(element, TriplesBlock)]:
                self._plan_triples(blocks, context, variables, is_first=is_first)
            elif not is_first and self._should_lift(step[0], context, variables):
                self._rewriter.insert_between(span[0], "LATERAL {")
                self._rewriter.insert_between(span[1], "}")
                self._plan_element(step[0], context._replace(given=frozenset(variables.bound), starts=None), variables)
            else:
                self._plan_element(step[0], context, variables)
            variables.in_scope.update(*map(variables_in_scope, step))
        for condition in filters:
            self._plan_expression(condition.expression, context, variables.bound)
        return variables

    def _try_insert_seed(
        self,
        offset: int,
        step: list[GroupElement],
        rest: list[GroupElement],
        starts: StartPatterns,
        variables: _VariableState,
    ) -> bool:
        """Try to insert a seed before a step that shares no variable with earlier steps. Return True on success."""
        if any(variables.in_scope & variables_in_scope(element) for element in step):
            return False
        rest = [
            item for item in rest if not (isinstance(item, Values) and item.start_offset in self._moved_block_offsets)
        ]
        seed = find_seed(step, rest, starts, self._rewriter)
        if seed is None:
            return False
        self._rewriter.insert_between(offset, seed.text)
        if (block := seed.moved_block) is not None:
            self._moved_block_offsets.add(block.start_offset)
            self._rewriter.replace(block.start_offset, block.end_offset, "VALUES ( ) { ( ) }")
        variables.add_supplied(seed.variables)
        return True

    def _should_lift(self, element: GroupElement, context: _GroupContext, variables: _VariableState) -> bool:
        if not self._allows_lifting or (context.given is None and context.starts is None):
            return False
        match element:
            case OptionalPattern(GroupGraphPattern([TriplesBlock([(str(subject), PredicatePath(), _)])])):
                if subject in variables.bound - variables.computed and not context.is_in_exists:
                    return False  # Oxigraph looks this up itself
        return _has_only_lookups(element, variables.known, variables.supplied) and can_lift(element, variables.in_scope)

    def _plan_element(self, element: GroupElement, context: _GroupContext, variables: _VariableState) -> None:
        """Rewrite the inside of an element other than triples, and record its variables."""
        match element:
            case OptionalPattern(group):
                if context.given is not None and not context.is_in_exists:
                    context = context._replace(given=frozenset(variables.bound))
                is_joined = context.starts is None or bool(variables.in_scope & variables_in_scope(group))
                inner = context._replace(starts=None) if is_joined else self._add_starts(group, context)
                self._plan_group(group, inner)
            case Minus(group):
                self._plan_group(group, self._add_starts(group, context))
            case UnionPattern() | NamedGraphPattern():
                if isinstance(element, NamedGraphPattern):
                    context = context._replace(is_in_variable_graph=isinstance(element.graph_name, str))
                if variables.known & list_variables(list_joined_triples([element])):
                    context = context._replace(starts=None)
                branches = [self._plan_group(group, context) for group in list_inner_groups(element)]
                variables.bound |= set.intersection(*[branch.bound for branch in branches])
                variables.known |= set.intersection(*[branch.known for branch in branches])
                variables.supplied |= set.intersection(*[branch.supplied for branch in branches])
                variables.computed.update(*[branch.computed for branch in branches])
            case SubSelect(select):
                self._plan_sub_select(select, context, variables)
            case Bind(expression, name):
                self._plan_expression(expression, context, variables.bound)
                variables.add_supplied({name})
                variables.computed.add(name)
            case Values(names, always_bound):
                self.values_block_variables |= names
                variables.add_supplied(always_bound)

    def _plan_sub_select(self, select: Select, context: _GroupContext, variables: _VariableState) -> None:
        if context.given is not None and not select.star_text_span:
            plain_columns = {column.variable for column in select.columns if column.expression is None}
            context = context._replace(given=context.given & plain_columns)
        columns = self.plan_select(select, context)
        variables.bound |= columns
        if select.limit is not None:
            variables.known |= columns

    def _plan_triples(
        self, blocks: list[TriplesBlock], context: _GroupContext, variables: _VariableState, *, is_first: bool
    ) -> None:
        """Rewrite triple patterns that only FILTERs separate, and record their variables."""
        triples = list(list_joined_triples(blocks))
        nodes = find_graph_nodes(triples)
        if paths := [triple for triple in triples if may_match_absent_constant(triple, nodes)]:
            # The translation will put VALUES for their variables into the place of these patterns.
            self.values_block_variables |= set() if context.is_in_exists else list_variables(paths)
        elif text := self._format_chains(triples, context, variables, is_first=is_first):
            replace_basic_graph_pattern(blocks, text, self._rewriter)
        for component in split_into_components(triples):
            names = list_variables(component)
            starts = [triple for triple in component if triple in (context.starts or ())]
            if names.isdisjoint(variables.bound) and not self._merges_graphs:
                self._rewriter.insert_between(blocks[0].start_offset, format_candidates(starts))
            if starts or names & variables.known:
                variables.known |= names
            variables.bound |= names

    def _format_chains(
        self, triples: list[Triple], context: _GroupContext, variables: _VariableState, *, is_first: bool
    ) -> str:
        """Write triple patterns as chains, or return an empty text if they are better left as they are."""
        is_lookup = self._allows_lifting and not is_first and can_look_up(triples, variables.known, variables.supplied)
        if context.given is None and (context.starts is None or not is_lookup):
            return ""
        has_blank_nodes = any(name.startswith("_:") for name in list_variables(triples))
        if has_blank_nodes and context.projects_all_variables and not context.is_in_exists:
            return ""
        if not can_chain(
            triples, variables.in_scope.difference(context.given or ()), is_in_exists=context.is_in_exists
        ):
            return ""
        format_blank_node = self._variable_by_blank_node.__getitem__
        # EXISTS can test each component separately.
        is_split = context.is_in_exists and not is_lookup
        components = split_into_components(triples, context.given or set()) if is_split else [triples]
        if len(components) == len(triples) and not is_lookup:
            return ""
        if len(components) == 1:
            return format_chain(triples, variables.bound, format_blank_node, is_first=is_first)
        chains = [
            format_chain(component, variables.bound, format_blank_node, is_first=True) for component in components
        ]
        return " ".join(f"{{ {chain} }}" for chain in chains)


def _list_steps(elements: Iterable[GroupElement]) -> list[list[GroupElement]]:
    """List the elements of a group without its FILTERs. Consecutive blocks of triples are one step."""
    steps: list[list[GroupElement]] = []
    for element in elements:
        if isinstance(element, TriplesBlock) and steps and isinstance(steps[-1][0], TriplesBlock):
            steps[-1].append(element)
        elif not isinstance(element, Filter):
            steps.append([element])
    return steps


def _has_only_lookups(parent: GroupElement, known: AbstractSet[str], supplied: AbstractSet[str]) -> bool:
    """Check that an element has inner groups, and that lookups from `known` variables reach all their patterns."""
    match parent:
        case NamedGraphPattern(str(name), GroupGraphPattern([first, *_])):
            if name not in known and not isinstance(first, TriplesBlock):
                return False  # Oxigraph would go through all graphs
    groups = list_inner_groups(parent)
    for group in groups:
        names = set(known)
        steps = [step for step in _list_steps(group.elements) if not isinstance(step[0], Bind | Values)]
        for step in steps:
            triples = list(list_joined_triples(step))
            is_triples = isinstance(step[0], TriplesBlock)
            if not (
                can_look_up(triples, names, supplied) if is_triples else _has_only_lookups(step[0], names, supplied)
            ):
                return False
            names |= list_variables(triples)
    return bool(groups)
