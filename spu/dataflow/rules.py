"""The data types of a plan: rules, and the operators between them. Plans are immutable, and compare by value.

A *rule* has a *body* and a *head*. The body is a tuple of *items*, such as lookups in tables and filters. A *solution*
of the body gives a value to each variable so that all items hold. The head lists the variables whose values form the
rule's row for that solution.

Variables and constants are both represented by integers, called *slots*:

    0, 1, 2, ...    variables, including those that the planner adds for intermediate values
    -1              `INSTANCE`, the subscribed instance to which a solution belongs
    -2              `UNBOUND`, the constant None
    -3, -4, ...     the constants (`Plan.constants`) and the parameters (`Plan.parameters`), in any order

So `slot < 0` tests whether a slot has one fixed value for a given instance. For example, the query `SELECT ?s { ?s
:value ?v FILTER(?v > 30) }` has the slot 0 for ?s, 1 for ?v, and -3 for the parameter 30:

    Rule(body=(Lookup(QuadSource(:value, ...), (0, 1)), Filter(Call(">", (1, -3)))), head=(0,))

A variable's slot holds an RDF term, or None if the variable is unbound. Items that have a slot in common are joined on
it by plain equality, so None equals only None. The planner has already translated SPARQL's rules for unbound variables
into explicit items. The items of a body can therefore run in any order in which their inputs are known.

A *source* describes a table, and a *stage* describes an operator together with the rule that feeds it. The objects that
hold their data at run time are in `tables`, `paths` and `operators`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field, replace
from enum import Enum, auto
from typing import TypeAlias

from pyoxigraph import NamedNode

from triplewire.broker.model import Term
from triplewire.broker.sparql.tree import COMPARISONS
from triplewire.spu.analysis.clock import NowComparison
from triplewire.spu.analysis.occurrence import GraphSet
from triplewire.spu.computed_times import Summand

from .operators.ranked_window import WindowSpec

Slot: TypeAlias = int

INSTANCE: Slot = -1  # holds the `ParameterRow` that a solution belongs to
UNBOUND: Slot = -2  # the constant None
IN_LIST = "IN LIST"  # the name of the `Call` for IN whose second argument is a parameter with a `WatchList`


@dataclass(frozen=True, slots=True)
class Call:
    """A call of a function or an operator. `name` is spelled as in SPARQL, such as "STRLEN", ">" or "NOT IN"."""

    name: str
    arguments: tuple[Expression, ...]


Expression: TypeAlias = Slot | Call

NOW = Call("NOW", ())


# --- tables -----------------------------------------------------------------------------------------------------------


class GraphMode(Enum):
    """The way in which a table combines the triples of its graphs."""

    MERGE = auto()  # a triple is in the table once
    UNION = auto()  # once for each graph that has it, as in Oxigraph's union default graph
    EACH = auto()  # the graph's name is the table's last column


@dataclass(frozen=True, slots=True)
class QuadSource:
    """A table of the quads in `graphs` that have one predicate, or any predicate if `predicate` is None.

    The columns are `(subject, object[, predicate][, graph])`. The predicate is a column only if it is not fixed, and
    the graph only in `EACH` mode. DESCRIBE sets `has_only_blank_objects` to follow only the links to blank nodes.
    """

    predicate: NamedNode | None
    graphs: GraphSet
    mode: GraphMode
    has_only_blank_objects: bool = False

    def __hash__(self) -> int:
        return hash((self.predicate, self.graphs.named_graphs))  # each step of a path needs it, so it is kept short


@dataclass(frozen=True, slots=True)
class Link:
    """One step of a path, along the quads of `source` that have none of the `excluded_predicates`."""

    source: QuadSource
    is_backwards: bool = False
    excluded_predicates: frozenset[Term] = frozenset()


@dataclass(frozen=True, slots=True)
class Chain:
    """Paths that are followed one after another."""

    paths: tuple[Path, ...]


@dataclass(frozen=True, slots=True)
class Choice:
    """Alternative paths."""

    paths: tuple[Path, ...]


@dataclass(frozen=True, slots=True)
class Repetition:
    """A path with `*`, `+` or `?`."""

    path: Path
    allows_zero_length: bool
    is_transitive: bool


Path: TypeAlias = Link | Chain | Choice | Repetition


@dataclass(frozen=True, slots=True)
class PathSource:
    """A table of the distinct pairs of terms that a property path links.

    The columns are `(start, end[, graph])`. The graph is a column if the path's links are in `EACH` mode.
    `can_be_empty` means that the path also matches with length zero, like `:p*`. Such a path links every term with
    itself, so a lookup must know one end, and the graph.
    """

    path: Path
    can_be_empty: bool


@dataclass(frozen=True, slots=True)
class MergedSource:
    """A table of the terms that a path reaches from any of several sources (`roots/rules.py`).

    The columns are `(term, *parameters)`, with the parameters that decide the sources. With `tests_absence`, the table
    instead has the row `(*parameters)` if those have no such search, and a lookup must know all columns.
    """

    path: Lookup
    tests_absence: bool = False


@dataclass(frozen=True, slots=True)
class ValuesSource:
    """A table of the rows of the instances' watch lists, for VALUES or for an IN with only IRIs and strings.

    The columns are `(list, *terms)`. The slot of the first column is the parameter that has the `WatchList`.
    """


@dataclass(frozen=True, slots=True)
class OperatorSource:
    """A table of the rows that one of the plan's operators has for the current instance.

    Attributes:
        number: The operator's index in `Plan.stages`.
        key_count: The number of leading columns that form a key: an aggregate's group keys, or else all columns.
        estimated_row_count: A guess at the table's size, for ordering joins.
    """

    number: int
    key_count: int
    estimated_row_count: int


@dataclass(frozen=True, slots=True)
class ChangedRowsSource:
    """A table of the weighted rows that a join is given. Only a join that starts at a constant looks them up."""


Source: TypeAlias = QuadSource | PathSource | MergedSource | ValuesSource | OperatorSource | ChangedRowsSource


def list_links(path: Path) -> list[Link]:
    """List all steps that occur in a path."""
    match path:
        case Link():
            return [path]
        case Repetition(inner):
            return list_links(inner)
    return [link for part in path.paths for link in list_links(part)]


def reverse_path(path: Path) -> Path:
    """Return the path that links the same terms in the opposite direction."""
    match path:
        case Link(source, is_backwards, excluded_predicates):
            return Link(source, not is_backwards, excluded_predicates)
        case Chain(paths):
            return Chain(tuple(map(reverse_path, reversed(paths))))
        case Choice(paths):
            return Choice(tuple(map(reverse_path, paths)))
    return Repetition(reverse_path(path.path), path.allows_zero_length, path.is_transitive)


# --- items ------------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class TimeWindow:
    """The condition that the term in a lookup's `event_column` has a time in `time_source`, at most `length_ns` ago."""

    event_column: int
    time_source: QuadSource
    length_ns: int


@dataclass(frozen=True, slots=True)
class Lookup:
    """An item that matches the rows of a table. `slots` has one slot for each of the table's columns.

    If `window` is set, other items of the body reject the rows outside that window, so the lookup may skip them.
    """

    source: Source
    slots: tuple[Slot, ...]
    window: TimeWindow | None = None


@dataclass(frozen=True, slots=True)
class ParameterLookup:
    """An item that matches the subscribed instances, and gives `INSTANCE` and the parameters their values.

    The planner never creates this item. `CompiledRule` appends it to the body of every rule.
    """


@dataclass(frozen=True, slots=True)
class Equal:
    """An item that requires two slots to have the same value. If only one is known, it gives its value to the other."""

    left: Slot
    right: Slot


@dataclass(frozen=True, slots=True)
class Compute:
    """An item that sets `target` to the value of an expression, or to None if the expression fails."""

    target: Slot
    expression: Expression


@dataclass(frozen=True, slots=True)
class Filter:
    """An item that keeps only the solutions for which an expression is true."""

    expression: Expression


@dataclass(frozen=True, slots=True)
class TimeTest:
    """An item that sets `target` to the result of comparing the value of the slot `timestamp` with NOW().

    Unlike a `Compute`, this item can change without a write. `expression` is the comparison as the query has it.
    `comparison` is a simplified form that Python can compute for ordinary timestamps, or None if there is none.
    """

    target: Slot
    timestamp: Slot
    expression: Call
    comparison: NowComparison | None


@dataclass(frozen=True, slots=True)
class Deadlines:
    """The number of a `DeadlineStage`, and the slots for the columns of its due rows."""

    stage_number: int
    slots: tuple[Slot, ...]


@dataclass(frozen=True, slots=True)
class TimedCompute:
    """An item like `Compute` whose expression calls NOW(), so that it can change without a write.

    The expression is either a comparison of sums, which can change for the due rows of `deadlines`, or a function of
    the calendar, such as `HOURS(NOW())`, which has no variables.
    """

    target: Slot
    expression: Call
    deadlines: Deadlines | None = None

    @property
    def is_comparison(self) -> bool:
        """Whether the expression compares a computed time with NOW()."""
        return self.expression.name in COMPARISONS


@dataclass(frozen=True, slots=True)
class Union:
    """An item that has the solutions of all its branches. Only `slots` are shared with the rest of the rule."""

    branches: tuple[Body, ...]
    slots: tuple[Slot, ...]


@dataclass(frozen=True, slots=True)
class Exists:
    """An item that sets `target` to true or false, depending on whether `body` has a solution.

    `slots` are the slots that `body` shares with the rest of the rule. They must have values before the test runs.
    """

    target: Slot
    body: Body
    slots: tuple[Slot, ...]


@dataclass(frozen=True, slots=True)
class Distinct:
    """An item that has each combination of values of `slots` once, if `body` has any solution with those values."""

    body: Body
    slots: tuple[Slot, ...]


Item: TypeAlias = (
    Lookup | ParameterLookup | Equal | Compute | Filter | TimeTest | TimedCompute | Union | Exists | Distinct
)
Body: TypeAlias = tuple[Item, ...]


def walk_expression(expression: Expression) -> Iterator[Expression]:
    """Yield an expression and all its parts."""
    yield expression
    if isinstance(expression, Call):
        for argument in expression.arguments:
            yield from walk_expression(argument)


def list_expression_slots(expression: Expression) -> list[Slot]:
    """List the slots that an expression reads."""
    return [part for part in walk_expression(expression) if not isinstance(part, Call)]


def list_slots(item: Item) -> Iterable[Slot]:
    """List the slots that an item shares with the other items of its body. For `ParameterLookup`, only `INSTANCE`."""
    match item:
        case Lookup(OperatorSource(), slots):
            return (INSTANCE, *slots)
        case Lookup() | Union() | Distinct():
            return item.slots
        case Equal(left, right):
            return (left, right)
        case Compute(target, expression) | TimedCompute(target, expression):
            return (target, *list_expression_slots(expression))
        case Filter(expression):
            return list_expression_slots(expression)
        case TimeTest(target, timestamp):
            return (target, timestamp)
        case Exists(target, _, slots):
            return (target, *slots)
    return (INSTANCE,)


def list_inner_bodies(item: Item) -> tuple[Body, ...]:
    """List the bodies that are nested directly in an item."""
    if isinstance(item, Union):
        return item.branches
    return (item.body,) if isinstance(item, Exists | Distinct) else ()


def replace_inner_bodies(item: Item, convert: Callable[[Body], Body]) -> Item:
    """Return an item with the result of `convert` in place of each body that is nested directly in it."""
    if isinstance(item, Union):
        return replace(item, branches=tuple(map(convert, item.branches)))
    return replace(item, body=convert(item.body)) if isinstance(item, Exists | Distinct) else item


def walk_items(body: Iterable[Item]) -> Iterator[Item]:
    """Yield the items of a body, and all that are nested in them."""
    for item in body:
        yield item
        for inner in list_inner_bodies(item):
            yield from walk_items(inner)


def group_equal_slots(body: Body) -> dict[Slot, set[Slot]]:
    """Return, for each slot of an `Equal` at any depth, all slots with which it can share a term."""
    groups: dict[Slot, set[Slot]] = {}
    for item in walk_items(body):
        if isinstance(item, Equal) and UNBOUND not in {item.left, item.right}:
            slots = groups.get(item.left, {item.left}) | groups.get(item.right, {item.right})
            groups |= dict.fromkeys(slots, slots)
    return groups


# --- plans ------------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Rule:
    """A bag of rows: the values of the slots in `head`, for each solution of `body`."""

    body: Body
    head: tuple[Slot, ...]

    def reads(self, *kinds: type[Source]) -> bool:
        """Check whether the rule reads a table of one of these kinds."""
        return any(isinstance(item, Lookup) and isinstance(item.source, kinds) for item in walk_items(self.body))


@dataclass(frozen=True, slots=True)
class _Stage:
    """An operator, and the rule whose rows it takes."""

    rule: Rule

    @property
    def chooses_freely(self) -> bool:
        """Whether SPARQL allows the operator several results for the same rows, so that the store's can differ."""
        return False


@dataclass(frozen=True, slots=True)
class AggregateStage(_Stage):
    """A stage that computes aggregates for each group.

    A row of the rule is `(*keys, *arguments)`, and a row of the operator is `(*keys, *aggregates)`. For `SELECT ?room
    (AVG(?v) AS ?a) (COUNT(*) AS ?n) {...} GROUP BY ?room`, these are `(room, v)` and `(room, a, n)`, `key_count` is 1,
    and `calls` is `(("AVG", 0), ("COUNT", None))`.

    Attributes:
        key_count: The number of group keys.
        calls: For each aggregate, the function's name and the index of its argument, or None for `*`.
        separators: For each aggregate, the SEPARATOR. Only GROUP_CONCAT uses it.
    """

    key_count: int
    calls: tuple[tuple[str, int | None], ...]
    separators: tuple[str, ...] = ()

    @property
    def selects_from_past(self) -> bool:
        """Whether a window or a sub-SELECT can make a group a small part of the events that the store would read."""
        has_time = any(isinstance(item, TimeTest | TimedCompute) for item in walk_items(self.rule.body))
        return has_time or self.rule.reads(OperatorSource)

    @property
    def has_computed_key(self) -> bool:
        """Whether a key is the result of an expression, so that no index finds the solutions of one group."""
        items = list(walk_items(self.rule.body))
        computed = {item.target for item in items if isinstance(item, Compute)}
        for item in items:  # a union copies the variables of its branches
            if isinstance(item, Equal) and item.right in computed:
                computed.add(item.left)
        return not computed.isdisjoint(self.rule.head[: self.key_count])

    @property
    def chooses_freely(self) -> bool:
        """Whether an aggregate can choose a sample, the order of a text or of additions, or `1` instead of `1.0`."""
        return not all(function.startswith("COUNT") for function, _ in self.calls)


@dataclass(frozen=True, slots=True)
class AskStage(_Stage):
    """A stage that has one row, with a boolean for whether its rule has any."""


@dataclass(frozen=True, slots=True)
class DistinctStage(_Stage):
    """A stage that has each of its rule's rows once, for DISTINCT or for REDUCED."""

    is_reduced: bool = False

    @property
    def chooses_freely(self) -> bool:
        """Whether the query allows duplicates to remain."""
        return self.is_reduced


@dataclass(frozen=True, slots=True)
class SliceStage(_Stage):
    """A stage for LIMIT or OFFSET without ORDER BY. It has as many of its rule's rows as fall into `window`."""

    window: WindowSpec

    @property
    def chooses_freely(self) -> bool:
        """True, because any of the rows may be in the window."""
        return True


@dataclass(frozen=True, slots=True)
class RankingStage(_Stage):
    """A stage for ORDER BY with LIMIT or OFFSET, or for an ORDER BY of rows that the store would not have chosen.

    A row of the rule is `(*columns, *sort_keys)`. The operator has the `columns` of the rows that are in `window`.
    """

    window: WindowSpec

    @property
    def chooses_freely(self) -> bool:
        """True, because any of the rows that tie at an end of the window may be in it."""
        return True


@dataclass(frozen=True, slots=True)
class ConstructStage(_Stage):
    """A stage that fills in a CONSTRUCT template, and has each resulting triple once.

    A row of the rule has the values of the template's variables. `template_tokens` is the template's text, with the
    variables renamed to `?0`, `?1` and so on. It makes the plans of queries with different templates unequal.
    """

    template_tokens: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class DeadlineStage(_Stage):
    """A stage that finds the rows of its rule for which one of `comparisons` can flip when time has passed."""

    comparisons: tuple[tuple[Summand, ...], ...]


Stage: TypeAlias = (
    AggregateStage | AskStage | DistinctStage | SliceStage | RankingStage | ConstructStage | DeadlineStage
)


@dataclass(frozen=True, slots=True)
class Plan:
    """The rules and operators of all queries that differ only in their parameters and in the names of variables.

    Attributes:
        stages: The operators with their rules. A rule reads only earlier operators.
        output: The rule whose rows are the query's results.
        parameters: The slots of the constants in which the queries may differ.
        constants: The slots of the other constants, with their values.
        base_declaration: The BASE against which `IRI()` resolves.
    """

    stages: tuple[Stage, ...]
    output: Rule
    parameters: tuple[Slot, ...]
    constants: tuple[tuple[Slot, Term | None], ...]
    base_declaration: str
    _hash: int = field(init=False, repr=False, compare=False)

    def __post_init__(self) -> None:
        object.__setattr__(self, "_hash", hash((self.stages, self.output, self.constants)))

    def __hash__(self) -> int:
        return self._hash

    @property
    def rules(self) -> list[Rule]:
        """The rule of each stage, and then that of the results."""
        return [*(stage.rule for stage in self.stages), self.output]

    def depends_on_choice(self, rule: Rule) -> bool:
        """Check whether a rule reads an operator that chooses freely, directly or through other operators.

        The store might choose differently, so it must never be asked for the rows of such a rule.
        """
        lookups = [item for item in walk_items(rule.body) if isinstance(item, Lookup)]
        numbers = {lookup.source.number for lookup in lookups if isinstance(lookup.source, OperatorSource)}
        stages = [self.stages[number] for number in numbers]
        return any(stage.chooses_freely or self.depends_on_choice(stage.rule) for stage in stages)

    def is_loaded_by_store(self, rule: Rule) -> bool:
        """Check whether a rule's initial rows can come from a query to the store. If not, the rule must run."""
        return rule.reads(QuadSource, PathSource) and not self.depends_on_choice(rule)

    def list_lookups(self) -> list[Lookup]:
        """List the lookups of all rules."""
        return [item for rule in self.rules for item in walk_items(rule.body) if isinstance(item, Lookup)]
