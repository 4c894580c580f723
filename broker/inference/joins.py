"""Finding the solutions of a clause's items, in an order that the data decides.

Theory of operation. A join passes batches of *rows* through a tree of operators. A row is a tuple. It begins with None,
the join's constants and the values that the caller has given, and each operator appends to it: a pattern appends the
whole matched fact, and an expression its value. The position of each variable is fixed when the operator is built.

Tests and fully known patterns come as early as they can. Wherever several patterns could come next, the join looks them
up for each row, and continues with the one that has the fewest matches. So neither the spelling of a rule nor any
statistics decide the order. The operators behind such a choice are built when a row first takes them.

A *relaxed* join takes each `Exists` as both true and false. It finds every solution that the items can have had before
a negated pattern changed.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from functools import cached_property
from operator import itemgetter
from typing import Any, NamedTuple, Protocol, TypeAlias, TypeVar

from triplewire.broker.journal.line_sets import split_into_batches

from .clauses import Asserted, Atom, Compute, Exists, Item, Pack, Same, is_variable, select_atoms
from .expressions import FALSE, TRUE
from .facts import UNBOUND, Fact
from .graphs import FIRST_PAGE_FACTS, PAGE_GROWTH_FACTOR
from .pending_graph import PendingGraph

Row: TypeAlias = tuple[Any, ...]
_StartT = TypeVar("_StartT", bound=tuple[str, ...])

_ROWS_PER_BATCH = 256
# If all patterns have more matches than this, counting them would cost more than a bad choice does.
_MAX_COMPARED_FACTS = FIRST_PAGE_FACTS * PAGE_GROWTH_FACTOR**2
_MAX_NEEDLESS_SOLUTIONS = 1000


class Search(NamedTuple):
    """The graph and the callbacks that a join uses.

    Attributes:
        get_rank: Returns the rank of a fact of the graph, which is 0 if the fact is asserted.
        count_steps: Is told how much work the join has done, and may raise.
    """

    graph: PendingGraph
    get_rank: Callable[[Fact], int]
    count_steps: Callable[[int], None]


class _Layout(NamedTuple):
    """The rows at one place of a join.

    Attributes:
        positions: The position of each known term.
        remaining: The items that are still to be evaluated.
    """

    positions: Mapping[str, int]
    width: int
    remaining: tuple[Item, ...]

    def create_getter(self, terms: Sequence[str]) -> Callable[[Row], Any]:
        """Return a function that takes a tuple of terms from a row. It has None for a term that is not known."""
        positions = [self.positions.get(term, 0) for term in terms]
        if len(positions) > 1:
            return itemgetter(*positions)
        return itemgetter(slice(positions[0], positions[0] + 1) if positions else slice(0))

    def finish(self, item: Item) -> _Layout:
        """Return the layout without one of its remaining items."""
        index = self.remaining.index(item)
        return self._replace(remaining=self.remaining[:index] + self.remaining[index + 1 :])

    def append(self, terms: Sequence[str], unchecked: Iterable[str] = ()) -> _Layout:
        """Return the layout with values for `terms` at the end. A term that has two values then needs a test.

        A term that was known before needs that test only if it is in `unchecked`.
        """
        positions = dict(self.positions)
        tests = []
        for position, term in enumerate(terms, self.width):
            if term not in positions:
                positions[term] = position
            elif term not in self.positions or term in unchecked:
                positions[f"?@{position}"] = position
                tests.append(Same((term, f"?@{position}")))
        return _Layout(positions, self.width + len(terms), (*tests, *self.remaining))


class Result:
    """The last operator of a join, which knows where its rows have their values.

    Attributes:
        output_getters: For each of the join's outputs, the function that takes it from a row.
    """

    def __init__(self, layout: _Layout, join: Join) -> None:
        self.create_getter = layout.create_getter
        self.output_getters = [layout.create_getter(terms) for terms in join.outputs]
        self._premise_getters = [layout.create_getter(atom) for atom in join.premises]

    def run(self, rows: list[Row], _: Search) -> Iterator[Batch]:
        """Implement `_Operator`."""
        yield self, rows

    def list_premises(self, row: Row) -> list[Fact]:
        """Return the facts that a solution has for the join's premises."""
        return [get_premise(row) for get_premise in self._premise_getters]


Batch: TypeAlias = tuple[Result, list[Row]]


class _Operator(Protocol):
    def run(self, rows: list[Row], search: Search) -> Iterator[Batch]:
        """Yield the solutions that extend some rows, in batches that are not empty."""


class Join:
    """The evaluation of `items`, given values for the terms in `start`.

    Args:
        start: Variables, and constants that the given values must equal.
        items: What must hold.
        outputs: The tuples of terms that the caller will take from each solution.
        premises: The patterns whose facts the caller may ask for.
        is_relaxed: Whether each `Exists` counts as both true and false.
    """

    def __init__(
        self,
        start: Sequence[str],
        items: Sequence[Item],
        outputs: Sequence[Sequence[str]] = (),
        premises: Sequence[Atom] = (),
        *,
        is_relaxed: bool = False,
    ) -> None:
        self.outputs = outputs
        self.premises = premises
        self.is_relaxed = is_relaxed
        self._start = start
        self._items = tuple(items)

    @cached_property
    def _constants(self) -> tuple[str, ...]:
        groups = [self._start, *self.outputs, *self.premises, *(item.terms for item in self._items)]
        return tuple({term: None for terms in groups for term in terms if not is_variable(term)})

    @cached_property
    def _first_operator(self) -> _Operator:
        layout = _Layout({}, 1, self._items).append(self._constants)
        return self.build_operator(layout.append(self._start, unchecked=self._constants))

    def solve(self, starts: Iterable[tuple[str, ...]], search: Search) -> Iterator[Batch]:
        """Yield the solutions for each tuple of given values. The graph must not change meanwhile."""
        prefix = (None, *self._constants)
        for batch in split_into_batches(starts):
            yield from self._first_operator.run([prefix + start for start in batch], search)

    def select_unsolved(
        self, starts: Iterable[_StartT], search: Search, accept: Callable[[_StartT, Result, Row], bool] | None = None
    ) -> list[_StartT]:
        """Return those tuples of given values that have no solution, or none for which `accept` returns True.

        `accept` sees every solution of the returned tuples, and may see one twice.
        """
        unsolved: list[_StartT] = []
        for batch in split_into_batches(starts):
            remaining = set(batch)
            while remaining and not self._remove_solved(remaining, search, accept):
                pass
            unsolved += remaining
        return unsolved

    def _remove_solved(
        self, starts: set[_StartT], search: Search, accept: Callable[[_StartT, Result, Row], bool] | None
    ) -> bool:
        """Remove the solved tuples. Return False to begin again without them, if they have many further solutions."""
        first = 1 + len(self._constants)
        get_start = itemgetter(slice(first, first + len(self._start)))
        needless_count = 0
        for result, rows in self.solve(list(starts), search):
            for row in rows:
                start = get_start(row)
                if start not in starts:
                    needless_count += 1
                elif accept is None or accept(start, result, row):
                    starts.remove(start)
            if not starts or needless_count > _MAX_NEEDLESS_SOLUTIONS:
                return False
        return True

    def build_operator(self, layout: _Layout) -> _Operator:
        """Return the operator that comes next for the rows of a layout."""
        known = layout.positions
        for item in layout.remaining:
            if isinstance(item, Same) and (item.terms[0] in known or item.terms[1] in known):
                return self._build_equality(item, layout.finish(item))
            if isinstance(item, Pack) and item.target in known:
                next_layout = layout.finish(item).append(item.arguments, unchecked=item.arguments)
                return _Unpacking(item, known[item.target], self.build_operator(next_layout))
        atoms = [item for item in layout.remaining if isinstance(item, Atom)]
        # The premises come first, because a suspect has usually lost one of those.
        for atom in sorted(atoms, key=lambda atom: atom not in self.premises):
            if all(term in known for term in atom):
                return _Match(atom, layout, self)
        for item in layout.remaining:
            if isinstance(item, Compute | Exists | Asserted | Pack) and all(term in known for term in item.arguments):
                return self._build_test(item, layout.finish(item))
        if not atoms:
            assert not layout.remaining, "the translation gives each variable a value"
            return Result(layout, self)
        connected = [atom for atom in atoms if any(is_variable(term) and term in known for term in atom)]
        options = [_Match(atom, layout, self) for atom in connected or atoms]
        return options[0] if len(options) == 1 else _Choice(options)

    def _build_equality(self, item: Same, layout: _Layout) -> _Operator:
        positions = [layout.positions[term] for term in item.terms if term in layout.positions]
        if len(positions) == len(item.terms):
            return _Equality(*positions, next_operator=self.build_operator(layout))
        aliases = dict.fromkeys(item.terms, positions[0])
        return self.build_operator(layout._replace(positions={**layout.positions, **aliases}))

    def _build_test(self, item: Compute | Exists | Asserted | Pack, layout: _Layout) -> _Operator:
        if isinstance(item, Asserted):
            return _Assertion(layout.create_getter(item.terms), self.build_operator(layout))
        next_operator = self.build_operator(layout.append([item.target], unchecked=[item.target]))
        if isinstance(item, Compute):
            return _Computation(item, layout.create_getter(item.arguments), next_operator)
        if isinstance(item, Pack):
            return _Packing(item, layout.create_getter(item.arguments), next_operator)
        if self.is_relaxed:
            return _BothTruths(next_operator)
        return _Existence(item, layout.create_getter(item.arguments), next_operator)


# For each of some rows, the facts that match a pattern, or None if they are many and have not been read.
_Matches: TypeAlias = Sequence[Collection[Fact] | None]


class _Match:
    """An operator that looks up one pattern."""

    def __init__(self, atom: Atom, layout: _Layout, join: Join) -> None:
        self._get_lookup = layout.create_getter(atom)
        self._predicate = None if is_variable(atom.predicate) else atom.predicate
        self._atom = atom
        self._layout = layout
        self._join = join

    @cached_property
    def _next_operator(self) -> _Operator:
        # Built on demand, because the number of possible orders grows with the factorial of the patterns.
        return self._join.build_operator(self._layout.finish(self._atom).append(self._atom))

    def run(self, rows: list[Row], search: Search) -> Iterator[Batch]:
        return self.extend(rows, self.look_up(rows, search, FIRST_PAGE_FACTS), search)

    def look_up(self, rows: list[Row], search: Search, limit: int) -> _Matches:
        search.count_steps(len(rows))
        return search.graph.find_each(self._predicate, list(map(self._get_lookup, rows)), limit)

    def extend(self, rows: list[Row], matches: _Matches, search: Search) -> Iterator[Batch]:
        extended: list[Row] = []
        for row, facts in zip(rows, matches, strict=True):
            if facts is None or len(facts) > _ROWS_PER_BATCH:
                yield from self._run_pages(row, search)
                continue
            for fact in facts:
                extended.append(row + fact)  # noqa: PERF401 - a comprehension is slower for one or two facts
            if len(extended) >= _ROWS_PER_BATCH:
                search.count_steps(len(extended))
                yield from self._next_operator.run(extended, search)
                extended = []
        if extended:
            yield from self._next_operator.run(extended, search)

    def _run_pages(self, row: Row, search: Search) -> Iterator[Batch]:
        for facts in search.graph.iter_pages(self._get_lookup(row)):
            search.count_steps(len(facts) or _ROWS_PER_BATCH)  # an empty page had only hidden facts
            if facts:
                yield from self._next_operator.run([row + fact for fact in facts], search)


class _Choice:
    """An operator that passes each row to the pattern with the fewest matches."""

    def __init__(self, options: list[_Match]) -> None:
        self._options = options

    def run(self, rows: list[Row], search: Search, limit: int = FIRST_PAGE_FACTS) -> Iterator[Batch]:
        large_rows = []
        groups: dict[_Match, tuple[list[Row], list[Collection[Fact] | None]]] = {}
        for row, (option, facts) in zip(rows, self._choose(rows, search, limit), strict=True):
            if facts is None and limit < _MAX_COMPARED_FACTS:
                large_rows.append(row)
            elif facts is None or facts:
                own_rows, own_matches = groups.get(option) or groups.setdefault(option, ([], []))
                own_rows.append(row)
                own_matches.append(facts)
        for option, (own_rows, own_matches) in groups.items():
            yield from option.extend(own_rows, own_matches, search)
        for row in large_rows:
            yield from self.run([row], search, limit * PAGE_GROWTH_FACTOR)

    def _choose(self, rows: list[Row], search: Search, limit: int) -> list[tuple[_Match, Collection[Fact] | None]]:
        """Return the best pattern for each row with its matches, or with None if all patterns exceed `limit`."""
        options = self._options
        choices: list[tuple[_Match, Collection[Fact] | None]] = [(options[0], None)] * len(rows)
        undecided: Sequence[int] = range(len(rows))
        for option in options:
            matches = option.look_up([rows[number] for number in undecided], search, limit)
            for number, facts in zip(undecided, matches, strict=True):
                best = choices[number][1]
                if facts is not None and len(facts) <= limit and (best is None or len(facts) < len(best)):
                    choices[number] = option, facts
            # No other pattern is much better than one with a single match.
            undecided = [number for number in undecided if (best := choices[number][1]) is None or len(best) > 1]
            if not undecided:
                break
        if (last_choice := choices[-1][0]) is not options[0]:  # later rows are likely to choose alike
            self._options = [last_choice, *(option for option in options if option is not last_choice)]
        return choices


class _Equality:
    """An operator that keeps the rows with equal terms at two positions."""

    def __init__(self, *positions: int, next_operator: _Operator) -> None:
        self._first, self._second = positions
        self._next_operator = next_operator

    def run(self, rows: list[Row], search: Search) -> Iterator[Batch]:
        first, second = self._first, self._second
        return _continue(self._next_operator, [row for row in rows if row[first] == row[second]], search)


class _Assertion:
    """An operator that keeps the rows in which a fact is asserted."""

    def __init__(self, get_fact: Callable[[Row], Any], next_operator: _Operator) -> None:
        self._get_fact = get_fact
        self._next_operator = next_operator

    def run(self, rows: list[Row], search: Search) -> Iterator[Batch]:
        return _continue(self._next_operator, [row for row in rows if not search.get_rank(self._get_fact(row))], search)


class _Computation:
    """An operator that appends the value of an expression."""

    def __init__(self, item: Compute, get_arguments: Callable[[Row], Any], next_operator: _Operator) -> None:
        self._item = item
        self._get_arguments = get_arguments
        self._next_operator = next_operator

    def run(self, rows: list[Row], search: Search) -> Iterator[Batch]:
        search.count_steps(self._item.expression.step_count * len(rows))
        arguments = list(map(self._get_arguments, rows))
        values = self._item.expression.evaluate(set(arguments))
        rows = [(*row, values[each]) for row, each in zip(rows, arguments, strict=True)]
        if not self._item.may_fail:
            rows = [row for row in rows if row[-1] != UNBOUND]
        return _continue(self._next_operator, rows, search)


class _Packing:
    """An operator that appends several terms as one."""

    def __init__(self, item: Pack, get_arguments: Callable[[Row], Any], next_operator: _Operator) -> None:
        self._join_terms = item.separator.join
        self._get_arguments = get_arguments
        self._next_operator = next_operator

    def run(self, rows: list[Row], search: Search) -> Iterator[Batch]:
        packed_terms = map(self._join_terms, map(self._get_arguments, rows))
        return self._next_operator.run([(*row, term) for row, term in zip(rows, packed_terms, strict=True)], search)


class _Unpacking:
    """An operator that appends the terms that are packed at a position, unless they are fewer than the item has."""

    def __init__(self, item: Pack, position: int, next_operator: _Operator) -> None:
        self._item = item
        self._position = position
        self._next_operator = next_operator

    def run(self, rows: list[Row], search: Search) -> Iterator[Batch]:
        position, separator, count = self._position, self._item.separator, len(self._item.arguments)
        width = len(rows[0]) + count
        rows = [(*row, *row[position].split(separator, count - 1)) for row in rows]
        return _continue(self._next_operator, [row for row in rows if len(row) == width], search)


class _Existence:
    """An operator that appends whether a pattern has a solution."""

    def __init__(self, item: Exists, get_arguments: Callable[[Row], Any], next_operator: _Operator) -> None:
        self._joins = [Join(item.arguments, branch) for branch in item.branches]
        # Most graphs have no masks of totals at all, which one lookup shows for a whole batch.
        self._any_mask = None if item.tokens else (None, select_atoms(item.branches[0])[0].predicate, None)
        self._get_arguments = get_arguments
        self._next_operator = next_operator

    def run(self, rows: list[Row], search: Search) -> Iterator[Batch]:
        if self._any_mask and search.graph.has_no_match(self._any_mask):
            return self._next_operator.run([(*row, FALSE) for row in rows], search)
        arguments = list(map(self._get_arguments, rows))
        unsolved = set(arguments)
        for join in self._joins:
            unsolved = set(join.select_unsolved(unsolved, search))
        rows = [(*row, FALSE if each in unsolved else TRUE) for row, each in zip(rows, arguments, strict=True)]
        return self._next_operator.run(rows, search)


class _BothTruths:
    """The operator for an `Exists` in a relaxed join."""

    def __init__(self, next_operator: _Operator) -> None:
        self._next_operator = next_operator

    def run(self, rows: list[Row], search: Search) -> Iterator[Batch]:
        return self._next_operator.run([(*row, truth) for row in rows for truth in (TRUE, FALSE)], search)


def _continue(operator: _Operator, rows: list[Row], search: Search) -> Iterator[Batch]:
    return operator.run(rows, search) if rows else iter(())
