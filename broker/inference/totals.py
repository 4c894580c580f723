"""The totals of a grouped sub-SELECT: their form as clauses, and their values.

Theory of operation. Each branch of the sub-SELECT becomes a clause that infers the *members* of groups. A member is an
auxiliary fact. Its subject names the group, and its object packs the member's values for the aggregates, followed by
the rest of its solution. A group is evaluated again from those facts when one has changed (`pending_groups.py`). So its
values do not depend on the order in which the members came, and the store is read only for the members that change.

The result is another auxiliary fact for each aggregate, which the rest of the rule reads like any other. With one key,
the name of a group is the key itself. Several keys are packed, and each has a fact of its own, so that a join can find
the groups by any of them.

A named graph sees the facts of the default graph, and cannot remove them. So it tests the default graph's members
against its own triples, if they have a negation. And where a group gets another value, the named graph infers a *mask*
for the outdated fact. The rule reads only facts without one.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import replace
from itertools import chain, repeat

from pyoxigraph import Literal

from triplewire.broker.sparql.expressions.sums import compute_sum
from triplewire.broker.sparql.sort_keys import encode_term

from .clauses import PACK_SEPARATOR, Aggregate, Atom, Clause, Exists, Item, Membership, Pack, Total
from .expressions import FALSE
from .facts import UNBOUND, Fact, format_term, parse_term
from .graphs import FIRST_PAGE_FACTS
from .joins import Join, Search
from .plain_numbers import aggregate_numbers

_MEMBER = "?/member"
_MEMBERS_PER_STEP = 4


def name_mask(predicate: str) -> str:
    """Return the predicate of the masks for the facts of an aggregate."""
    return f"{predicate}-mask"


def build_group_atoms(total: Total, keys: Sequence[str], values: Sequence[str], packed_keys: str) -> tuple[Atom, ...]:
    """Return the patterns for the facts of a group: first those of the aggregates, and then any for the keys."""
    group = packed_keys if total.key_predicates else "".join(keys)
    objects = (*values, *keys) if total.key_predicates else values
    return tuple(Atom(group, predicate, object_) for predicate, object_ in zip(total.predicates, objects, strict=True))


def build_reading_items(total: Total, atoms: Sequence[Atom]) -> tuple[Item, ...]:
    """Return the items that read the groups of a total, given the result of `build_group_atoms`."""
    masks = [atom._replace(predicate=name_mask(atom.predicate)) for atom in atoms[: len(total.aggregates)]]
    return *atoms, *(Exists(((mask,),), tuple(filter(None, mask[::2])), FALSE, tokens=()) for mask in masks)


def build_member_clause(clause: Clause, membership: Membership) -> Clause:
    """Return a clause that infers the members for the solutions of one."""
    total, keys, identity, arguments = membership
    group = clause.head[0].subject
    packs = [Pack((*arguments, *identity), _MEMBER), *([Pack(keys, group)] if total.key_predicates else [])]
    return replace(clause, head=(Atom(group, total.member_predicate, _MEMBER),), items=(*clause.items, *packs))


def find_group_facts(group: str, predicate: str, search: Search) -> Collection[Fact]:
    """Return the facts that the graph has for a group and one of its total's predicates."""
    facts = search.graph.find((group, predicate, None), FIRST_PAGE_FACTS)
    assert facts is not None, "a group has at most one of its own, and one of the default graph"
    return facts


def compute_aggregate(aggregate: Aggregate, values: Collection[str]) -> str:
    """Return an aggregate of some terms, as a query does. `UNBOUND` stands for a missing value, and for an error."""
    if aggregate.is_distinct:
        values = set(values)
    if aggregate.function == "COUNT":
        return str(Literal(sum(value != UNBOUND for value in values)))
    if UNBOUND in values:
        return UNBOUND
    return aggregate_numbers(aggregate.function, values) or aggregate_terms(aggregate.function, values)


def aggregate_terms(function: str, values: Collection[str]) -> str:
    """Return the SUM, AVG, MIN or MAX of any terms, or `UNBOUND` for an error."""
    if function in {"SUM", "AVG"}:
        result = compute_sum(function, list(map(parse_term, values)))
        return UNBOUND if result is None else format_term(result)
    choose = min if function == "MIN" else max
    return choose(values, key=lambda value: (encode_term(parse_term(value)), value), default=UNBOUND)


class TotalEvaluator:
    """The evaluation of the groups of one total. `clauses` are the results of `build_member_clause`.

    Attributes:
        min_rank: The rank at which the first groups are evaluated.
    """

    def __init__(self, total: Total, clauses: Sequence[Clause], min_rank: int) -> None:
        self.total = total
        self.clauses = clauses
        self.min_rank = min_rank
        self._has_negation = any(clause.negated_atoms for clause in clauses)
        self._backward_joins = [Join(clause.head[0], clause.items) for clause in clauses]

    def list_members(self, group: str, search: Search) -> Collection[Fact]:
        """Return the members of a group."""
        lookup = (group, self.total.member_predicate, None)
        members = search.graph.find(lookup, FIRST_PAGE_FACTS)
        if members is None:
            members = list(chain.from_iterable(search.graph.iter_pages(lookup)))
        search.count_steps(1 + len(members) // _MEMBERS_PER_STEP)
        if not self._has_negation:
            return members
        outdated = [member for member in members if not search.get_rank(member)]
        for join in self._backward_joins if outdated else ():
            outdated = join.select_unsolved(outdated, search)
        return set(members).difference(outdated) if outdated else members

    def compare_facts(self, groups: Collection[str], search: Search) -> tuple[set[Fact], set[Fact]]:
        """Return the inferred facts that the graph has for some groups, and those that it should have."""
        new_facts = set(self._compute_facts(groups, search))
        old_facts = set()
        masks = {each.predicate: name_mask(each.predicate) for each in self.total.aggregates}
        used_masks = [mask for mask in masks.values() if not search.graph.has_no_match((None, mask, None))]
        for predicate in (*self.total.predicates, *used_masks):
            for fact in (fact for group in groups for fact in find_group_facts(group, predicate, search)):
                if search.get_rank(fact):
                    old_facts.add(fact)
                elif fact in new_facts:  # the default graph has it
                    new_facts.remove(fact)
                elif predicate in masks:
                    new_facts.add((fact[0], masks[predicate], fact[2]))
        return old_facts, new_facts

    def _compute_facts(self, groups: Collection[str], search: Search) -> list[Fact]:
        """Return the facts that some groups have now. A group without members has none."""
        facts: list[Fact] = []
        aggregates = self.total.aggregates
        for group in groups:
            if members := self.list_members(group, search):
                rows = [member[2].split(PACK_SEPARATOR, len(aggregates)) for member in members]
                values = list(map(compute_aggregate, aggregates, zip(*rows, strict=True)))
                values += group.split(PACK_SEPARATOR) if self.total.key_predicates else ()
                facts += zip(repeat(group), self.total.predicates, values, strict=False)
        return facts
