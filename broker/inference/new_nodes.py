"""The blank nodes of a rule's template, and the values of BNODE(), UUID() and STRUUID() in a SHACL rule.

Theory of operation. A node's label is a hash of the rule and of the solution, so it is the same after any sequence of
updates, and on any broker. A hash cannot be inverted, but the check of a suspect starts from its triple. So the clause
is evaluated in two halves: the first infers an auxiliary fact that links the solution to the node, and the second
infers the triples from that fact.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace
from hashlib import sha256
from uuid import UUID

from .clauses import Atom, Clause, Compute, Item, Pack, list_variables, select_evaluable
from .expressions import Arguments
from .facts import AUXILIARY_PREFIX, UNBOUND

_SOLUTION = "?/solution"
_FIRST_HALF = "?/half"
NEW_TERM_FUNCTIONS = ("BNODE", "UUID", "STRUUID")


@dataclass(frozen=True, slots=True)
class _Labeling:
    """The function from a packed solution to a blank node. `seed` stands for the rule, the node and the variables."""

    seed: str
    step_count: int = 1

    def evaluate(self, rows: Collection[Arguments]) -> dict[Arguments, str]:
        return {row: f"_:r{_hash(self.seed, *row)}" for row in rows}


@dataclass(frozen=True, slots=True)
class _NewTerm:
    """One call of a function in `NEW_TERM_FUNCTIONS`, as a function of the variables that the call can see."""

    name: str
    seed: str
    step_count: int = 1

    def evaluate(self, rows: Collection[Arguments]) -> dict[Arguments, str]:
        return {row: self._format(_hash(self.seed, *row)) for row in rows}

    def _format(self, digest: str) -> str:
        if self.name == "BNODE":
            return f"_:r{digest}"
        uuid = UUID(digest, version=4)
        return f"<urn:uuid:{uuid}>" if self.name == "UUID" else f'"{uuid}"'


def _hash(*texts: str) -> str:
    return sha256("\n".join(texts).encode()).hexdigest()[:32]


def build_node_items(rule_text: str, nodes: Mapping[str, int], variables: Collection[str]) -> tuple[Item, ...]:
    """Return items that bind new nodes for each solution of `variables`. `nodes` has each one's number in the rule."""
    arguments = tuple(sorted(variables)) or (UNBOUND,)
    items: list[Item] = [Pack(arguments, _SOLUTION)]
    for node, number in nodes.items():
        items.append(Compute(_Labeling(_hash(rule_text, str(number), *arguments)), (_SOLUTION,), node, may_fail=False))
    return tuple(items)


def build_new_term(name: str, call_text: str, variables: Collection[str], target: str) -> Compute:
    """Return the item for a call of one of `NEW_TERM_FUNCTIONS`. `call_text` tells the call from all others."""
    arguments = tuple(sorted(variables))
    return Compute(_NewTerm(name, _hash(call_text, *arguments)), arguments, target, may_fail=False)


def split_after_new_term(clause: Clause) -> list[Clause]:
    """Return the halves of a clause up to the expression that uses a new term, and after it. Or return the clause."""
    computations = [item for item in clause.items if isinstance(item, Compute)]
    seeds = {item.target: item.expression.seed for item in computations if isinstance(item.expression, _NewTerm)}
    users = [item for item in computations if not seeds.keys().isdisjoint(item.arguments)]
    if not users or clause.membership or clause.selection_size:
        return [clause]
    first = select_evaluable(clause.items[: clause.items.index(users[-1]) + 1])
    second = [item for item in clause.items if item not in first]
    variables = tuple(sorted(list_variables(first) & list_variables([*second, *clause.head])))
    if users[-1] not in first or not variables:
        return [clause]
    prefix = f"{AUXILIARY_PREFIX}half-{_hash(*seeds.values(), *variables, repr(clause.atoms))}"
    cells = tuple(Atom(_FIRST_HALF, f"{prefix}-{number}", variable) for number, variable in enumerate(variables))
    packing = Pack(variables, _FIRST_HALF)
    return [replace(clause, head=cells, items=(*first, packing)), replace(clause, items=(*cells, *second))]


def list_new_nodes(clause: Clause) -> dict[str, str]:
    """Return the variables of a clause's new nodes, with the auxiliary predicate for each."""
    return {
        item.target: f"{AUXILIARY_PREFIX}node-{item.expression.seed}"
        for item in clause.items
        if isinstance(item, Compute) and isinstance(item.expression, _Labeling)
    }


def split_at_new_nodes(clause: Clause) -> list[Clause]:
    """Return the two halves of a clause with new nodes, or else the clause itself."""
    nodes = list_new_nodes(clause)
    if not nodes:
        return [clause]
    (packing,) = [item for item in clause.items if isinstance(item, Pack) and item.target == _SOLUTION]
    links = [Atom(_SOLUTION, predicate, node) for node, predicate in nodes.items()]
    later_head = tuple(atom for atom in clause.head if not nodes.keys().isdisjoint(atom))
    first_head = (*links, *(atom for atom in clause.head if atom not in later_head))
    return [replace(clause, head=first_head), Clause(clause.location, later_head, (*links, packing))]
