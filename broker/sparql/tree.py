"""The syntax tree of queries and updates, as `parser` builds it.

The tree keeps the structure of the text: `{ {A} B }` is not simplified, and `start` and `end` are offsets in the text, so
that parts can be replaced. In patterns a variable is its name, and a blank node is a name that begins with `_:`.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import TypeAlias

from triplewire.broker.namespaces import RDF, XSD

RDF_TYPE = f"<{RDF}type>"
AGGREGATES = frozenset({"COUNT", "SUM", "MIN", "MAX", "AVG", "SAMPLE", "GROUP_CONCAT"})
# Functions that give another value each time they are called.
VOLATILE_FUNCTIONS = frozenset({"RAND", "UUID", "STRUUID", "BNODE"})
# Each comparison operator with its operands swapped.
MIRRORED_OPERATORS = {"<": ">", "<=": ">=", ">": "<", ">=": "<=", "=": "="}


class Feature(Enum):
    """Syntax beyond SPARQL 1.1, which not every analysis supports."""

    LATERAL = auto()
    REIFIER = auto()  # `<< >>`, `~` and `{| |}`
    TRIPLE_TERM = auto()


# --- terms and property paths -----------------------------------------------------------------------------------------


class TermKind(Enum):
    """The syntactic kind of a constant."""

    IRI = auto()
    STRING = auto()  # with or without a language tag or a datatype
    NUMBER = auto()
    BOOLEAN = auto()
    TRIPLE = auto()


@dataclass(frozen=True, slots=True)
class Constant:
    """An RDF term. `text` is its normal spelling, with absolute IRIs.

    If a shape was parsed and the term is one of its constants, `slot` is the constant's number, and `text` has a placeholder.
    Terms that the syntax implies, such as the `rdf:first` of a collection, have the offsets -1.
    """

    kind: TermKind
    text: str
    start: int = -1
    end: int = -1
    slot: int | None = None
    suffix: str = ""  # of a string: `@language` or `^^<datatype>`


@dataclass(frozen=True, slots=True)
class TripleTerm:
    """A triple term that is not a fixed constant."""

    variables: frozenset[str]


Node: TypeAlias = str | Constant | TripleTerm


@dataclass(frozen=True, slots=True)
class Link:
    """One predicate: a constant or a variable."""

    predicate: str | Constant


@dataclass(frozen=True, slots=True)
class Inverse:
    """The path `^path`."""

    path: Path


@dataclass(frozen=True, slots=True)
class Sequence:
    """The path `path/path`."""

    steps: tuple[Path, ...]


@dataclass(frozen=True, slots=True)
class Alternative:
    """The path `path|path`."""

    paths: tuple[Path, ...]


@dataclass(frozen=True, slots=True)
class Closure:
    """One of the paths `path*`, `path+` and `path?`."""

    path: Path
    allows_zero_length: bool


@dataclass(frozen=True, slots=True)
class Negated:
    """A negated property set, `!(p|^q)`, and the directions in which it matches other predicates."""

    forward: bool
    backward: bool


Path: TypeAlias = Link | Inverse | Sequence | Alternative | Closure | Negated
Triple: TypeAlias = tuple[Node, Path, Node]


def is_sequence(path: Path) -> bool:
    """Check whether a path only chains predicates, in either direction, and so equals a join of triple patterns."""
    match path:
        case Link():
            return True
        case Inverse(inner):
            return is_sequence(inner)
        case Sequence(parts):
            return all(map(is_sequence, parts))
    return False


def needs_quad(path: Path) -> bool:
    """Check whether every match of a path uses at least one quad."""
    match path:
        case Closure(inner, zero):
            return not zero and needs_quad(inner)
        case Inverse(inner):
            return needs_quad(inner)
        case Sequence(parts):
            return any(map(needs_quad, parts))
        case Alternative(parts):
            return all(map(needs_quad, parts))
    return True


def has_binding_dependent_count(path: Path) -> bool:
    """Check whether Oxigraph yields a path's pair of ends once if both are bound, but once for each route otherwise."""
    match path:
        case Negated():
            return True
        case Inverse(inner):
            return has_binding_dependent_count(inner)
        case Sequence(parts):
            return any(map(has_binding_dependent_count, parts))
    return False


def is_plain_triple(triple: Triple) -> bool:
    """Check that a triple pattern has neither a property path nor a triple term with variables."""
    return isinstance(triple[1], Link) and not any(isinstance(node, TripleTerm) for node in triple)


def variables_of(triple: Triple) -> set[str]:
    """Collect the variables and blank nodes of a triple pattern."""
    subject, path, object_ = triple
    names: set[str] = set()
    for node in (subject, object_, path.predicate if isinstance(path, Link) else subject):
        if isinstance(node, str):
            names.add(node)
        elif isinstance(node, TripleTerm):
            names |= node.variables
    return names


# --- expressions ------------------------------------------------------------------------------------------------------


@dataclass(slots=True, eq=False)
class Expression:
    """The base class of expressions. The offsets include any round brackets around the expression."""

    start: int = field(kw_only=True, default=-1)
    end: int = field(kw_only=True, default=-1)

    @property
    def children(self) -> tuple[Expression, ...]:
        """The operands or arguments."""
        return ()

    def subexpressions(self) -> Iterator[Expression]:
        """Yield all subexpressions and then the expression itself, without entering the pattern of an EXISTS."""
        for child in self.children:
            yield from child.subexpressions()
        yield self

    @property
    def variables(self) -> set[str]:
        """The names of the expression's variables, outside EXISTS."""
        return {part.name for part in self.subexpressions() if isinstance(part, Variable)}

    @property
    def functions(self) -> set[str]:
        """The names of the functions and aggregates that the expression calls, outside EXISTS."""
        return {part.name for part in self.subexpressions() if isinstance(part, Call)}

    @property
    def exists_groups(self) -> list[Group]:
        """The patterns of the expression's EXISTS and NOT EXISTS."""
        return [part.group for part in self.subexpressions() if isinstance(part, Exists)]

    def conjuncts(self) -> Iterator[Expression]:
        """Yield the operands of `&&`, however they are bracketed; or the expression itself."""
        if isinstance(self, Operation) and self.operators[0] == "&&":
            for operand in self.operands:
                yield from operand.conjuncts()
        else:
            yield self


@dataclass(slots=True, eq=False)
class Variable(Expression):
    """A variable. The name has no `?` or `$`."""

    name: str


@dataclass(slots=True, eq=False)
class Term(Expression):
    """An IRI or a literal."""

    constant: Constant


@dataclass(slots=True, eq=False)
class Unary(Expression):
    """An operand after `!`, `+` or `-`."""

    operator: str
    operand: Expression

    @property
    def children(self) -> tuple[Expression, ...]:
        """The operand."""
        return (self.operand,)


@dataclass(slots=True, eq=False)
class Operation(Expression):
    """Operands joined by binary operators of one precedence, which apply from left to right."""

    operators: tuple[str, ...]
    operands: tuple[Expression, ...]

    @property
    def children(self) -> tuple[Expression, ...]:
        """The operands."""
        return self.operands


@dataclass(slots=True, eq=False)
class Call(Expression):
    """A call of a function or an aggregate. The name is a keyword in upper case, or an IRI in angle brackets.

    `IN`, `NOT IN` and triple terms (`TRIPLE`) are calls too. `COUNT(*)` has no arguments.
    """

    name: str
    arguments: tuple[Expression, ...]
    distinct: bool = False

    @property
    def children(self) -> tuple[Expression, ...]:
        """The arguments."""
        return self.arguments

    @property
    def is_extension(self) -> bool:
        """Whether the function is named by an IRI, other than a cast to an XML Schema datatype."""
        return ":" in self.name and not self.name.startswith(f"<{XSD}")


@dataclass(slots=True, eq=False)
class Exists(Expression):
    """EXISTS or NOT EXISTS."""

    group: Group


# --- graph patterns ---------------------------------------------------------------------------------------------------


@dataclass(slots=True)
class Triples:
    """Consecutive triple patterns. `verbs` has the normal spelling of each pattern's predicate or path."""

    items: list[Triple] = field(default_factory=list)
    verbs: list[str] = field(default_factory=list)
    start: int = 0
    end: int = 0

    def add(self, subject: Node, path: Path, object_: Node, verb: str) -> None:
        """Append a triple pattern."""
        self.items.append((subject, path, object_))
        self.verbs.append(verb)


@dataclass(slots=True)
class Filter:
    """A FILTER, with the dot that may follow it. `after_triples` says that no dot ends the triples before it."""

    expression: Expression
    start: int = 0
    end: int = 0
    after_triples: bool = False


@dataclass(slots=True)
class Bind:
    """A `BIND(expression AS ?variable)` element of a group."""

    expression: Expression
    variable: str


@dataclass(slots=True)
class Optional:
    """An OPTIONAL. `start` is the offset of the keyword."""

    group: Group
    start: int


@dataclass(slots=True)
class Minus:
    """A `MINUS { ... }` element of a group."""

    group: Group


@dataclass(slots=True)
class Lateral:
    """A LATERAL, Oxigraph's extension that evaluates a group once for each solution before it."""

    group: Group


@dataclass(slots=True)
class Union:
    """Groups joined by UNION, or a single nested group."""

    groups: list[Group]


@dataclass(slots=True)
class InGraph:
    """A GRAPH pattern. `start` is the offset of the keyword."""

    name: str | Constant
    group: Group
    start: int


@dataclass(slots=True)
class Service:
    """A SERVICE pattern, which another endpoint evaluates. `variables` are all that it mentions."""

    variables: frozenset[str]
    group: Group


@dataclass(slots=True)
class Values:
    """A VALUES block: its variables, and those that have a value in every row."""

    variables: frozenset[str]
    always_bound: frozenset[str]


@dataclass(slots=True)
class SubSelect:
    """A nested SELECT."""

    select: Select


Element: TypeAlias = (
    Triples | Filter | Bind | Optional | Minus | Lateral | Union | InGraph | Service | Values | SubSelect
)


@dataclass(slots=True)
class Group:
    """A group graph pattern. The offsets include its braces."""

    elements: list[Element] = field(default_factory=list)
    start: int = 0
    end: int = 0


# --- queries ----------------------------------------------------------------------------------------------------------


@dataclass(slots=True)
class Column:
    """A column of SELECT or a named key of GROUP BY: a variable, or `(expression AS ?variable)`."""

    variable: str
    expression: Expression | None
    start: int
    end: int


@dataclass(slots=True)
class SortKey:
    """One condition of ORDER BY. `start` is the offset of ASC or DESC, if there is one."""

    expression: Expression
    descending: bool
    start: int


@dataclass(slots=True)
class Select:
    """A query of any form, or a nested SELECT."""

    form: str = "SELECT"
    distinct: bool = False
    reduced: bool = False
    star_span: tuple[int, int] | None = None
    columns: list[Column] = field(default_factory=list)
    head_span: tuple[int, int] = (0, 0)  # the first keyword, and CONSTRUCT's template
    template: Group | None = None  # of CONSTRUCT; for CONSTRUCT WHERE it is the pattern
    describe_targets: list[str | Constant] = field(default_factory=list)
    default_graphs: list[Constant] = field(default_factory=list)
    named_graphs: list[Constant] = field(default_factory=list)
    where: Group = field(default_factory=Group)  # a trailing VALUES is joined with the WHERE clause here
    where_open: int = 0  # after the `{` of the WHERE clause
    where_end: int = 0  # after its `}`; 0 for a DESCRIBE that has none
    group_by: list[Column | Expression] = field(default_factory=list)
    group_end: int = 0
    having: list[Expression] = field(default_factory=list)
    order: list[SortKey] = field(default_factory=list)
    order_span: tuple[int, int] | None = None
    limit: Constant | None = None
    offset: Constant | None = None
    has_trailing_values: bool = False

    @property
    def has_group_by(self) -> bool:
        """Whether the query has GROUP BY."""
        return bool(self.group_by)

    @property
    def is_construct_where(self) -> bool:
        """Whether the query is the short form of CONSTRUCT, whose pattern is also its template."""
        return self.template is not None and self.template.end == self.where_end

    @property
    def has_limit_or_offset(self) -> bool:
        """Whether the query has LIMIT or OFFSET."""
        return self.limit is not None or self.offset is not None

    @property
    def expressions(self) -> list[Expression]:
        """The expressions outside the WHERE clause."""
        keys = [key if isinstance(key, Expression) else key.expression for key in self.group_by]
        columns = [item.expression for item in self.columns]
        candidates = [*columns, *keys, *self.having, *(key.expression for key in self.order)]
        return [expression for expression in candidates if expression is not None]

    @property
    def functions(self) -> set[str]:
        """The functions and aggregates that the query calls outside the WHERE clause."""
        return set().union(*(expression.functions for expression in self.expressions))

    @property
    def is_aggregate(self) -> bool:
        """Whether the query's rows are groups of solutions."""
        return bool(self.has_group_by or self.having or self.functions & AGGREGATES)

    @property
    def named_columns(self) -> list[Column]:
        """The query's columns, and the keys of GROUP BY that have a name."""
        return [*self.columns, *(key for key in self.group_by if isinstance(key, Column))]

    @property
    def group_keys(self) -> tuple[str, ...]:
        """The plain variables of GROUP BY."""
        return tuple(key.variable for key in self.group_by if isinstance(key, Column) and not key.expression)


# --- updates ----------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class QuadBlock:
    """The data or the template of an update, written as TriG in several chunks, with placeholders for its variables.

    A block can have millions of quads, so it has no tree. Oxigraph's TriG reader builds its terms.
    """

    chunks: tuple[str, ...]


@dataclass(slots=True)
class DataUpdate:
    """INSERT DATA or DELETE DATA."""

    insert: bool
    data: QuadBlock


@dataclass(slots=True)
class ModifyUpdate:
    """DELETE and INSERT with a WHERE clause, or DELETE WHERE."""

    delete: QuadBlock | None
    insert: QuadBlock | None
    where: Group
    base_declaration: str  # IRI() resolves against it
    with_graph: Constant | None = None
    using: list[Constant] = field(default_factory=list)
    using_named: list[Constant] = field(default_factory=list)


@dataclass(slots=True)
class GraphUpdate:
    """LOAD, CLEAR, DROP, CREATE, ADD, COPY or MOVE. A graph is an IRI or one of the keywords DEFAULT, NAMED and ALL."""

    keyword: str
    silent: bool
    target: Constant | str
    source: Constant | str | None = None


UpdateOperation: TypeAlias = DataUpdate | ModifyUpdate | GraphUpdate


# --- traversal --------------------------------------------------------------------------------------------------------

TreeNode: TypeAlias = Select | Group | Element | Expression


def children_of(node: TreeNode) -> list[TreeNode]:
    """List the parts of a node that are patterns, queries or expressions."""
    match node:
        case Group(elements):
            return [*elements]
        case Select():
            return [node.where, *node.expressions]
        case Union(groups):
            return [*groups]
        case Filter() | Bind():
            return [node.expression]
        case Optional() | Minus() | Lateral() | InGraph() | Service() | Exists():
            return [node.group]
        case SubSelect(select):
            return [select]
        case Expression():
            return [*node.children]
    return []


def walk(root: TreeNode, *, services: bool = True) -> Iterator[TreeNode]:
    """Yield every node below `root` and then `root`, children before their parent and from left to right.

    With `services=False`, the patterns inside SERVICE are left out.
    """
    pending: list[tuple[TreeNode, bool]] = [(root, False)]
    while pending:
        node, is_expanded = pending.pop()
        if is_expanded or (not services and isinstance(node, Service)):
            yield node
        else:
            pending.append((node, True))
            pending += [(child, False) for child in reversed(children_of(node))]


def variables_in_scope(node: TreeNode) -> set[str]:
    """Collect the variables that a pattern can bind (SPARQL 1.1 Query, 18.2.1). Blank nodes are included."""
    match node:
        case Triples(items):
            return set().union(*map(variables_of, items))
        case Bind(_, variable):
            return {variable}
        case Values(variables):
            return set(variables)
        case InGraph(str(name), group):
            return {name} | variables_in_scope(group)
        case Select():
            return (
                variables_in_scope(node.where) if node.star_span else {item.variable for item in node.columns}
            )
        case Filter() | Minus():
            return set()
    return set().union(*map(variables_in_scope, children_of(node)))
