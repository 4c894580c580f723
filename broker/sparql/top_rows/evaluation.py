"""Running the helper queries of the rankings, and then the query with their rows."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from itertools import chain, groupby, islice
from typing import Any, NamedTuple

from pyoxigraph import Literal, NamedNode

from triplewire.broker.model import Row, Term
from triplewire.broker.sparql.expressions.evaluation import run_translated_query
from triplewire.broker.sparql.expressions.rewriting import NOW_PLACEHOLDER
from triplewire.broker.sparql.graph_scans import MarkedText
from triplewire.broker.sparql.now import format_now_literal
from triplewire.broker.sparql.oxigraph.expressions import Recipe
from triplewire.broker.sparql.oxigraph.functions import convert_to_base
from triplewire.broker.sparql.oxigraph.markers import add_markers
from triplewire.broker.sparql.oxigraph.results import QueryResults, Solutions
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.sparql.sort_keys import encode_conditions, encode_term
from triplewire.broker.sparql.translation import VALUES_PLACEHOLDER
from triplewire.broker.values.namespaces import RDF, XSD
from triplewire.broker.values.xsd import get_base_datatype

from .ranking import KEEP_FUNCTION, QUICKLY_SORTED_DATATYPES, TRIAL_MATCHES, KeyPattern, Ranking

_MAX_INLINE_CHARS = 15  # Oxigraph has no need to look up such a text
_SKIPPED_ROWS_PER_CHUNK = 64
_SAMPLED_SHARE = 1 / 256
_MIN_SAMPLED_ROWS_WITHIN_BOUND = 3
_BOUND_GROWTH = 8
_MIN_SAMPLED_ROWS_PER_CANDIDATE = 2  # a bound that more than half of the rows reach does not save enough
_CELL_FUNCTION = NamedNode("urn:x-triplewire:top-row-cell")
# The relative error with which Oxigraph may compare a number of each datatype with a double.
_ERROR_BY_NUMERIC_DATATYPE = {
    f"{XSD}integer": 1e-12,
    f"{XSD}decimal": 1e-12,
    f"{XSD}double": 1e-12,
    f"{XSD}float": 1e-6,
}
_MAX_COMPARED_NUMBER = 1e18  # some larger ones are rounded when they are compared
# If `<` or `>` is true for a literal of these datatypes, the order of values agrees.
_COMPARABLE_DATATYPES = frozenset({f"{XSD}string", f"{RDF}langString", f"{XSD}dateTime", f"{XSD}date", f"{XSD}gYear"})


class TopRowsPlan(NamedTuple):
    """A query whose large rankings are evaluated by helper queries.

    Attributes:
        query: The translated query, with a placeholder for each ranking's table.
        rankings: The rankings.
        needs_unchanging_store: Whether the query combines what several evaluations have read.
        now_ns: The value of NOW(), or 0 for the system clock.
        now_placeholder: The gap for NOW(). Each process has its own spelling of placeholders.
        values_placeholder: The gap for the matches from which a helper query starts.
    """

    query: MarkedText
    rankings: tuple[Ranking, ...]
    needs_unchanging_store: bool
    now_ns: int = 0
    now_placeholder: str = NOW_PLACEHOLDER
    values_placeholder: str = VALUES_PLACEHOLDER

    def run(self, store: OxigraphStore, options: Mapping[str, Any]) -> QueryResults:
        """Evaluate the query. The options and the errors are those of `Store.query`.

        A `SyntaxError` can also mean that Oxigraph accepts the client's query, but not a helper query.
        """
        runner = _HelperRunner(self, store, options)
        text = runner.build_text(self.query)
        cells: list[Term | None] = []
        for ranking in self.rankings:
            text = text.replace(ranking.table_placeholder, _format_table(ranking, _find_rows(ranking, runner), cells))
        return runner.run(text, {_CELL_FUNCTION: lambda index: cells[int(index.value)]})


class _HelperRunner:
    """A runner of a plan's queries, which all get the same options and the same value of NOW()."""

    def __init__(self, plan: TopRowsPlan, store: OxigraphStore, options: Mapping[str, Any]) -> None:
        self._plan = plan
        self._store = store
        self._options = options
        self._now = format_now_literal(plan.now_ns or time.time_ns())

    def build_text(self, marked: MarkedText, matches: str = "") -> str:
        """Fill in the gaps of a text."""
        text = marked.choose_text(self._store, self._options)
        return text.replace(self._plan.now_placeholder, self._now).replace(self._plan.values_placeholder, matches)

    def run(self, text: str, functions: Mapping[NamedNode, Callable[..., Term | None]]) -> QueryResults:
        """Evaluate a complete text, which may call these functions."""
        all_functions = {**self._options.get("custom_functions", {}), **functions}
        return run_translated_query(self._store, text, {**self._options, "custom_functions": all_functions})

    def select(
        self, query: MarkedText, matches: str = "", keeps: Callable[[Term], bool] | None = None
    ) -> Iterator[Row]:
        """Evaluate a helper query that starts from `matches`, and in which `keeps` is the `KEEP_FUNCTION`."""
        results = Literal(False), Literal(True)
        functions = {} if keeps is None else {KEEP_FUNCTION: lambda key: results[keeps(key)]}
        solutions = self.run(self.build_text(query, matches), functions)
        assert isinstance(solutions, Solutions)
        return map(tuple, solutions)


def _find_rows(ranking: Ranking, runner: _HelperRunner) -> list[Row]:
    """Return the rows of a ranking, in order."""
    if ranking.full_sort is not None:
        candidates = runner.select(ranking.full_sort.first_candidates)
        if all(_is_quickly_sorted(row[position]) for row in candidates for position in ranking.key_positions):
            return list(runner.select(ranking.full_sort.rows))
    pattern = ranking.key_pattern
    if pattern is not None:
        format_matches = partial(_format_matches, pattern.variables, runner.build_text(pattern.matches))
        if list(runner.select(pattern.trial, format_matches("true", f"LIMIT {TRIAL_MATCHES}"))):
            rows = _find_rows_within_bound(ranking, pattern, runner, format_matches)
            return _find_rows_among_all(ranking, runner, must_order_ties=True) if rows is None else rows
    return _find_rows_among_all(ranking, runner, must_order_ties=len(ranking.descending) > 1)


def _is_quickly_sorted(key: Term | None) -> bool:
    """Check whether Oxigraph can compare a key without reading it from the store."""
    if not isinstance(key, Literal):
        return key is None
    return _is_inline(key) or get_base_datatype(key) in QUICKLY_SORTED_DATATYPES


def _is_inline(literal: Literal) -> bool:
    return len(literal.value) <= _MAX_INLINE_CHARS and literal.language is None


def _format_matches(variables: Sequence[str], group: str, test: str, modifiers: str = "") -> str:
    # DISTINCT is for a default graph that is merged from several graphs.
    return f"{{ SELECT DISTINCT {' '.join(variables)} {{ {group} FILTER ( {test} ) }} {modifiers} }}"


def _find_rows_within_bound(
    ranking: Ranking, pattern: KeyPattern, runner: _HelperRunner, format_matches: Callable[[str], str]
) -> list[Row] | None:
    """Find a ranking's rows by starting from the pattern of its first key. Return None if no bound has enough rows."""
    # The test has a variable only to keep Oxigraph from moving it in front of the pattern.
    first = pattern.variables[0]
    is_sampled = f"IF ( RAND ( ) < {_SAMPLED_SHARE:e} , ISIRI ( {first} ) || ! ISIRI ( {first} ) , false )"
    for bound in _propose_bounds(ranking, runner.select(pattern.candidates, format_matches(is_sampled))):
        test = _format_bound_test(pattern.key, bound, is_descending=ranking.descending[0])
        select = partial(runner.select, pattern.candidates, format_matches(test))
        rows = _take_window_within_bound(ranking, select, ranking.encode_first_key(bound))
        if len(rows) == ranking.end - ranking.start:
            return rows
    return None


def _take_window_within_bound(
    ranking: Ranking, select: Callable[[Callable[[Term], bool]], Iterator[Row]], last_key: bytes
) -> list[Row]:
    candidates = select(lambda key: ranking.encode_first_key(key) <= last_key)
    # The quick test also keeps some keys beyond the bound, but not all rows that come before those.
    return _take_window(ranking, candidates, last_key)


def _propose_bounds(ranking: Ranking, sample: Iterator[Row]) -> Iterator[Term]:
    """Yield ever wider bounds from a sorted sample of the rows. Even the first one is very likely to be wide enough."""
    if ranking.is_distinct:
        sample = _drop_seen_rows(sample, len(ranking.columns), set())
    keys: list[Term | None] = []
    rank = _MIN_SAMPLED_ROWS_WITHIN_BOUND + int(2 * ranking.end * _SAMPLED_SHARE)
    while True:
        needed_count = rank * _MIN_SAMPLED_ROWS_PER_CANDIDATE
        keys += (row[ranking.key_positions[0]] for row in islice(sample, needed_count - len(keys)))
        bound = keys[rank - 1] if len(keys) == needed_count else None
        if bound is None:
            return
        yield bound
        rank *= _BOUND_GROWTH


def _format_bound_test(key: str, bound: Term, *, is_descending: bool) -> str:
    """Write a test that is true for each key up to a bound. It calls Python only where SPARQL cannot compare them."""
    operator = "<" if is_descending else ">"
    test = f"{KEEP_FUNCTION} ( {key} )"
    if isinstance(bound, NamedNode):
        test = f"IF ( ISIRI ( {key} ) , ! ( STR ( {key} ) {operator} {Literal(bound.value)} ) , {test} )"
    elif isinstance(bound, Literal) and (comparable := _widen_bound(bound, is_descending=is_descending)) is not None:
        test = f"! ( {add_markers(Recipe.VARIABLE_VALUE, key)} {operator} {convert_to_base(comparable)} ) , {test}"
    return f"COALESCE( {test} , true )"


def _widen_bound(bound: Literal, *, is_descending: bool) -> Literal | None:
    """Return a literal such that a key is beyond the bound if `<` or `>` finds it beyond that literal, or None."""
    datatype = get_base_datatype(bound)
    if datatype in _COMPARABLE_DATATYPES:
        return bound
    is_number = encode_term(bound)[0] == encode_term(Literal(0))[0]
    if not is_number or datatype not in _ERROR_BY_NUMERIC_DATATYPE:
        return None
    value = float(bound.value)
    if abs(value) > _MAX_COMPARED_NUMBER:
        return None
    # The order of values compares numbers exactly, but `<` and `>` round them.
    margin = abs(value) * _ERROR_BY_NUMERIC_DATATYPE[datatype] + 1e-30
    return Literal(value - margin if is_descending else value + margin)


def _find_rows_among_all(ranking: Ranking, runner: _HelperRunner, *, must_order_ties: bool) -> list[Row]:
    """Find a ranking's rows by joining all of them."""
    best_keys: list[bytes] = []
    cutoff: bytes | None = None  # enough rows have a key up to this one

    def may_be_wanted(key: Term) -> bool:
        nonlocal best_keys, cutoff
        if isinstance(key, Literal) and _is_inline(key):
            return True
        encoded = ranking.encode_first_key(key)
        if cutoff is not None and encoded >= cutoff:
            return encoded == cutoff
        best_keys.append(encoded)
        if len(best_keys) >= 2 * ranking.end:
            best_keys = sorted(set(best_keys) if ranking.is_distinct else best_keys)[: ranking.end]
            if len(best_keys) == ranking.end:
                cutoff = best_keys[-1]
        return True

    candidates = runner.select(ranking.later_candidates, keeps=may_be_wanted)
    page = ranking._replace(start=ranking.start - ranking.skipped_count, end=ranking.end - ranking.skipped_count)
    first_rows = list(islice(candidates, page.start + 1 if ranking.skipped_count else 1))
    candidates = chain(first_rows, candidates)
    if must_order_ties or best_keys:  # the filter has seen all rows by now
        if ranking.skipped_count and len(list(_group_ties(ranking, first_rows[:1] + first_rows[-1:]))) == 1:
            # A skipped row may tie with a wanted one.
            unskipped = ranking._replace(skipped_count=0, later_candidates=ranking.all_candidates)
            return _find_rows_among_all(unskipped, runner, must_order_ties=must_order_ties)
        return _take_window(page, candidates, None)
    # Oxigraph has sorted all rows, and so orders ties in the same way for each page.
    width = len(ranking.columns)
    if ranking.is_distinct:
        candidates = _drop_seen_rows(candidates, width, set())
    return [row[:width] for row in islice(candidates, page.start, page.end)]


def _group_ties(ranking: Ranking, candidates: Iterable[Row]) -> Iterator[tuple[bytes, Iterator[Row]]]:
    """Group sorted candidates by their encoded first key. Different terms, such as `1` and `1.0`, can tie."""
    position = ranking.key_positions[0]
    last_term: Term | None = None
    last_key = ranking.encode_first_key(None)

    def encode(row: Row) -> bytes:
        nonlocal last_term, last_key
        if row[position] != last_term:
            last_term = row[position]
            last_key = ranking.encode_first_key(last_term)
        return last_key

    return groupby(candidates, encode)


def _skip_to_offset(ranking: Ranking, candidates: Iterator[Row]) -> tuple[int, Iterator[Row]]:
    """Skip sorted candidates that come before all wanted rows. Return their number, and the other candidates."""
    skipped_count = 0
    kept: list[Row] = []
    last_key = None
    while not ranking.is_distinct and skipped_count + len(kept) + _SKIPPED_ROWS_PER_CHUNK <= ranking.start:
        chunk = list(islice(candidates, _SKIPPED_ROWS_PER_CHUNK))
        if not chunk:
            break
        key = ranking.encode_first_key(chunk[-1][ranking.key_positions[0]])
        if key != last_key:  # else a wanted row may tie with the kept ones
            skipped_count += len(kept)
            kept = []
        kept += chunk
        last_key = key
    return skipped_count, chain(kept, candidates)


def _take_window(ranking: Ranking, candidates: Iterator[Row], last_key: bytes | None) -> list[Row]:
    """Return the rows that OFFSET and LIMIT select from sorted candidates, but none whose key is beyond `last_key`."""
    width = len(ranking.columns)
    window: list[Row] = []
    seen: set[Row] = set()
    position, candidates = _skip_to_offset(ranking, candidates)
    for key, ties in _group_ties(ranking, candidates):
        if last_key is not None and key > last_key:
            break
        rows = _find_first_rows(ranking, ties, ranking.end - position, seen)
        if ranking.is_distinct:
            seen.update(row[:width] for row in rows)
        window += [row[:width] for row in rows[max(ranking.start - position, 0) :]]
        position += len(rows)
        if position == ranking.end:
            break
    return window


def _find_first_rows(ranking: Ranking, candidates: Iterable[Row], count: int, seen: set[Row]) -> list[Row]:
    """Return the first `count` of some candidates that tie in the first key. DISTINCT skips the `seen` rows."""
    width = len(ranking.columns)
    candidates = iter(candidates)
    first_rows = list(islice(candidates, 2))
    if len(first_rows) == 1:
        return [row for row in first_rows if row[:width] not in seen]
    criteria = dict(reversed([*zip(ranking.key_positions, ranking.descending, strict=True)]))  # the first use counts
    positions = list(dict.fromkeys([*ranking.key_positions, *range(width)]))[1:]
    descending = [criteria.get(position, False) for position in positions]

    def keep_first(rows: list[Row]) -> list[Row]:
        if len(rows) > 1:
            rows.sort(key=lambda row: encode_conditions(tuple([row[position] for position in positions]), descending))
        return list(islice(_drop_seen_rows(rows, width, set()), count)) if ranking.is_distinct else rows[:count]

    best: list[Row] = []
    cutoff: list[bytes] = []  # the parts of the key of the last row, once there are enough
    for row in chain(first_rows, candidates):
        if (cutoff and not _comes_before(row, positions, descending, cutoff)) or (seen and row[:width] in seen):
            continue
        best.append(row)
        if len(best) >= 2 * count:
            best = keep_first(best)
            if len(best) == count:
                if not positions:
                    break
                cutoff = [
                    encode_conditions((best[-1][at],), (down,)) for at, down in zip(positions, descending, strict=True)
                ]
    return keep_first(best)


def _comes_before(row: Row, positions: Sequence[int], descending: Sequence[bool], cutoff: Sequence[bytes]) -> bool:
    """Compare a row with the parts of a key, and encode only as many of its terms as that takes."""
    for position, is_descending, part in zip(positions, descending, cutoff, strict=True):
        encoded = encode_conditions((row[position],), (is_descending,))
        if encoded != part:
            return encoded < part
    return False


def _drop_seen_rows(candidates: Iterable[Row], width: int, seen: set[Row]) -> Iterator[Row]:
    for row in candidates:
        if row[:width] not in seen:
            seen.add(row[:width])
            yield row


def _format_table(ranking: Ranking, rows: Sequence[Row], cells: list[Term | None]) -> str:
    """Write a pattern that has these rows, and their numbers. Terms without a safe spelling are added to `cells`."""
    header = [f"?{ranking.row_number}"]
    lines = [[str(number)] for number in range(len(rows))]
    binds = []
    for position, name in enumerate(ranking.columns):
        terms = [row[position] for row in rows]
        if all(map(_can_be_written, terms)):  # then Oxigraph knows whether it can use the column as a hash key
            header.append(f"?{name}")
            for line, term in zip(lines, terms, strict=True):
                line.append("UNDEF" if term is None else str(term))
        else:
            binds.append(f"BIND ( {_CELL_FUNCTION} ( {len(cells)} + ?{ranking.row_number} ) AS ?{name} )")
            cells += terms
    values = " ".join(f"( {' '.join(line)} )" for line in lines)
    return f"{{ VALUES ( {' '.join(header)} ) {{ {values} }} {' '.join(binds)} }}"


def _can_be_written(term: Term | None) -> bool:
    """Check that a VALUES block can have a term. Resolving an IRI against the base would remove its dot segments."""
    if isinstance(term, Literal):
        term = term.datatype
    if not isinstance(term, NamedNode):
        return term is None
    try:
        NamedNode(term.value)  # a lenient load can store an invalid IRI
    except ValueError:
        return False
    return "/." not in term.value
