"""The property paths of a rule, as items of clauses.

Theory of operation. Sequences and inverses are joins, and alternatives are separate branches. A repeated path, such as
`:link+`, needs recursion. It becomes an auxiliary predicate with clauses of its own, so its pairs are maintained like
any inferred triple.

All pairs of a network would be far too many. So the predicate has only the pairs that begin at a *root*: a constant, or
a value that the other patterns allow for one end of the path. Those patterns are the *selection*.

If they restrict both ends, an end with a pattern such as `?s a ex:Source` is preferred, and otherwise the subject. A
path in a negation has all subjects of its property as roots if the other patterns can follow from the rule's results.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from itertools import chain, pairwise, product
from typing import TypeAlias

from triplewire.broker.sparql import tree

from .clauses import (
    Atom,
    Clause,
    Compute,
    Exists,
    Item,
    Same,
    is_variable,
    list_variables,
    select_atoms,
    select_connected,
    select_evaluable,
)
from .expressions import TRUE, RuleExpression, read_constant
from .facts import is_auxiliary

MAX_BRANCHES = 512


class TooManyBranchesError(Exception):
    """The alternatives of a rule have more than `MAX_BRANCHES` combinations."""

    def __str__(self) -> str:
        return (
            f"the alternatives of this rule have more than {MAX_BRANCHES} combinations; "
            "let another rule infer what some of them have in common, or list terms with VALUES"
        )


@dataclass(frozen=True, slots=True)
class _Repetition:
    """One or more hops along `path`, before a root has been chosen."""

    subject: str
    path: tree.PropertyPath
    object_: str


@dataclass(frozen=True, slots=True)
class _Node:
    """A variable that must be a subject or an object of some triple, for a path of length zero."""

    variable: str


@dataclass(frozen=True, slots=True)
class Multiplicity:
    """Terms that tell apart solutions with the same values, which an aggregate counts separately.

    Those are the variables that a solution does not show, and constants for the alternatives that it has taken.
    """

    terms: tuple[str, ...]


# An item, or what `PathTranslator.complete` turns into items once the whole branch is known.
DraftItem: TypeAlias = Item | _Repetition | _Node | Multiplicity
Draft: TypeAlias = tuple[DraftItem, ...]


class PathTranslator:
    """The translation of one rule's paths.

    Args:
        location: The rule's file and line.
        new_variables: Variables that the rule does not use.
        new_predicates: Auxiliary predicates that no rule uses.
        may_select: Returns whether a pattern outside an EXISTS or a MINUS may select the roots of a path within it.

    Attributes:
        clauses: The clauses of the auxiliary predicates.
    """

    def __init__(
        self,
        location: str,
        new_variables: Iterator[str],
        new_predicates: Iterator[str],
        may_select: Callable[[Atom], bool],
    ) -> None:
        self.clauses: list[Clause] = []
        self._may_select = may_select
        self._location = location
        self._new_variables = new_variables
        self._new_predicates = new_predicates
        # Branches repeat their common part. They share a predicate for each written path and direction.
        self._predicates: dict[tuple[int, bool], str] = {}
        self._selections: set[tuple[str, str, tuple[Item, ...]]] = set()

    def translate(self, subject: str, path: tree.PropertyPath, object_: str) -> list[Draft]:
        """Return the alternatives of a path without variables (SPARQL 1.1 Query, 18.2.2.3 and 18.5)."""
        if alternatives := tree.list_alternatives(path):
            return [
                (Multiplicity((str(number),)), *draft)
                for number, alternative in enumerate(alternatives)
                for draft in self.translate(subject, alternative, object_)
            ]
        match path:
            case tree.PredicatePath(tree.Constant() as predicate):
                return [(Atom(subject, read_constant(predicate), object_),)]
            case tree.InversePath(inner):
                return self.translate(object_, inner, subject)
            case tree.SequencePath(hops):
                nodes = [subject, *(next(self._new_variables) for _ in hops[1:]), object_]
                pairs = zip(hops, pairwise(nodes), strict=True)
                drafts = combine([self.translate(first, hop, last) for hop, (first, last) in pairs])
                return [(Multiplicity(tuple(nodes[1:-1])), *draft) for draft in drafts]
            case tree.NegatedPropertySet(predicates):
                variable = next(self._new_variables)
                text = " && ".join(f"?p != {predicate.text}" for predicate in predicates) or "true"
                test = Compute(RuleExpression(text, ["p"], "", is_condition=True), (variable,), TRUE, may_fail=False)
                return [(Multiplicity((variable,)), Atom(subject, variable, object_), test)]
        assert isinstance(path, tree.RepeatedPath)
        return self._translate_repeated_path(subject, path, object_)

    def _translate_repeated_path(self, subject: str, path: tree.RepeatedPath, object_: str) -> list[Draft]:
        # Such a path matches each pair only once (SPARQL 1.1 Query, 18.5).
        drafts = list(map(drop_multiplicities, self.translate(subject, path.path, object_)))
        if path.is_transitive:
            zero_length = [draft for draft in drafts if all(isinstance(item, Same | _Node) for item in draft)]
            drafts = [(_Repetition(subject, path.path, object_),), *zero_length]
        if path.allows_zero_length:
            same = Same((subject, object_))
            drafts.append((same, _Node(subject)) if is_variable(subject) and is_variable(object_) else (same,))
        return drafts

    def complete(self, draft: Draft, context: Sequence[DraftItem] = ()) -> list[tuple[Item, ...]]:
        """Turn a whole branch into items. `context` has items that hold wherever the branch is evaluated."""
        draft = drop_multiplicities(draft)
        context = drop_multiplicities(context)
        choices = [
            self._require_node(item, draft, (*context, *draft[:index])) if isinstance(item, _Node) else [(item,)]
            for index, item in enumerate(draft)
        ]
        selectors = [item for item in context if not isinstance(item, Atom) or self._may_select(item)]
        return [self._choose_roots(list(each), selectors) for each in combine(choices)]

    def _require_node(self, node: _Node, draft: Draft, context: Sequence[DraftItem]) -> list[Draft]:
        """Return patterns that make a variable a node of the graph, unless other patterns do so already."""
        equalities = [item for item in draft if isinstance(item, Same)]
        aliases = {term for item in select_connected(equalities, {node.variable}) for term in item.terms}
        if any(isinstance(item, _Node) and item.variable in aliases for item in context):
            return [()]
        for item in chain(draft, context):
            is_path = isinstance(item, _Repetition) or (isinstance(item, Atom) and not is_auxiliary(item.predicate))
            if is_path and not aliases.isdisjoint((item.subject, item.object_)):  # type: ignore[union-attr]
                return [()]
        predicate, other = next(self._new_variables), next(self._new_variables)
        return [(Atom(node.variable, predicate, other),), (Atom(other, predicate, node.variable),)]

    def _choose_roots(self, items: list[DraftItem], context: Sequence[DraftItem]) -> tuple[Item, ...]:
        """Replace each repetition with a pattern of an auxiliary predicate, which can then select further roots."""
        while repetitions := [item for item in items if isinstance(item, _Repetition)]:
            options = []
            for repetition, is_forward in product(repetitions, (True, False)):
                ends = (repetition.subject, repetition.object_)
                root, far_end = ends if is_forward else ends[::-1]
                own_selection = _select_roots(root, far_end, items)
                selection = own_selection or _select_roots(root, far_end, [*items, *context])
                # A pattern such as `?s a :Source` is likely to allow fewer roots than one with two variables.
                has_constant = any(
                    root in atom and not all(map(is_variable, atom[::2])) for atom in select_atoms(selection)
                )
                merit = (not is_variable(root), bool(own_selection), has_constant, bool(selection))
                options.append((merit, repetition, is_forward, root, far_end, selection))
            _, repetition, is_forward, root, far_end, selection = max(options, key=lambda option: option[0])
            predicate = self._define_predicate(repetition.path, root, selection, is_forward=is_forward)
            items[items.index(repetition)] = Atom(root, predicate, far_end)
        return tuple(items)  # type: ignore[arg-type]  # no draft item is left

    def _define_predicate(
        self, path: tree.PropertyPath, root: str, selection: tuple[Item, ...], *, is_forward: bool
    ) -> str:
        """Return the predicate that links roots to what they reach along a path, and add the selected roots to it."""
        hop = path if is_forward else tree.InversePath(path)
        predicate = self._predicates.get((id(path), is_forward))
        if predicate is None:
            predicate = self._predicates[id(path), is_forward] = next(self._new_predicates)
            any_root, reached = next(self._new_variables), next(self._new_variables)
            pair = Atom(any_root, predicate, reached)
            # A term that the path has reached is a node of the graph, so no pattern has to check that.
            self._add_hop(pair, hop, (pair,), selection_size=0, context=(_Repetition(any_root, hop, reached),))
        if (predicate, root, selection) not in self._selections:
            self._selections.add((predicate, root, selection))
            self._add_hop(Atom(root, predicate, root), hop, selection, selection_size=len(selection), context=())
        return predicate

    def _add_hop(
        self, pair: Atom, hop: tree.PropertyPath, items: tuple[Item, ...], *, selection_size: int, context: Draft
    ) -> None:
        """Add the clauses that extend `pair` by one hop wherever `items` hold. For `context`, see `complete`."""
        end = next(self._new_variables)
        head = (pair._replace(object_=end),)
        for draft in self.translate(pair.object_, hop, end):
            for branch in self.complete(items + draft, context):
                self.clauses.append(Clause(self._location, head, branch, selection_size))


def drop_multiplicities(draft: Sequence[DraftItem]) -> Draft:
    """Return a draft without its `Multiplicity` items."""
    return tuple(item for item in draft if not isinstance(item, Multiplicity))


def combine(choices: Sequence[Sequence[Draft]]) -> list[Draft]:
    """Return each way to join one alternative of each choice. Raise `TooManyBranchesError` if there are too many."""
    drafts: list[Draft] = [()]
    for alternatives in choices:
        check_branch_count(len(drafts) * len(alternatives))
        drafts = [draft + alternative for draft in drafts for alternative in alternatives]
    return drafts


def check_branch_count(count: int) -> None:
    """Raise `TooManyBranchesError` if a rule would have `count` branches, and those are too many."""
    if count > MAX_BRANCHES:
        raise TooManyBranchesError


def _select_roots(root: str, far_end: str, items: Sequence[DraftItem]) -> tuple[Item, ...]:
    """Return those of `items` that restrict the values of `root` without knowing the far end of its path."""
    if not is_variable(root):
        return ()
    positive = [item for item in items if not isinstance(item, Exists | _Repetition | _Node | Multiplicity)]
    # A pattern for any predicate would start a join from every triple, which pays only if the root is its node.
    open_atoms = [atom for atom in select_atoms(positive) if is_variable(atom.predicate) and root not in atom[::2]]
    positive = [item for item in positive if item not in open_atoms]
    selection = select_evaluable(select_connected(positive, {root}, barrier=far_end))
    return tuple(selection) if root in list_variables(selection) else ()
