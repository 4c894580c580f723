"""The totals of a grouped sub-SELECT: their form as clauses, and their values.

Theory of operation. Each branch of the sub-SELECT becomes a clause whose solutions are the *members* of groups. A group
has an auxiliary fact for each aggregate, whose subject names the group. The rest of the rule reads those facts like any
others. With one key, the name of a group is the key itself. Several keys are packed, and each has a fact of its own, so
that a join can find the groups by any of them.

A group is evaluated again as a whole when a member may have changed (`pending_groups.py`). Its facts therefore depend
only on its members, and not on the order in which they came, and nothing else has to be kept.

A named graph sees the facts of the default graph, also where its own members give a group another value. It then infers
a *mask* for the outdated fact, and the rule reads only facts without one.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence

from pyoxigraph import Literal

from triplewire.broker.sparql.expressions.sums import compute_sum
from triplewire.broker.sparql.sort_keys import encode_term

from .clauses import Aggregate, Atom, Clause, Exists, Item, Membership, Same, Total
from .expressions import FALSE, pack_terms, unpack_terms
from .facts import UNBOUND, Fact, format_term, parse_term
from .graphs import FIRST_PAGE_FACTS
from .joins import Join, Result, Row, Search


def name_mask(predicate: str) -> str:
    """Return the predicate of the masks for the facts of an aggregate."""
    return f"{predicate}-mask"


def build_group_atoms(total: Total, keys: Sequence[str], values: Sequence[str], packed_keys: str) -> tuple[Atom, ...]:
    """Return the facts of a group, or their patterns: first those of the aggregates, and then any for the keys."""
    group = packed_keys if total.key_predicates else pack_terms(keys)
    objects = (*values, *keys) if total.key_predicates else values
    return tuple(Atom(group, predicate, object_) for predicate, object_ in zip(total.predicates, objects, strict=True))


def build_reading_items(total: Total, atoms: Sequence[Atom]) -> tuple[Item, ...]:
    """Return the items that read the groups of a total, given the result of `build_group_atoms`."""
    masks = [atom._replace(predicate=name_mask(atom.predicate)) for atom in atoms[: len(total.aggregates)]]
    return *atoms, *(Exists(((mask,),), tuple(filter(None, mask[::2])), FALSE, tokens=()) for mask in masks)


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
    if aggregate.function in {"SUM", "AVG"}:
        result = compute_sum(aggregate.function, list(map(parse_term, values)))
        return UNBOUND if result is None else format_term(result)
    choose = min if aggregate.function == "MIN" else max
    return choose(values, key=lambda value: (encode_term(parse_term(value)), value), default=UNBOUND)


class _MemberJoin:
    """The members that one clause gives some groups."""

    def __init__(self, clause: Clause, membership: Membership) -> None:
        self.clause = clause
        # A computed key narrows no lookup, so one join finds the members for all its values.
        linked_terms = {term for item in clause.items if isinstance(item, Atom | Same) for term in item.terms}
        self._start_positions = [position for position, key in enumerate(membership.keys) if key in linked_terms]
        start = [membership.keys[position] for position in self._start_positions]
        outputs = [membership.keys, membership.identity, membership.arguments]
        self._join = Join(start, clause.items, outputs, premises=clause.atoms)

    def solve(self, groups: Collection[str], search: Search) -> Iterator[tuple[Result, list[Row]]]:
        """Yield the solutions for some groups, and possibly for others."""
        keys = map(unpack_terms, groups)
        return self._join.solve({tuple(each[position] for position in self._start_positions) for each in keys}, search)


class TotalJoins:
    """The evaluation of the groups of one total, whose members are the solutions of `clauses`.

    Attributes:
        min_rank: The rank at which the first groups are evaluated.
    """

    def __init__(self, total: Total, clauses: Sequence[Clause], min_rank: int) -> None:
        self.total = total
        self.clauses = clauses
        self.min_rank = min_rank
        self._joins = [_MemberJoin(clause, clause.membership) for clause in clauses if clause.membership]

    def iter_members(self, group: str, search: Search) -> Iterator[tuple[Clause, Result, Row]]:
        """Yield one solution for each member of a group."""
        identities = set()
        for join in self._joins:
            for result, rows in join.solve([group], search):
                get_keys, get_identity, _ = result.output_getters
                for row in rows:
                    if pack_terms(get_keys(row)) == group and get_identity(row) not in identities:
                        identities.add(get_identity(row))
                        yield join.clause, result, row

    def compare_facts(self, groups: Collection[str], search: Search) -> tuple[set[Fact], set[Fact]]:
        """Return the inferred facts that the graph has for some groups, and those that it should have."""
        new_facts = set(self._compute_facts(groups, search))
        old_facts = set()
        masks = {each.predicate: name_mask(each.predicate) for each in self.total.aggregates}
        for predicate in (*self.total.predicates, *masks.values()):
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
        members: dict[str, dict[Row, Row]] = defaultdict(dict)
        for join in self._joins:
            for result, rows in join.solve(groups, search):
                get_keys, get_identity, get_arguments = result.output_getters
                for row in rows:
                    members[pack_terms(get_keys(row))][get_identity(row)] = get_arguments(row)
        facts: list[Fact] = []
        for group in filter(members.__contains__, groups):
            search.count_steps(len(members[group]))
            columns = zip(*members[group].values(), strict=True)
            values = list(map(compute_aggregate, self.total.aggregates, columns))
            facts += [atom[:] for atom in build_group_atoms(self.total, unpack_terms(group), values, group)]
        return facts
