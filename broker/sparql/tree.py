"""The syntax tree of queries and updates, as `parser` builds it.

The tree keeps the structure of the text: `{ {A} B }` is not simplified, and nodes have their offsets in the text, so
that parts can be replaced. In patterns a variable is its name, and a blank node is a name that begins with `_:`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from enum import Enum, auto
from itertools import count, islice, pairwise
from operator import eq, ge, gt, le, lt, ne
from typing import Any, TypeAlias

from triplewire.broker.values.namespaces import RDF, XSD

RDF_TYPE = f"<{RDF}type>"
AGGREGATES = frozenset({"COUNT", "SUM", "MIN", "MAX", "AVG", "SAMPLE", "GROUP_CONCAT"})
# Functions that give another value each time they are called.
VOLATILE_FUNCTIONS = frozenset({"RAND", "UUID", "STRUUID", "BNODE"})
COMPARISONS: dict[str, Callable[[Any, Any], bool]] = {"<": lt, "<=": le, ">": gt, ">=": ge, "=": eq, "!=": ne}
# Each comparison operator with its operands swapped.
MIRRORED_OPERATORS = {"<": ">", "<=": ">=", ">": "<", ">=": "<=", "=": "="}
MAX_STORED_VALUES_ROWS = 10_000  # a VALUES block can have millions


class SyntaxExtension(Enum):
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
    """An RDF term in a SPARQL text. `text` is its normalized spelling, with absolute IRIs.

    If a shape was parsed and the term is one of its constants, `placeholder_index` is the constant's number, and `text`
    has a placeholder. Terms that the syntax implies, such as the `rdf:first` of a collection, have the offsets -1.
    """

    kind: TermKind
    text: str
    start_offset: int = -1
    end_offset: int = -1
    placeholder_index: int | None = None
    language_or_datatype_suffix: str = ""  # of a string: `@language` or `^^<datatype>`

    def fill_in(self, constant_texts: Sequence[str]) -> str:
        """Return the term's text in the query of the parsed shape that has these constants."""
        if self.placeholder_index is None:
            return self.text
        return constant_texts[self.placeholder_index] + self.language_or_datatype_suffix


@dataclass(frozen=True, slots=True)
class TripleTerm:
    """An RDF 1.2 triple term, `<<( s p o )>>`, that contains variables or placeholders for constants."""

    triple: Triple

    @property
    def variables(self) -> set[str]:
        """The variables and blank nodes in the term."""
        return variables_of_triple(self.triple)


SubjectOrObject: TypeAlias = str | Constant | TripleTerm


@dataclass(frozen=True, slots=True)
class PredicatePath:
    """One predicate: a constant or a variable."""

    predicate: str | Constant


@dataclass(frozen=True, slots=True)
class InversePath:
    """The path `^path`."""

    path: PropertyPath


@dataclass(frozen=True, slots=True)
class SequencePath:
    """The path `path/path`."""

    paths: tuple[PropertyPath, ...]


@dataclass(frozen=True, slots=True)
class AlternativePath:
    """The path `path|path`."""

    paths: tuple[PropertyPath, ...]


@dataclass(frozen=True, slots=True)
class RepeatedPath:
    """One of the paths `path*`, `path+` and `path?`."""

    path: PropertyPath
    allows_zero_length: bool
    is_transitive: bool = True  # false for `path?`


@dataclass(frozen=True, slots=True)
class NegatedPropertySet:
    """A negated property set, `!(p|^q)`. It matches other predicates in each direction for which it lists some."""

    forward_predicates: tuple[Constant, ...]
    inverse_predicates: tuple[Constant, ...] = ()


PropertyPath: TypeAlias = (
    PredicatePath | InversePath | SequencePath | AlternativePath | RepeatedPath | NegatedPropertySet
)
Triple: TypeAlias = tuple[SubjectOrObject, PropertyPath, SubjectOrObject]


def is_predicate_chain(path: PropertyPath) -> bool:
    """Check whether a path only chains predicates, in either direction, and so equals a join of triple patterns."""
    match path:
        case PredicatePath():
            return True
        case InversePath(inner):
            return is_predicate_chain(inner)
        case SequencePath(parts):
            return all(map(is_predicate_chain, parts))
    return False


def list_predicates(path: PropertyPath) -> Iterator[Constant | None]:
    """Yield the predicates of a path. None stands for any predicate, as for a variable or a negated property set."""
    match path:
        case PredicatePath(Constant() as predicate):
            yield predicate
        case InversePath(inner) | RepeatedPath(inner):
            yield from list_predicates(inner)
        case SequencePath(parts) | AlternativePath(parts):
            for part in parts:
                yield from list_predicates(part)
        case _:
            yield None


def path_always_matches_quad(path: PropertyPath) -> bool:
    """Check whether every match of a path uses at least one quad."""
    match path:
        case RepeatedPath(inner, zero):
            return not zero and path_always_matches_quad(inner)
        case InversePath(inner):
            return path_always_matches_quad(inner)
        case SequencePath(parts):
            return any(map(path_always_matches_quad, parts))
        case AlternativePath(parts):
            return all(map(path_always_matches_quad, parts))
    return True


def is_transitive_path(path: PropertyPath) -> bool:
    """Check whether a path has `*` or `+`, so that its matches can be any number of quads long."""
    match path:
        case RepeatedPath(inner, _, is_transitive):
            return is_transitive or is_transitive_path(inner)
        case InversePath(inner):
            return is_transitive_path(inner)
        case SequencePath(parts) | AlternativePath(parts):
            return any(map(is_transitive_path, parts))
    return False


def list_alternatives(path: PropertyPath) -> tuple[PropertyPath, ...]:
    """Return the paths of which a path is the union (SPARQL 1.1 Query, 18.2.2.3), or nothing if it is no union."""
    match path:
        case AlternativePath(paths):
            return paths
        case NegatedPropertySet(forward, inverse) if inverse:
            backwards = InversePath(NegatedPropertySet(inverse))
            return (NegatedPropertySet(forward), backwards) if forward else (backwards,)
    return ()


def split_sequence_path(triple: Triple, blank_nodes: Iterator[str]) -> Iterator[Triple]:
    """Yield one triple pattern for each step of a sequence path, in forward direction and linked by `blank_nodes`."""
    subject, path, object_ = triple
    match path:
        case InversePath(inner):
            yield from split_sequence_path((object_, inner, subject), blank_nodes)
        case SequencePath(steps):
            nodes = [subject, *islice(blank_nodes, len(steps) - 1), object_]
            for step, (first, last) in zip(steps, pairwise(nodes), strict=True):
                yield from split_sequence_path((first, step, last), blank_nodes)
        case _:
            yield triple


def unused_blank_nodes() -> Iterator[str]:
    """Yield blank node labels that cannot occur in a query."""
    return (f"_:/{number}" for number in count())


def is_plain_triple_pattern(triple: Triple) -> bool:
    """Check that a triple pattern has neither a property path nor a triple term with variables."""
    return isinstance(triple[1], PredicatePath) and not any(isinstance(node, TripleTerm) for node in triple)


def variables_of_triple(triple: Triple) -> set[str]:
    """Collect the variables and blank nodes of a triple pattern."""
    subject, path, object_ = triple
    names: set[str] = set()
    for node in (subject, object_, path.predicate if isinstance(path, PredicatePath) else subject):
        if isinstance(node, str):
            names.add(node)
        elif isinstance(node, TripleTerm):
            names |= node.variables
    return names


# --- expressions ------------------------------------------------------------------------------------------------------


@dataclass(slots=True, eq=False)
class Expression:
    """The base class of expressions. The offsets include any round brackets around the expression."""

    start_offset: int = field(kw_only=True, default=-1)
    end_offset: int = field(kw_only=True, default=-1)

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
    def called_function_names(self) -> set[str]:
        """The names of the functions and aggregates that the expression calls, outside EXISTS."""
        return {part.name for part in self.subexpressions() if isinstance(part, FunctionCall)}

    @property
    def exists_nodes(self) -> list[Exists]:
        """The expression's EXISTS and NOT EXISTS."""
        return [node for node in self.subexpressions() if isinstance(node, Exists)]

    @property
    def exists_patterns(self) -> list[GroupGraphPattern]:
        """The patterns of `exists_nodes`."""
        return [node.group_pattern for node in self.exists_nodes]

    def is_function_of(self, names: Iterable[str]) -> bool:
        """Check whether the values of these variables in one row determine the value of the expression."""
        return (
            self.variables.issubset(names)
            and not self.exists_patterns
            and self.called_function_names.isdisjoint({*AGGREGATES, *VOLATILE_FUNCTIONS, "NOW"})
        )

    def conjuncts(self) -> Iterator[Expression]:
        """Yield the operands of `&&`, however they are bracketed; or the expression itself."""
        if isinstance(self, BinaryOperationChain) and self.operators[0] == "&&":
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
class UnaryOperation(Expression):
    """An operand after `!`, `+` or `-`."""

    operator: str
    operand: Expression

    @property
    def children(self) -> tuple[Expression, ...]:
        """The operand."""
        return (self.operand,)


@dataclass(slots=True, eq=False)
class BinaryOperationChain(Expression):
    """Operands joined by binary operators of one precedence, which apply from left to right."""

    operators: tuple[str, ...]
    operands: tuple[Expression, ...]

    @property
    def children(self) -> tuple[Expression, ...]:
        """The operands."""
        return self.operands


@dataclass(slots=True, eq=False)
class FunctionCall(Expression):
    """A call of a function or an aggregate. The name is a keyword in upper case, or an IRI in angle brackets.

    `IN`, `NOT IN` and triple terms (`TRIPLE`) are calls too. `COUNT(*)` has no arguments. Only GROUP_CONCAT can have a
    `separator`.
    """

    name: str
    arguments: tuple[Expression, ...]
    distinct: bool = False
    separator: Constant | None = None

    @property
    def children(self) -> tuple[Expression, ...]:
        """The arguments."""
        return self.arguments

    @property
    def is_extension_function(self) -> bool:
        """Whether the function is named by an IRI, other than a cast to an XML Schema datatype."""
        return ":" in self.name and not self.name.startswith(f"<{XSD}")


@dataclass(slots=True, eq=False)
class Exists(Expression):
    """EXISTS or NOT EXISTS."""

    group_pattern: GroupGraphPattern
    is_negated: bool


# --- graph patterns ---------------------------------------------------------------------------------------------------


@dataclass(slots=True)
class TriplesBlock:
    """Consecutive triple patterns. `predicate_texts` has the normalized text of each one's predicate or path."""

    triple_patterns: list[Triple] = field(default_factory=list)
    predicate_texts: list[str] = field(default_factory=list)
    start_offset: int = 0
    end_offset: int = 0

    def add(self, subject: SubjectOrObject, path: PropertyPath, object_: SubjectOrObject, verb: str) -> None:
        """Append a triple pattern."""
        self.triple_patterns.append((subject, path, object_))
        self.predicate_texts.append(verb)


@dataclass(slots=True)
class Filter:
    """A FILTER, with the dot that may follow it."""

    expression: Expression
    start_offset: int = 0
    end_offset: int = 0


@dataclass(slots=True)
class Bind:
    """A `BIND(expression AS ?variable)` element of a group."""

    expression: Expression
    variable: str


@dataclass(slots=True)
class OptionalPattern:
    """An OPTIONAL. `keyword_offset` is the offset of the keyword."""

    group_pattern: GroupGraphPattern
    keyword_offset: int


@dataclass(slots=True)
class Minus:
    """A `MINUS { ... }` element of a group."""

    group_pattern: GroupGraphPattern


@dataclass(slots=True)
class Lateral:
    """A LATERAL, Oxigraph's extension that evaluates a group once for each solution before it."""

    group_pattern: GroupGraphPattern


@dataclass(slots=True)
class UnionPattern:
    """Groups joined by UNION, or a single nested group."""

    branches: list[GroupGraphPattern]


@dataclass(slots=True)
class NamedGraphPattern:
    """A GRAPH pattern. `keyword_offset` is the offset of the keyword."""

    graph_name: str | Constant
    group_pattern: GroupGraphPattern
    keyword_offset: int


@dataclass(slots=True)
class Service:
    """A SERVICE pattern, which another endpoint evaluates. `variables` are all that it mentions."""

    variables: frozenset[str]
    group_pattern: GroupGraphPattern
    endpoint: str  # the name of a variable, or an IRI in angle brackets
    start_offset: int


@dataclass(slots=True)
class Values:
    """A VALUES block: its variables, those that have a value in every row, and its rows unless there are many."""

    variables: frozenset[str]
    always_bound_variables: frozenset[str]
    rows: list[dict[str, SubjectOrObject]] | None
    start_offset: int = 0
    end_offset: int = 0


@dataclass(slots=True)
class SubSelect:
    """A nested SELECT."""

    select: Select


GroupElement: TypeAlias = (
    TriplesBlock
    | Filter
    | Bind
    | OptionalPattern
    | Minus
    | Lateral
    | UnionPattern
    | NamedGraphPattern
    | Service
    | Values
    | SubSelect
)


@dataclass(slots=True)
class GroupGraphPattern:
    """A group graph pattern. The offsets include its braces."""

    elements: list[GroupElement] = field(default_factory=list)
    start_offset: int = 0
    end_offset: int = 0
    element_start_offsets: list[int] = field(default_factory=list)  # only of a group as it was parsed


# --- queries ----------------------------------------------------------------------------------------------------------


@dataclass(slots=True)
class Column:
    """A column of SELECT or a named key of GROUP BY: a variable, or `(expression AS ?variable)`."""

    variable: str
    expression: Expression | None
    start_offset: int
    end_offset: int


@dataclass(slots=True)
class SortKey:
    """One condition of ORDER BY. `start_offset` is the offset of ASC or DESC, if there is one."""

    expression: Expression
    descending: bool
    start_offset: int


@dataclass(slots=True)
class Select:
    """A query of any form, or a nested SELECT."""

    form: str = "SELECT"
    distinct: bool = False
    reduced: bool = False
    star_text_span: tuple[int, int] | None = None
    columns: list[Column] = field(default_factory=list)
    form_keyword_and_template_span: tuple[int, int] = (0, 0)  # the first keyword, and CONSTRUCT's template
    construct_template: GroupGraphPattern | None = None  # of CONSTRUCT; for CONSTRUCT WHERE it is the pattern
    describe_targets: list[str | Constant] = field(default_factory=list)
    default_graphs: list[Constant] = field(default_factory=list)
    named_graphs: list[Constant] = field(default_factory=list)
    # A trailing VALUES is joined with the WHERE clause here.
    where: GroupGraphPattern = field(default_factory=GroupGraphPattern)
    where_body_start_offset: int = 0  # after the `{` of the WHERE clause
    where_end_offset: int = 0  # after its `}`; 0 for a DESCRIBE that has none
    group_by: list[Column | Expression] = field(default_factory=list)
    group_by_end_offset: int = 0
    having: list[Expression] = field(default_factory=list)
    order_by: list[SortKey] = field(default_factory=list)
    order_by_text_span: tuple[int, int] | None = None
    limit: Constant | None = None
    offset: Constant | None = None
    has_trailing_values: bool = False

    @property
    def dataset_clauses(self) -> str:
        """The text of the query's FROM and FROM NAMED clauses."""
        clauses = [f"FROM {graph.text}" for graph in self.default_graphs]
        clauses += [f"FROM NAMED {graph.text}" for graph in self.named_graphs]
        return " ".join(clauses)

    @property
    def has_group_by(self) -> bool:
        """Whether the query has GROUP BY."""
        return bool(self.group_by)

    @property
    def is_construct_where(self) -> bool:
        """Whether the query is the short form of CONSTRUCT, whose pattern is also its template."""
        return self.construct_template is not None and self.construct_template.end_offset == self.where_end_offset

    @property
    def written_where(self) -> GroupGraphPattern:
        """The WHERE clause without a trailing VALUES."""
        match self.where.elements:
            case [UnionPattern([group]), _] if self.has_trailing_values:
                return group
        return self.where

    @property
    def has_limit_or_offset(self) -> bool:
        """Whether the query has LIMIT or OFFSET."""
        return self.limit is not None or self.offset is not None

    @property
    def expressions_outside_where(self) -> list[Expression]:
        """The expressions outside the WHERE clause."""
        keys = [key if isinstance(key, Expression) else key.expression for key in self.group_by]
        columns = [item.expression for item in self.columns]
        candidates = [*columns, *keys, *self.having, *(key.expression for key in self.order_by)]
        return [expression for expression in candidates if expression is not None]

    @property
    def functions_outside_where(self) -> set[str]:
        """The functions and aggregates that the query calls outside the WHERE clause."""
        return set().union(*(expression.called_function_names for expression in self.expressions_outside_where))

    @property
    def has_grouping(self) -> bool:
        """Whether the query's rows are groups of solutions. HAVING alone is a filter (SPARQL 1.1 Query, 18.2.4.1)."""
        return bool(self.has_group_by or self.functions_outside_where & AGGREGATES)

    @property
    def is_aggregate(self) -> bool:
        """Whether the query has GROUP BY, an aggregate or HAVING."""
        return bool(self.having) or self.has_grouping

    @property
    def columns_and_named_group_keys(self) -> list[Column]:
        """The query's columns, and the keys of GROUP BY that have a name."""
        return [*self.columns, *(key for key in self.group_by if isinstance(key, Column))]

    @property
    def group_by_variables(self) -> tuple[str, ...]:
        """The plain variables of GROUP BY."""
        return tuple(key.variable for key in self.group_by if isinstance(key, Column) and not key.expression)


# --- updates ----------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class QuadBlock:
    """The data or the template of an update, written as TriG in several chunks, with placeholders for its variables.

    A block can have millions of quads, so it has no tree. Oxigraph's TriG reader builds its terms.
    """

    trig_chunks: tuple[str, ...]


@dataclass(slots=True)
class DataUpdate:
    """INSERT DATA or DELETE DATA."""

    is_insert: bool
    data: QuadBlock


@dataclass(slots=True)
class ModifyUpdate:
    """DELETE and INSERT with a WHERE clause, or DELETE WHERE."""

    delete_template: QuadBlock | None
    insert_template: QuadBlock | None
    where: GroupGraphPattern
    base_declaration: str  # IRI() resolves against it
    with_graph: Constant | None = None
    using_graphs: list[Constant] = field(default_factory=list)
    using_named_graphs: list[Constant] = field(default_factory=list)


@dataclass(slots=True)
class GraphUpdate:
    """LOAD, CLEAR, DROP, CREATE, ADD, COPY or MOVE. A graph is an IRI or one of the keywords DEFAULT, NAMED and ALL."""

    operation_keyword: str
    silent: bool
    target_graph: Constant | str
    source_graph: Constant | str | None = None


UpdateOperation: TypeAlias = DataUpdate | ModifyUpdate | GraphUpdate


# --- traversal --------------------------------------------------------------------------------------------------------

TreeNode: TypeAlias = Select | GroupGraphPattern | GroupElement | Expression


def children_of(node: TreeNode) -> list[TreeNode]:
    """List the parts of a node that are patterns, queries or expressions."""
    match node:
        case GroupGraphPattern(elements):
            return [*elements]
        case Select():
            return [node.where, *node.expressions_outside_where]
        case UnionPattern(groups):
            return [*groups]
        case Filter() | Bind():
            return [node.expression]
        case OptionalPattern() | Minus() | Lateral() | NamedGraphPattern() | Service() | Exists():
            return [node.group_pattern]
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


def calls_volatile_function(root: TreeNode) -> bool:
    """Check whether an expression below a node calls one of the `VOLATILE_FUNCTIONS`."""
    return any(isinstance(node, FunctionCall) and node.name in VOLATILE_FUNCTIONS for node in walk(root))


def variables_in_scope(node: TreeNode) -> set[str]:
    """Collect the variables that a pattern can bind (SPARQL 1.1 Query, 18.2.1). Blank nodes are included."""
    match node:
        case TriplesBlock(items):
            return set().union(*map(variables_of_triple, items))
        case Bind(_, variable):
            return {variable}
        case Values(variables):
            return set(variables)
        case NamedGraphPattern(str(name), group):
            return {name} | variables_in_scope(group)
        case Select():
            return variables_in_scope(node.where) if node.star_text_span else {item.variable for item in node.columns}
        case Filter() | Minus():
            return set()
    return set().union(*map(variables_in_scope, children_of(node)))


def list_required_variables(node: TreeNode) -> set[str]:
    """Return the variables that each solution of a pattern binds by a triple pattern."""
    match node:
        case TriplesBlock():
            return variables_in_scope(node)
        case GroupGraphPattern() | NamedGraphPattern():
            return set[str]().union(*map(list_required_variables, children_of(node)))
        case UnionPattern(branches):
            return set.intersection(*map(list_required_variables, branches))
        case SubSelect(select):
            computed = {column.variable for column in select.columns_and_named_group_keys if column.expression}
            return (list_required_variables(select.where) & variables_in_scope(select)) - computed
    return set()
