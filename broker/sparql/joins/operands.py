"""The operands of a group's joins, and their division into *runs*, within which they can be reordered.

Joins commute, so triple patterns, VALUES, UNION, GRAPH, SERVICE and nested groups can come in any order. OPTIONAL, BIND
and MINUS depend on all that precedes them, and so separate the runs. A FILTER applies to its whole group.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from collections.abc import Set as AbstractSet
from dataclasses import dataclass
from itertools import groupby
from typing import TypeAlias

from triplewire.broker.sparql import tree
from triplewire.broker.sparql.tree import Constant, GroupElement, GroupGraphPattern, Triple, TriplesBlock
from triplewire.broker.sparql.workarounds.paths import may_match_absent_constant
from triplewire.broker.sparql.workarounds.patterns import GroupContext

from .conditions import list_selective_tests
from .scopes import commutes, list_mentioned_variables
from .seeds import FilterSeed, can_move_values, list_equalities


@dataclass(frozen=True, slots=True, eq=False)
class Pattern:
    """A triple pattern as an operand. A sequence path, such as `:p/:q`, becomes one `Pattern` for each step.

    Attributes:
        triple: The subject, the path and the object.
        group: The group in which the query has the pattern.
        graph_name: The variable name or IRI after the innermost GRAPH around that group, or None.
        needs_graph_keyword: Whether the pattern has been taken out of that GRAPH, and must be written with its own.
        can_look_up: Whether the pattern may be evaluated inside a LATERAL.
        variables: The names of the pattern's variables and blank nodes, including the variable after GRAPH.
    """

    triple: Triple
    group: GroupGraphPattern
    graph_name: str | Constant | None
    needs_graph_keyword: bool
    can_look_up: bool
    variables: frozenset[str]


@dataclass(frozen=True, slots=True, eq=False)
class Element:
    """An element of a group other than triples, with the span of its text and the variables that it can bind."""

    node: GroupElement
    span: tuple[int, int]
    variables: frozenset[str]

    @property
    def is_ordered_subselect(self) -> bool:
        """Whether the element is a sub-SELECT with ORDER BY."""
        match self.node:
            case tree.UnionPattern([GroupGraphPattern([tree.SubSelect(select)])]):
                return bool(select.order_by)
        return False


@dataclass(frozen=True, slots=True, eq=False)
class JoinedExists:
    """An EXISTS whose distinct solutions are joined with the rows, and the variables on which they are joined."""

    node: tree.Exists
    variables: frozenset[str]


Operand: TypeAlias = Pattern | Element | FilterSeed | JoinedExists


@dataclass(slots=True)
class GroupOperands:
    """The content of a group, split into runs.

    Attributes:
        sections: The runs, and the OPTIONAL, BIND and MINUS elements between them.
        filters: The FILTER elements.
        takes_trailing_values: Whether a run has the VALUES block from the end of the query.
    """

    sections: list[list[Operand] | Element]
    filters: list[Element]
    takes_trailing_values: bool = False


def list_variables(operand: Operand) -> AbstractSet[str]:
    """Return the variables that an operand can bind."""
    return {operand.variable} if isinstance(operand, FilterSeed) else operand.variables


def split_into_components(operands: Sequence[Operand], bound: AbstractSet[str]) -> list[list[Operand]]:
    """Split operands into connected components: two operands are connected if they share a variable not in `bound`.

    The components, and the operands within each, keep the order of `operands`.
    """
    components: list[tuple[set[str], list[int]]] = []  # the variables of each, and the positions of its operands
    for position, operand in enumerate(operands):
        names = {name for name in list_variables(operand) if name not in bound}
        positions = [position]
        for other_names, other_positions in [each for each in components if not names.isdisjoint(each[0])]:
            components.remove((other_names, other_positions))
            names |= other_names
            positions += other_positions
        components.append((names, positions))
    sorted_components = sorted(sorted(positions) for _, positions in components)
    return [[operands[position] for position in positions] for positions in sorted_components]


class OperandReader:
    """A converter of one query's groups to operands. `contexts` has the context of each group, by its offset."""

    def __init__(self, contexts: dict[int, GroupContext]) -> None:
        self._contexts = contexts
        self._inner_path_nodes = tree.unused_blank_nodes()

    def get_graph_name(self, group: GroupGraphPattern) -> str | Constant | None:
        """Return the variable name or IRI after the innermost GRAPH around a group, or None."""
        return self._contexts[group.start_offset].graph_name

    def read_group(self, group: GroupGraphPattern, trailing_values: tree.Values | None) -> GroupOperands:
        """Split a group into its runs. `trailing_values` is a VALUES block after the group, which may move into it."""
        # The text of an element reaches to the start of the next one, or to the closing brace.
        offsets = [*group.element_start_offsets, group.end_offset - 1]
        elements = [_to_element(node, offsets[index], offsets[index + 1]) for index, node in enumerate(group.elements)]
        filters = [element for element in elements if isinstance(element.node, tree.Filter)]
        non_filters = [element for element in elements if not isinstance(element.node, tree.Filter)]
        parts: list[list[Operand] | Element] = []
        for is_run, members in groupby(
            _put_constant_binds_first(non_filters, group), lambda element: commutes(element.node)
        ):
            if is_run:
                parts.append([operand for element in members for operand in self._read_operands(element, group)])
            else:
                parts += members
        operands = GroupOperands(parts, filters)
        _add_seeds(operands, trailing_values)
        return operands

    def _read_operands(self, element: Element, group: GroupGraphPattern) -> Iterable[Operand]:
        """Return the triple patterns of an element that has nothing else, and otherwise the element as one operand."""
        match element.node:
            case TriplesBlock() as block:
                return self._read_patterns([block], group, needs_graph_keyword=False)
            # The parser represents a nested group `{ … }` as a UNION with one branch.
            case tree.UnionPattern([inner]) | tree.NamedGraphPattern(_, inner):
                if blocks := _list_blocks_if_only_triples(inner):
                    is_in_graph = isinstance(element.node, tree.NamedGraphPattern)
                    return self._read_patterns(blocks, inner, needs_graph_keyword=is_in_graph)
        return [element]

    def _read_patterns(
        self, blocks: Iterable[TriplesBlock], group: GroupGraphPattern, *, needs_graph_keyword: bool
    ) -> Iterator[Pattern]:
        context = self._contexts[group.start_offset]
        for block in blocks:
            for triple in block.triple_patterns:
                for step in tree.split_sequence_path(triple, self._inner_path_nodes):
                    variables = tree.variables_of_triple(step)
                    if isinstance(context.graph_name, str):
                        variables.add(context.graph_name)
                    # The workaround for such a path has a VALUES block, which Oxigraph refuses in a LATERAL.
                    can_look_up = not may_match_absent_constant(step, context.graph_nodes)
                    yield Pattern(
                        step, group, context.graph_name, needs_graph_keyword, can_look_up, frozenset(variables)
                    )


def _to_element(node: GroupElement, start: int, end: int) -> Element:
    return Element(node, (start, end), frozenset(tree.variables_in_scope(node)))


def _put_constant_binds_first(elements: list[Element], group: GroupGraphPattern) -> list[Element]:
    """Move each BIND that gives a condition a constant, such as a search word, to the start of its group."""
    if not any(map(_binds_constant, elements)) or any(element.is_ordered_subselect for element in elements):
        return elements
    tested = set[str]().union(*(test.variables for test in list_selective_tests(group)))
    arguments: list[Element] = []
    others: list[Element] = []
    for element in elements:
        if _binds_constant(element) and element.variables <= tested:
            arguments.append(element)
        else:
            others.append(element)
            tested -= list_mentioned_variables(element.node)  # this element must not see the value of a later BIND
    return arguments + others


def _binds_constant(element: Element) -> bool:
    """Check that an element is a BIND that gives all rows the same value."""
    match element.node:
        case tree.Bind(expression):
            return not (expression.variables or expression.exists_patterns or tree.calls_volatile_function(expression))
    return False


def _list_blocks_if_only_triples(group: GroupGraphPattern) -> list[TriplesBlock]:
    """Return a group's elements if all are blocks of triple patterns, and otherwise an empty list."""
    blocks = [element for element in group.elements if isinstance(element, TriplesBlock)]
    return blocks if len(blocks) == len(group.elements) else []


def _add_seeds(operands: GroupOperands, trailing_values: tree.Values | None) -> None:
    """Add each seed to the run that first binds the seed's variable, provided that the run binds it in every row.

    A seed is an equality in a FILTER, a VALUES block of a later run, or `trailing_values`.
    """
    filters = [element.node for element in operands.filters if isinstance(element.node, tree.Filter)]
    equalities = [seed for filter_ in filters for seed in list_equalities(filter_.expression)]
    in_scope: set[str] = set()
    for position, run in enumerate(operands.sections):
        if isinstance(run, Element):
            in_scope |= run.variables
            continue
        required = set[str]().union(*map(list_matched_variables, run))
        new_variables = required - in_scope
        run += [seed for seed in equalities if seed.variable in new_variables]
        skipped: list[GroupElement] = []  # the OPTIONAL, BIND and MINUS elements that a VALUES block would move past
        for later in operands.sections[position + 1 :]:
            if isinstance(later, Element):
                skipped.append(later.node)
                continue
            for operand in list(later):
                if isinstance(operand, Element) and _is_seed(operand.node, new_variables, required, skipped):
                    later.remove(operand)
                    run.append(operand)
        # The group's filters do not see a trailing VALUES block, so that block moves past them too.
        if trailing_values is not None and _is_seed(trailing_values, new_variables, required, [*skipped, *filters]):
            run.append(_to_element(trailing_values, trailing_values.start_offset, trailing_values.end_offset))
            operands.takes_trailing_values = True
            trailing_values = None
        in_scope.update(*map(list_variables, run))


def _is_seed(
    node: GroupElement, new_variables: AbstractSet[str], required: AbstractSet[str], skipped: Iterable[GroupElement]
) -> bool:
    """Check that a node is a VALUES block for one of a run's `new_variables`, and that it may move into that run."""
    return (
        isinstance(node, tree.Values)
        and not new_variables.isdisjoint(node.always_bound_variables)
        and can_move_values(node, required, skipped)
    )


def list_matched_variables(operand: Operand) -> AbstractSet[str]:
    """Return the variables that each row of an operand binds by a triple pattern."""
    return tree.list_required_variables(operand.node) if isinstance(operand, Element) else list_variables(operand)
