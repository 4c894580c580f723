"""The plan of a query: rules, and the operators between them. Equal plans compare equal, and are shared.

A rule's variables are numbered *slots*. A slot holds a term, or None for an unbound SPARQL variable. Items that have a
slot in common are joined on it, and for them None is a value like any other. The planner has already spelled out what
SPARQL's unbound variables mean. So the items of a body can run in any order in which their inputs are known.

Constants and parameters are negative slots.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import TypeAlias

from pyoxigraph import NamedNode

from triplewire.broker.model import Row, Term
from triplewire.spu.analysis.clock import NowComparison
from triplewire.spu.analysis.occurrence import GraphSet

from .operators.ranked_window import WindowSpec

Slot: TypeAlias = int

INSTANCE: Slot = -1  # holds the `ParameterRow` that a solution belongs to
UNBOUND: Slot = -2  # the constant None


@dataclass(frozen=True, slots=True)
class Call:
    """A function or an operator, named as in SPARQL, with its arguments."""

    name: str
    arguments: tuple[Expression, ...]


Expression: TypeAlias = Slot | Call


# --- tables -----------------------------------------------------------------------------------------------------------


class GraphMode(Enum):
    """The way in which a table combines the triples of its graphs."""

    MERGE = auto()  # a triple is in the table once
    UNION = auto()  # once for each graph that has it, as in Oxigraph's union default graph
    EACH = auto()  # the graph's name is the table's last column


@dataclass(frozen=True, slots=True)
class QuadSource:
    """The quads of one predicate, or of all if `predicate` is None.

    The columns are the subject and the object, then the predicate if it is not fixed, then the graph in `EACH` mode.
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
    """The distinct pairs of terms that a path links, followed by the graph if its links have that column.

    A path that `can_be_empty` links every term with itself, so a lookup must know one end, and the graph.
    """

    path: Path
    can_be_empty: bool


@dataclass(frozen=True, slots=True)
class ValuesSource:
    """The rows of a VALUES block."""

    rows: tuple[Row, ...]


@dataclass(frozen=True, slots=True)
class OperatorSource:
    """The rows of the plan's operator with this number, for one instance. Its first columns are a key."""

    number: int
    key_count: int
    estimated_row_count: int


Source: TypeAlias = QuadSource | PathSource | ValuesSource | OperatorSource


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
class Lookup:
    """The rows of a table, with one slot for each column."""

    source: Source
    slots: tuple[Slot, ...]


@dataclass(frozen=True, slots=True)
class ParameterLookup:
    """The subscribed instances, which give `INSTANCE` and the parameters their values. Every rule has this item."""


@dataclass(frozen=True, slots=True)
class Equal:
    """Two slots that have the same value. Either gives its value to the other."""

    left: Slot
    right: Slot


@dataclass(frozen=True, slots=True)
class Compute:
    """A slot that has the value of an expression, or None if the expression fails."""

    target: Slot
    expression: Expression


@dataclass(frozen=True, slots=True)
class Filter:
    """A condition that a solution must meet."""

    expression: Expression


@dataclass(frozen=True, slots=True)
class TimeTest:
    """A slot that has the result of comparing the timestamp in another slot with NOW().

    `comparison` says the same as `expression`, if Python can compute it for ordinary timestamps.
    """

    target: Slot
    timestamp: Slot
    expression: Call
    comparison: NowComparison | None


@dataclass(frozen=True, slots=True)
class Union:
    """The solutions of all branches. Only `slots` are shared with the rest of the rule."""

    branches: tuple[Body, ...]
    slots: tuple[Slot, ...]


@dataclass(frozen=True, slots=True)
class Exists:
    """A slot that says whether `body` has a solution for the values of `slots`, which it shares with the rule."""

    target: Slot
    body: Body
    slots: tuple[Slot, ...]


@dataclass(frozen=True, slots=True)
class Distinct:
    """The values of `slots` for which `body` has a solution, each once."""

    body: Body
    slots: tuple[Slot, ...]


Item: TypeAlias = Lookup | ParameterLookup | Equal | Compute | Filter | TimeTest | Union | Exists | Distinct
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
        case Compute(target, expression):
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


def walk_items(body: Iterable[Item]) -> Iterator[Item]:
    """Yield the items of a body, and all that are nested in them."""
    for item in body:
        yield item
        for inner in list_inner_bodies(item):
            yield from walk_items(inner)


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
    """Aggregates for each group. A row of the rule has the group's keys, and then the arguments.

    `calls` has each function's name and the number of its argument, or None for `*`. A row of the operator has the
    keys, and then one value for each call.
    """

    key_count: int
    calls: tuple[tuple[str, int | None], ...]

    @property
    def chooses_freely(self) -> bool:
        """Whether an aggregate has a choice: of the order in which it adds doubles, or between `1` and `1.0`."""
        return not all(function.startswith("COUNT") for function, _ in self.calls)


@dataclass(frozen=True, slots=True)
class DistinctStage(_Stage):
    """The rule's rows, each once."""


@dataclass(frozen=True, slots=True)
class RankingStage(_Stage):
    """The rows at some positions of an order. A row of the rule has the columns, and then the sort keys."""

    window: WindowSpec

    @property
    def chooses_freely(self) -> bool:
        """True, because any of the rows that tie at an end of the window may be in it."""
        return True


@dataclass(frozen=True, slots=True)
class ConstructStage(_Stage):
    """The triples of a template. A row of the rule has the template's variables, which `template_tokens` numbers."""

    template_tokens: tuple[str, ...]


Stage: TypeAlias = AggregateStage | DistinctStage | RankingStage | ConstructStage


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
        """Check whether a query to the store gives the first rows of a rule. Otherwise the rule itself must run."""
        return rule.reads(QuadSource, PathSource) and not self.depends_on_choice(rule)

    def list_lookups(self) -> list[Lookup]:
        """List the lookups of all rules."""
        return [item for rule in self.rules for item in walk_items(rule.body) if isinstance(item, Lookup)]
