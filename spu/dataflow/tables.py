"""Tables of quads, whose indexes are caches of lookups in the store.

An index maps a *key*, the values of some columns, to a *bucket*. The bucket has one *item* for each matching row, with
the values of the other columns. A key or an item with exactly one column is a bare term, and any other is a tuple:

    columns                       key columns    index
    (subject, object)             (0,)           {subject: (object, ...)}
    (subject, object)             ()             {(): ((subject, object), ...)}
    (subject, object, graph)      (0, 2)         {(subject, graph): (object, ...)}

A bucket is read from the store when it is first needed, and cached as a tuple, which each write then updates. A bucket
with more than `MAX_CACHED_BUCKET_SIZE` items is a `_LargeBucket`, which reads the store each time. The buckets of a
subject that a write has created, such as an observation, are built from the delta.

Generated code holds a list with the two *views* of an index, `[old, new]`. Both are the same object, except between
`QuadTable.open` and `QuadTable.close`. Those methods replace the list's first element, but never the list itself.
"""

from __future__ import annotations

import math
import sys
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from functools import partial
from itertools import count, islice
from operator import attrgetter, itemgetter
from typing import Any, NamedTuple, Protocol, TypeAlias

from pyoxigraph import BlankNode, DefaultGraph, NamedNode, Quad

from triplewire.broker.errors import NotEnoughMemory
from triplewire.broker.model import GraphName, QuadMatcher
from triplewire.broker.runtime.memory import Purpose, check_memory_during
from triplewire.broker.sparql.expressions.times import parse_exact_timestamp

from .rules import GraphMode, QuadSource
from .run import NEW, OLD, Budget, WeightedRows

Positions: TypeAlias = tuple[int, ...]
Views: TypeAlias = list[dict[Any, Collection[Any]]]

MAX_CACHED_BUCKET_SIZE = 64
_MAX_COMPARED_TIMES = 4000  # about as many as `parse_exact_timestamp` caches for the rules
_STEPS_PER_STORE_LOOKUP = 5
_ITEMS_READ_PER_CANDIDATE = 16
_MAX_GRAPHS_READ_SINGLY = 8  # with more, one lookup reads all graphs, and drops the quads of the others
_RESOURCE_TYPES = (NamedNode, BlankNode)
_QUAD_FIELDS = ("subject", "predicate", "object", "graph_name")


class StoreAccess(Protocol):
    """The store as tables read it, with the budget of the running plan and the total size of the caches."""

    budget: Budget
    cached_term_count: int

    @property
    def match_quads(self) -> QuadMatcher:
        """The function that looks quads up in the store."""


class TimeSpan(NamedTuple):
    """The first and the last of some times, in nanoseconds since 1970."""

    earliest_ns: int
    latest_ns: int


def make_picker(positions: Sequence[int]) -> Callable[[Any], Any]:
    """Return a function that picks columns from a row: a bare value for one position, or else a tuple."""
    return itemgetter(*positions) if positions else lambda _: ()


def list_candidates(budget: Budget, *buckets: Collection[Any]) -> Iterator[Any]:
    """Yield distinct items that include all those which every bucket has, without knowing the buckets' sizes.

    The buckets are read in turn until one ends, so the smallest determines the cost. Only its items are needed, and
    the caller's check of an item costs more than reading it. So reading runs ahead, but some items are yielded on the
    way, because the caller may need only one match.
    """
    yielded = set()
    readers = [(iter(bucket), list[Any]()) for bucket in buckets]
    for position in count():
        for iterator, items in readers:
            chunk = list(islice(iterator, _ITEMS_READ_PER_CANDIDATE))
            budget.spend(len(chunk))
            items.extend(chunk)
            if len(chunk) < _ITEMS_READ_PER_CANDIDATE:
                yield from (item for item in dict.fromkeys(items) if item not in yielded)
                return
        for _, items in readers:
            if items[position] not in yielded:
                yielded.add(items[position])
                yield items[position]


class WeightedRowIndexes(dict[Positions, dict[Any, list[tuple[tuple[Any, ...], int]]]]):
    """Indexes of weighted rows by the columns of their keys. Each is built when it is first needed."""

    def __init__(self, rows: WeightedRows, budget: Budget) -> None:
        self._rows = rows
        self._budget = budget

    def __missing__(self, positions: Positions) -> dict[Any, list[tuple[tuple[Any, ...], int]]]:
        self._budget.spend(len(self._rows))
        get_key = make_picker(positions)
        index = self[positions] = {}
        for row, weight in self._rows:
            index.setdefault(get_key(row), []).append((row, weight))
        return index


class QuadTable:
    """The quads that a `QuadSource` describes.

    Attributes:
        changes: The rows that the write in progress has changed.
    """

    def __init__(self, source: QuadSource, store: StoreAccess) -> None:
        self.source = source
        self.store = store
        self.changes: WeightedRows = ()
        self.fields = ["subject", "object"]
        self.fields += ["predicate"] * (source.predicate is None) + ["graph_name"] * (source.mode is GraphMode.EACH)
        self._get_row = attrgetter(*self.fields)
        self._merges_graphs = source.mode is GraphMode.MERGE and not source.graphs.is_single_graph
        is_default_graph = isinstance(source.graphs.single_graph, DefaultGraph)
        self._has_all_of_default_graph = is_default_graph and not source.has_only_blank_objects
        self._indexes: dict[Positions, _Index] = {}
        self._is_empty: bool | None = None  # None if it is unknown
        self._replaced_times: TimeSpan | None = None
        self._has_compared_times = False  # whether `_replaced_times` belongs to the write in progress
        named = source.graphs.named_graphs
        self._graphs_to_read: list[GraphName] | None = None
        if named is not None and len(named) <= _MAX_GRAPHS_READ_SINGLY:
            self._graphs_to_read = [*[DefaultGraph()] * source.graphs.includes_default_graph, *sorted(named, key=str)]

    def get_views(self, positions: Positions) -> Views:
        """Return the old and the new view of the index whose key has these columns."""
        index = self._indexes.get(positions)
        if index is None:
            index = self._indexes[positions] = _Index(self, positions)
            if self.changes:
                index.views[OLD] = _OldIndex(index, self.changes)
        return index.views

    def read_changes(self) -> WeightedRows:
        """Return the rows that the write in progress has changed."""
        return self.changes

    def is_empty_throughout_write(self) -> bool:
        """Check whether the table has no rows, neither before nor after the write in progress."""
        if self.changes:
            return False
        if self._is_empty is None:
            self.store.budget.restart(math.inf, math.inf)  # no rule is running
            self._is_empty = not any(True for _ in self.match_quads({}))
        return self._is_empty

    def find_replaced_times(self) -> TimeSpan | None:
        """Return the span of the old and new objects if the write in progress only replaces times, or else None."""
        if not self._has_compared_times:
            self._has_compared_times = True
            self._replaced_times = _find_replaced_times(self.changes)
        return self._replaced_times

    def open(self, quads: Iterable[tuple[Quad, int]], *, is_huge: bool = False) -> None:
        """Set `changes` for a write that the store has applied, and let the old views show the table before that write.

        Args:
            quads: The changed quads with their weights. They must have the table's predicate, if it has a fixed one.
                Those in other graphs are ignored.
            is_huge: Whether to save memory by iterating over `quads` again each time that `changes` is read. A table
                that merges several graphs stores its changes anyway.
        """
        self._is_empty = None
        self._has_compared_times = False
        if self._has_all_of_default_graph and not is_huge:
            self.changes = changes = []
            for quad, weight in quads:
                if type(quad.graph_name) is DefaultGraph:
                    changes.append((self._get_row(quad), weight))
        elif self._merges_graphs:
            self.changes = self._merge_changes(self._select_rows(quads))
        else:
            self.changes = _RereadRows(partial(self._select_rows, quads)) if is_huge else [*self._select_rows(quads)]
        if self.changes:
            for index in self._indexes.values():
                index.views[OLD] = _OldIndex(index, self.changes)

    def _select_rows(self, quads: Iterable[tuple[Quad, int]]) -> Iterator[tuple[tuple[Any, ...], int]]:
        source, get_row = self.source, self._get_row
        if source.has_only_blank_objects:
            quads = (change for change in quads if isinstance(change[0].object, BlankNode))
        return ((get_row(quad), weight) for quad, weight in quads if quad.graph_name in source.graphs)

    def close(self) -> None:
        """Forget the changes at the end of a write, and make the old views equal to the new ones."""
        self.changes = ()
        for index in self._indexes.values():
            index.views[OLD] = index.views[NEW]

    def update_caches(self, new_subjects: Collection[Any]) -> None:
        """Apply the changes to the cached buckets. The `new_subjects` had no quads before the write."""
        for positions, index in self._indexes.items():
            if index:
                index.apply(self.changes, new_subjects if positions == (0,) else ())

    def clear_caches(self) -> None:
        """Drop all cached buckets."""
        self._is_empty = None
        for index in self._indexes.values():
            index.clear()

    def _merge_changes(self, changes: Iterable[tuple[tuple[Any, ...], int]]) -> WeightedRows:
        """Return the changes of the merged graphs: the triples that no graph had before, or that none has now."""
        net_weights: Counter[tuple[Any, ...]] = Counter()
        merged = []
        try:
            for row, weight in check_memory_during(changes, Purpose.RESULTS):
                net_weights[row] += weight
            for row, weight in check_memory_during(net_weights.items(), Purpose.RESULTS):
                graph_count = sum(1 for _ in self.match_quads(dict(zip(self.fields, row, strict=True))))
                if change := (graph_count > 0) - (graph_count > weight):
                    merged.append((row, change))
        except NotEnoughMemory as error:  # the store has the write, so only the plans that read this table may fail
            return _UnavailableRows(error.description)
        return merged

    def match_quads(self, terms: dict[str, Any]) -> Iterable[Quad]:
        """Return the store's quads that belong to the table, and have these terms in the named fields."""
        subject, predicate, object_, graph = map(terms.get, _QUAD_FIELDS)
        if not self._can_match(terms):
            return ()
        predicate = predicate or self.source.predicate
        match, graphs = self.store.match_quads, self._graphs_to_read if graph is None else [graph]
        quads: Iterable[Quad]
        if graphs is None:
            quads = self._select(match(subject, predicate, object_, None), self._is_in_graphs)
        elif len(graphs) == 1:
            quads = match(subject, predicate, object_, graphs[0])
        else:
            quads = (quad for name in graphs for quad in match(subject, predicate, object_, name))
        return self._select(quads, _has_blank_object) if self.source.has_only_blank_objects else quads

    def read_distinct(self, terms: dict[str, Any], pick: Callable[[Quad], Any]) -> Iterator[Any]:
        """Return what `pick` takes from each row that has these terms."""
        items = map(pick, self.match_quads(terms))
        return _drop_repeats(items) if self._merges_graphs else items

    def _can_match(self, terms: dict[str, Any]) -> bool:
        """Check that each term is valid in its field. A slot may hold None or a literal that no subject can equal."""
        for name, term in terms.items():
            if name == "object":
                is_valid = isinstance(term, BlankNode) if self.source.has_only_blank_objects else term is not None
            elif name == "predicate":
                is_valid = isinstance(term, NamedNode)
            else:
                is_valid = isinstance(term, _RESOURCE_TYPES) and (name == "subject" or term in self.source.graphs)
            if not is_valid:
                return False
        return True

    def _is_in_graphs(self, quad: Quad) -> bool:
        return quad.graph_name in self.source.graphs

    def _select(self, quads: Iterable[Quad], is_wanted: Callable[[Quad], bool]) -> Iterator[Quad]:
        for quad in quads:
            if is_wanted(quad):
                yield quad
            else:
                self.store.budget.spend()


class _UnavailableRows(Collection[Any]):
    """Rows that did not fit into memory. Reading them raises `NotEnoughMemory`."""

    def __init__(self, description: str) -> None:
        self._description = description

    def __bool__(self) -> bool:
        return True

    def __iter__(self) -> Iterator[Any]:
        raise NotEnoughMemory(self._description)

    def __contains__(self, row: object) -> bool:
        raise NotEnoughMemory(self._description)

    def __len__(self) -> int:
        raise NotEnoughMemory(self._description)


class _RereadRows(Collection[Any]):
    """A collection of rows that are not stored, but read again for each iteration."""

    def __init__(self, read: Callable[[], Iterator[Any]]) -> None:
        self._read = read
        self._has_rows = any(True for _ in read())
        self._count: int | None = None  # a plan that is evaluated again never asks for it

    def __bool__(self) -> bool:
        return self._has_rows

    def __iter__(self) -> Iterator[Any]:
        return check_memory_during(self._read(), Purpose.RESULTS)

    def __contains__(self, row: object) -> bool:
        return row in self._read()

    def __len__(self) -> int:
        if self._count is None:
            self._count = sum(1 for _ in self._read())
        return self._count


class _Index(dict[Any, Collection[Any]]):
    """The new view of an index, which reads the buckets that it lacks from the store."""

    def __init__(self, table: QuadTable, positions: Positions) -> None:
        others = [position for position in range(len(table.fields)) if position not in positions]
        self.views: Views = [self, self]
        self.get_key, self.get_item = make_picker(positions), make_picker(others)
        self._table = table
        self._key_fields = [table.fields[position] for position in positions]
        self._item_fields = [table.fields[position] for position in others]
        self._pick_item: Callable[[Quad], Any] = attrgetter(*self._item_fields) if others else self.get_item
        source = table.source
        is_plain = positions in {(0,), (1,)} and source.predicate is not None and source.mode is GraphMode.MERGE
        self._only_graph = source.graphs.single_graph if is_plain else None

    def __missing__(self, key: Any) -> Collection[Any]:
        items = tuple(islice(self.read(key), MAX_CACHED_BUCKET_SIZE + 1))
        store = self._table.store
        store.cached_term_count += 1 + len(items)
        bucket = self[key] = items if len(items) <= MAX_CACHED_BUCKET_SIZE else _LargeBucket(self, key, {})
        store.budget.spend(_STEPS_PER_STORE_LOOKUP + len(items))
        return bucket

    def read(self, key: Any) -> Iterator[Any]:
        """Read the items of a bucket from the store."""
        table, graph = self._table, self._only_graph
        if graph is None or not isinstance(key, _RESOURCE_TYPES):
            return table.read_distinct(_name_values(self._key_fields, key), self._pick_item)
        # The usual lookup, from one resource in one graph, needs none of the table's checks.
        subject, object_ = (key, None) if self._key_fields[0] == "subject" else (None, key)
        return map(self._pick_item, table.store.match_quads(subject, table.source.predicate, object_, graph))

    def read_large(self, key: Any) -> Iterator[Any]:
        """Read the items of a large bucket from the store, and count them in `Budget.large_reads`."""
        counts, predicate = self._table.store.budget.large_reads, self._table.source.predicate
        for item in self.read(key):
            counts[predicate] += 1
            yield item

    def store_has(self, key: Any, item: Any) -> bool:
        """Check whether the store has one item of a bucket."""
        self._table.store.budget.spend(_STEPS_PER_STORE_LOOKUP)
        terms = _name_values(self._key_fields, key) | _name_values(self._item_fields, item)
        return any(True for _ in self._table.match_quads(terms))

    def apply(self, changes: WeightedRows, new_keys: Collection[Any]) -> None:
        """Apply changed rows to the cached buckets.

        The buckets of `new_keys` are created from the changes alone. They must have been empty before the write, and
        must not exceed `MAX_CACHED_BUCKET_SIZE`.
        """
        for row, weight in changes:
            key = self.get_key(row)
            bucket = self.get(key)
            if bucket is None and key in new_keys:
                self.views[OLD][key] = ()
                self[key] = (self.get_item(row),)
                self._table.store.cached_term_count += 2
            if type(bucket) is not tuple:
                continue
            item = self.get_item(row)
            if weight < 0 and item in bucket:
                position = bucket.index(item)
                self[key] = bucket[:position] + bucket[position + 1 :]
            elif weight > 0 and len(bucket) < MAX_CACHED_BUCKET_SIZE:
                self[key] = (*bucket, item)
            else:
                del self[key]


class _OldIndex(dict[Any, Collection[Any]]):
    """The old view of an index: its buckets without the changes of the write in progress."""

    __slots__ = ("_changes", "_index", "_weights_by_key")

    def __init__(self, index: _Index, changes: WeightedRows) -> None:
        self._index = index
        self._changes = changes
        self._weights_by_key: dict[Any, dict[Any, int]] | None = None  # most old views are never read

    def __missing__(self, key: Any) -> Collection[Any]:
        index = self._index
        if self._weights_by_key is None:
            weights_by_key: dict[Any, dict[Any, int]] = {}
            for row, weight in self._changes:
                weights = weights_by_key.setdefault(index.get_key(row), {})
                item = index.get_item(row)
                weights[item] = weights.get(item, 0) + weight
            self._weights_by_key = weights_by_key  # only now, because reading the changes can fail
        bucket = index[key]
        if (changed := self._weights_by_key.get(key)) is not None:
            is_small = type(bucket) is tuple and len(changed) <= MAX_CACHED_BUCKET_SIZE
            bucket = tuple(_undo_changes(bucket, changed)) if is_small else _LargeBucket(index, key, changed)
        self[key] = bucket
        return bucket


class _LargeBucket(Collection[Any]):
    """A bucket that is read from the store each time, without the changes in `undone_weights`."""

    def __init__(self, index: _Index, key: Any, undone_weights: dict[Any, int]) -> None:
        self._index = index
        self._key = key
        self._undone_weights = undone_weights

    def __iter__(self) -> Iterator[Any]:
        items = self._index.read_large(self._key)
        return _undo_changes(items, self._undone_weights) if self._undone_weights else items

    def __contains__(self, item: object) -> bool:
        weight = self._undone_weights.get(item)
        return weight < 0 if weight else self._index.store_has(self._key, item)

    def __len__(self) -> int:
        return sys.maxsize  # only to prefer another bucket


def _find_replaced_times(changes: WeightedRows) -> TimeSpan | None:
    if len(changes) > _MAX_COMPARED_TIMES:
        return None
    times_ns = []
    net_weights: dict[tuple[Any, ...], int] = {}  # by the other columns
    for row, weight in changes:
        if (time_ns := parse_exact_timestamp(row[1])) is None:
            return None
        times_ns.append(time_ns)
        key = (row[0], *row[2:])
        net_weights[key] = net_weights.get(key, 0) + weight
    return None if any(net_weights.values()) else TimeSpan(min(times_ns), max(times_ns))


def _undo_changes(items: Iterable[Any], weights: dict[Any, int]) -> Iterator[Any]:
    """Yield the items that a bucket had before each item's number of copies changed by its weight."""
    skipped: dict[Any, int] = {}
    for item in items:
        if (weight := weights.get(item, 0)) > 0 and (count := skipped.get(item, 0)) < weight:
            skipped[item] = count + 1
        else:
            yield item
    for item, weight in weights.items():
        yield from [item] * -weight


def _name_values(fields: Sequence[str], values: Any) -> dict[str, Any]:
    return {fields[0]: values} if len(fields) == 1 else dict(zip(fields, values, strict=True))


def _has_blank_object(quad: Quad) -> bool:
    return isinstance(quad.object, BlankNode)


def _drop_repeats(items: Iterable[Any]) -> Iterator[Any]:
    seen = set()
    for item in items:
        if item not in seen:
            seen.add(item)
            yield item
