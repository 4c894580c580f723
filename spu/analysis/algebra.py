"""Walks a query's algebra to find its triple patterns, its certainly bound variables, and the keys of each pattern.

A *key* of a pattern is a variable on which a changed quad that matches the pattern agrees with every row that
it changes.
Keys are found from the inside out. The changed solutions of the pattern's own group contain the quad, so they
agree with
it on all variables of the pattern. Each enclosing operator then restricts the keys:

    A B, A UNION B     No restriction: a changed solution of A is part of the combined solution.
    A OPTIONAL B       A change in B changes solutions of A, so only the variables that A certainly binds remain.
    A MINUS B          Likewise. For both, A is only what precedes the keyword. In
                       `{ ?a :p ?b OPTIONAL { ?c :q ?b } ?c :r ?d }`, the only key of the :q pattern is ?b.
    A FILTER EXISTS B  Likewise, but A is the whole group.
    SELECT             The projected variables remain; with GROUP BY the group keys; with LIMIT or OFFSET none.

Keys are passed to the store as substitutions, which replace a variable everywhere. So a variable is *unsafe*
as a key if its
name also denotes something else, or if a part of the query in which it may be unbound would then see it bound.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from itertools import count, pairwise
from typing import TypeAlias

from triplewire.broker.sparql.tree import (
    VOLATILE_FUNCTIONS,
    Alternative,
    Bind,
    Closure,
    Constant,
    Element,
    Expression,
    Filter,
    Group,
    InGraph,
    Inverse,
    Link,
    Minus,
    Negated,
    Node,
    Optional,
    Path,
    Select,
    Sequence,
    Service,
    SubSelect,
    Triples,
    TripleTerm,
    Union,
    Values,
    is_counted,
    needs_quad,
)

from .outwards import Context, Level, Tie, tie
from .reasons import FullEvaluationReason

PathEnd: TypeAlias = "Node | None"
Place: TypeAlias = "str | Constant | None"
_ORDER_DEPENDENT_AGGREGATES = {
    "GROUP_CONCAT": FullEvaluationReason.GROUP_CONCAT,
    "SAMPLE": FullEvaluationReason.SAMPLE,
}
# For equal or rounded numbers the result depends on the order of evaluation, which differs with the keys.
_UNSTABLE_AGGREGATES = frozenset({"SUM", "AVG", "MIN", "MAX"})


_DEFAULT_GRAPH = Context()


@dataclass(slots=True)
class Pattern:
    """A triple pattern of a query shape, whose constants are still placeholders. It becomes a `PatternOccurrence`."""

    subject: Place
    predicate: Place
    object: Place
    context: Context
    keys: set[str] = field(default_factory=set)
    closure: bool = False
    existence: bool = False
    blank_subject: bool = False
    ends: tuple[str | None, ...] = ()  # of subject, predicate and object, including blank nodes
    around: list[Level] = field(default_factory=list)


@dataclass(slots=True)
class Found:
    """The patterns and variables of a group graph pattern, accumulated element by element."""

    patterns: list[Pattern] = field(default_factory=list)
    certain: set[str] = field(default_factory=set)
    visible: set[str] = field(default_factory=set)
    mentioned: set[str] = field(default_factory=set)
    unsafe: set[str] = field(default_factory=set)
    loose: set[str] = field(default_factory=set)  # used in an OPTIONAL, and not certainly bound before it
    filtered: set[str] = field(default_factory=set)  # used in the group's own filters
    needs_quad: bool = False  # every solution uses a quad of the active graph
    ties: list[Tie] = field(default_factory=list)  # from the triples that every solution matches
    reasons: dict[FullEvaluationReason, None] = field(default_factory=dict)
    volatile: dict[FullEvaluationReason, None] = field(default_factory=dict)
    has_select: bool = False
    fickle: bool = False  # two evaluations of the same group can differ, so they must not be compared
    varying: bool = False  # the same holds for the rows, because a sub-SELECT has such aggregates

    def take(self, part: Found, keys: set[str] | None = None) -> None:
        """Add the patterns and properties of a nested part. If `keys` is given, only those keys of its patterns remain."""
        if keys is not None:
            part.keep(keys)
        for pattern in part.patterns:
            pattern.around.append(Level(None, self.ties))
        self.patterns += part.patterns
        self.mentioned |= part.mentioned
        self.unsafe |= part.unsafe
        self.loose |= part.loose
        self.reasons.update(part.reasons)
        self.volatile.update(part.volatile)
        self.has_select |= part.has_select
        self.varying |= part.varying

    def keep(self, keys: set[str]) -> None:
        """Remove all keys but `keys` from the patterns collected so far."""
        scope = Level(frozenset(keys), ())
        for pattern in self.patterns:
            pattern.keys &= keys
            pattern.around.append(scope)

    def settle(self, outer_variables: Iterable[str] = ()) -> None:
        """Mark the variables of the group's filters as unsafe, unless the group or `outer_variables` certainly binds them."""
        self.unsafe |= self.filtered - self.certain - set(outer_variables)
        self.filtered = set()


class Reader:
    """Visitor of a query's syntax tree that collects its triple patterns and their keys."""

    def __init__(self) -> None:
        self._blank_node_counter = count()

    def query(self, select: Select) -> Found:
        """Analyze a whole query. The keys of its patterns need not be projected."""
        result = self._analyze_select(select, _DEFAULT_GRAPH, set(), is_sub_select=False)
        if select.form == "DESCRIBE":
            self._add_describe_patterns(select, result)
        return result

    @staticmethod
    def _add_describe_patterns(select: Select, result: Found) -> None:
        result.reasons[FullEvaluationReason.DESCRIBE] = None
        nodes = [node for node in select.described if isinstance(node, Constant)]
        if select.star is not None or len(nodes) < len(select.described):
            result.patterns.append(Pattern(None, None, None, _DEFAULT_GRAPH))
            return
        result.patterns += [Pattern(node, None, None, _DEFAULT_GRAPH) for node in nodes]
        # Oxigraph also describes objects that are blank nodes, and those cannot be known in advance.
        result.patterns.append(Pattern(None, None, None, _DEFAULT_GRAPH, blank_subject=True))

    def _analyze_select(
        self, select: Select, context: Context, outer_variables: set[str], *, is_sub_select: bool
    ) -> Found:
        """Analyze the WHERE clause and the solution modifiers of a query or sub-SELECT, but not its projection."""
        result = self._analyze_group(select.where, context, outer_variables)
        result.settle()
        functions, is_aggregate, keys = select.functions, select.is_aggregate, set(select.group_keys)
        # After grouping, an EXISTS sees only the group keys of a solution.
        bound_variables = result.certain & keys if is_aggregate else result.certain
        for expression in select.expressions:
            self._visit_expression(expression, result, context, outer_variables, bound_variables)
            result.settle()
        aliases = {item.variable for item in select.named if item.expression is not None}
        result.unsafe |= aliases
        result.mentioned |= aliases
        if select.reduced:
            result.reasons[FullEvaluationReason.REDUCED] = None
        if select.sliced:
            result.reasons[FullEvaluationReason.SLICE] = None
        for function, reason in _ORDER_DEPENDENT_AGGREGATES.items():
            if function in functions:
                result.reasons[reason] = None
        result.fickle = bool(functions & _UNSTABLE_AGGREGATES)
        result.varying |= result.fickle and is_sub_select
        if is_aggregate:
            if select.values_after:
                result.reasons[FullEvaluationReason.VALUES_AFTER_AGGREGATE] = None
            if not keys and not is_sub_select:
                result.reasons[FullEvaluationReason.UNGROUPED_AGGREGATE] = None
            result.keep(keys)
            result.certain &= keys
            result.needs_quad = result.needs_quad and select.grouped
        if select.sliced:
            result.keep(set())
        result.has_select |= is_sub_select
        return result

    # --- groups -------------------------------------------------------------------------------------------------

    def _analyze_group(self, group: Group, context: Context, outer_variables: set[str]) -> Found:
        """Analyze a group graph pattern. `outer_variables` holds the variable of an enclosing GRAPH, which is always bound."""
        result = Found(certain=set(outer_variables))
        filters: list[Expression] = []
        for element in group.elements:
            if isinstance(element, Filter):
                filters.append(element.expression)
            else:
                self._element(element, result, context, outer_variables)
        for expression in filters:
            self._visit_expression(expression, result, context, outer_variables)
        return result

    def _visit_expression(
        self,
        expression: Expression,
        result: Found,
        context: Context,
        outer_variables: set[str],
        bound_variables: set[str] | None = None,
    ) -> None:
        """Add an expression's variables and EXISTS patterns, which join on `bound_variables` or all certain variables."""
        bound_variables = result.certain if bound_variables is None else bound_variables
        result.mentioned |= expression.variables
        result.filtered |= expression.variables
        result.volatile.update(
            {
                FullEvaluationReason[function]: None
                for function in sorted(expression.functions & VOLATILE_FUNCTIONS)
            }
        )
        for group in expression.groups:
            part = self._analyze_group(group, context, outer_variables)
            part.settle(bound_variables)
            result.unsafe |= part.mentioned - bound_variables
            result.take(part, bound_variables)

    def _element(self, element: Element, result: Found, context: Context, outer_variables: set[str]) -> None:  # noqa: C901 - one case for each kind of element
        match element:
            case Triples(items):
                for subject, path, object_ in items:
                    self._visit_triple(subject, path, object_, result, context)
            case Bind(expression, variable):
                self._visit_expression(expression, result, context, outer_variables)
                result.settle()
                result.visible.add(variable)
                result.mentioned.add(variable)
                result.unsafe.add(variable)
            case Optional(group):
                part = self._analyze_group(group, context, outer_variables)
                part.settle(result.certain)
                result.unsafe |= part.mentioned - result.certain
                result.loose |= part.mentioned - result.visible - result.certain
                result.take(part, result.certain)
                result.visible |= part.visible
            case Minus(group):
                part = self._analyze_group(group, context, outer_variables)
                part.settle()
                result.unsafe |= part.mentioned - (result.certain & part.certain)
                if not (result.certain & part.certain) - outer_variables:
                    # With a key substituted on both sides, the store would remove rows that share no other
                    # variable.
                    result.reasons[FullEvaluationReason.DISJOINT_MINUS] = None
                result.take(part, result.certain)
            case Union(groups):
                self._visit_union(groups, result, context, outer_variables)
            case InGraph():
                self._visit_graph(element, result)
            case Values(variables, certain):
                result.visible |= variables
                result.mentioned |= variables
                result.certain |= certain
            case Service(variables):
                result.volatile[FullEvaluationReason.SERVICE] = None
                result.visible |= variables
                result.mentioned |= variables
                result.unsafe |= variables
            case SubSelect(select):
                self._visit_sub_select(select, result, context, outer_variables)
            case _:
                raise AssertionError("FILTER is handled at the end of its group, and LATERAL is not analyzed")

    def _visit_union(
        self, groups: list[Group], result: Found, context: Context, outer_variables: set[str]
    ) -> None:
        parts = [self._analyze_group(group, context, outer_variables) for group in groups]
        for part in parts:
            part.settle()
            result.take(part)
            result.visible |= part.visible
        if len(parts) == 1:
            result.ties += parts[0].ties
        result.certain |= set.intersection(*(part.certain for part in parts))
        result.needs_quad |= all(part.needs_quad for part in parts)

    def _visit_graph(self, element: InGraph, result: Found) -> None:
        name = element.name
        if isinstance(name, Constant):
            context, outer_variables = Context("one", name), set[str]()
        else:
            context, outer_variables = Context("each", None, name), {name}
        part = self._analyze_group(element.group, context, outer_variables)
        if isinstance(name, str) and (name in part.mentioned or part.has_select):
            # Either the name is also used inside, and the two are only joined at the end of the group, or there is
            # a sub-SELECT, in whose rows Oxigraph leaves the variable unbound.
            context, outer_variables = Context("each"), set()
            part = self._analyze_group(element.group, context, outer_variables)
            part.unsafe.add(name)
        part.settle()
        if not part.needs_quad:
            part.patterns.append(Pattern(None, None, None, context, set(outer_variables), existence=True))
            if isinstance(name, str):
                # If a graph name is substituted, the store does not check that the graph exists.
                part.unsafe.add(name)
        result.take(part)
        result.ties += part.ties
        result.certain |= part.certain
        result.visible |= part.visible
        if isinstance(name, str):
            if not part.has_select:
                result.certain.add(name)
            result.visible.add(name)
            result.mentioned.add(name)

    def _visit_sub_select(
        self, select: Select, result: Found, context: Context, outer_variables: set[str]
    ) -> None:
        part = self._analyze_select(select, context, outer_variables, is_sub_select=True)
        projected = {item.variable for item in select.items if item.expression is None}
        columns = {item.variable for item in select.items}
        if select.star is not None:
            projected = columns = {name for name in part.visible if not name.startswith("_:")}
        # Substituting a variable that may be unbound inside would change the grouping or the removal of duplicates.
        part.unsafe |= part.mentioned - (projected & part.certain)
        if select.sliced:
            part.unsafe |= columns
        result.take(part, projected)
        result.certain |= part.certain & projected
        result.visible |= columns
        result.mentioned |= columns
        result.needs_quad |= part.needs_quad

    # --- triples and paths --------------------------------------------------------------------------------------

    def _visit_triple(
        self, subject: Node, path: Path, object_: Node, result: Found, context: Context
    ) -> None:
        names = _node_variables(subject) | _node_variables(object_)
        if isinstance(path, Link) and isinstance(path.predicate, str):
            names.add(path.predicate)
        result.certain |= names
        result.visible |= names
        result.mentioned |= names
        result.needs_quad |= needs_quad(path)
        for end in (subject, object_):
            # Substituting a literal as the subject of a triple term makes the store fail, not return no rows.
            if isinstance(end, TripleTerm):
                result.unsafe |= end.variables
        for first, step, last in self._steps(path, subject, object_):
            result.ties += tie(first, step, last, context)
            self._path(step, first, last, result, context)

    def _steps(
        self, path: Path, subject: PathEnd, object_: PathEnd
    ) -> Iterator[tuple[PathEnd, Path, PathEnd]]:
        """Yield the steps of a sequence path in forward direction, with new blank nodes between them."""
        match path:
            case Inverse(inner):
                yield from self._steps(inner, object_, subject)
            case Sequence(steps):
                nodes = [subject, *(self._new_blank_node() for _ in steps[1:]), object_]
                for step, (first, last) in zip(steps, pairwise(nodes), strict=True):
                    yield from self._steps(step, first, last)
            case _:
                yield subject, path, object_

    def _new_blank_node(self) -> str:
        """Return a blank node label that cannot occur in a query."""
        return f"_:/{next(self._blank_node_counter)}"

    def _path(self, path: Path, subject: PathEnd, object_: PathEnd, result: Found, context: Context) -> None:  # noqa: C901 - one case for each kind of path
        if is_counted(path):
            result.unsafe |= {end for end in (subject, object_) if isinstance(end, str)}
        match path:
            case Link(predicate):
                self._add_pattern(subject, predicate, object_, result, context)
            case Inverse() | Sequence():
                for first, step, last in self._steps(path, subject, object_):
                    self._path(step, first, last, result, context)
            case Alternative(paths):
                for inner in paths:
                    self._path(inner, subject, object_, result, context)
            case Negated(forward, backward):
                if forward:
                    self._add_pattern(subject, None, object_, result, context)
                if backward:
                    self._add_pattern(object_, None, subject, result, context)
            case Closure(inner, zero):
                self._visit_closure(inner, subject, object_, result, context)
                if zero:
                    self._add_zero_length_patterns(subject, object_, result, context)

    def _visit_closure(
        self, inner: Path, subject: PathEnd, object_: PathEnd, result: Found, context: Context
    ) -> None:
        """Add the patterns of a repeated path. The ends of a changed match are reached by repeating the path from the quad."""
        part = Found()
        first, last = self._new_blank_node(), self._new_blank_node()
        self._path(inner, first, last, part, context)
        repetition = Closure(inner, zero=True)
        edges = [*tie(subject, repetition, first, context), *tie(last, repetition, object_, context)]
        for pattern in part.patterns:
            pattern.keys, pattern.closure = set(), True
            pattern.around = [Level(None, edges), Level(None, result.ties)]
        result.patterns += part.patterns

    @staticmethod
    def _add_zero_length_patterns(
        subject: PathEnd, object_: PathEnd, result: Found, context: Context
    ) -> None:
        """Add patterns for a zero-length path, which matches every node of the graph, and a constant only if it is a node."""
        ends = [end for end in (subject, object_) if isinstance(end, Constant)]
        if not ends:
            result.patterns.append(Pattern(None, None, None, context, closure=True))
        for end in ends:
            result.patterns.append(Pattern(end, None, None, context, closure=True))
            result.patterns.append(Pattern(None, None, end, context, closure=True))

    @staticmethod
    def _add_pattern(
        subject: PathEnd, predicate: Place, object_: PathEnd, result: Found, context: Context
    ) -> None:
        first, last = _place(subject), _place(object_)
        keys = {term for term in (first, predicate, last) if isinstance(term, str)}
        if context.variable is not None:
            keys.add(context.variable)
        names = tuple(end if isinstance(end, str) else None for end in (subject, predicate, object_))
        scopes = [Level(None, result.ties)]
        result.patterns.append(Pattern(first, predicate, last, context, keys, ends=names, around=scopes))


def _node_variables(node: Node) -> set[str]:
    if isinstance(node, TripleTerm):
        return set(node.variables)
    return {node} if isinstance(node, str) else set()


def _place(end: PathEnd) -> Place:
    return None if isinstance(end, TripleTerm) or (isinstance(end, str) and end.startswith("_:")) else end
