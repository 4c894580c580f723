"""The plan of one ranking, and the constants on which its helper queries and their evaluation must agree."""

from __future__ import annotations

from typing import NamedTuple

from pyoxigraph import NamedNode

from triplewire.broker.model import Term
from triplewire.broker.sparql.graph_scans import MarkedText
from triplewire.broker.sparql.sort_keys import encode_conditions
from triplewire.broker.values.namespaces import XSD

KEEP_FUNCTION = NamedNode("urn:x-triplewire:may-be-top-row")
TRIAL_MATCHES = 64  # the rows that are read to choose a way
# Oxigraph sorts these faster than Python could test them.
QUICKLY_SORTED_DATATYPES = tuple(XSD + name for name in ("integer", "decimal", "double", "float", "date", "dateTime"))


class KeyPattern(NamedTuple):
    """The triple pattern that gives a ranking's first key, and the helper queries that start from it.

    Attributes:
        matches: A group with the pattern, which also binds `key`.
        variables: The pattern's variables, each with its `?`.
        key: The variable that has the first key, with its `?`.
        trial: A query with a gap for some matches, which has a row if they lead to enough solutions.
        candidates: A query with such a gap for the sorted candidates.
    """

    matches: MarkedText
    variables: tuple[str, ...]
    key: str
    trial: MarkedText
    candidates: MarkedText


class FullSort(NamedTuple):
    """The queries for some unsorted candidates of a ranking, and for its rows as Oxigraph sorts them."""

    first_candidates: MarkedText
    rows: MarkedText


class Ranking(NamedTuple):
    """The plan of one ranking. A candidate has the ranking's columns, and then those keys that are no columns.

    Attributes:
        columns: The names of the ranking's columns.
        row_number: The name of the table's further column, by which its rows are sorted.
        table_placeholder: The text in the query that the table replaces.
        key_positions: For each key, its position in a candidate.
        descending: For each key, whether it is descending.
        start: The position of the first wanted row.
        end: The position after the last wanted row.
        is_distinct: Whether equal rows take one position.
        all_candidates: The query for the sorted candidates, if all rows are joined.
        key_pattern: The pattern from which the joins can start instead.
        skipped_count: The number of candidates that Oxigraph can skip, as they are unlikely to tie with a wanted row.
        later_candidates: `all_candidates` without those.
        full_sort: The alternative to all of that, if a large share of the rows may tie in the first key.
    """

    columns: tuple[str, ...]
    row_number: str
    table_placeholder: str
    key_positions: tuple[int, ...]
    descending: tuple[bool, ...]
    start: int
    end: int
    is_distinct: bool
    all_candidates: MarkedText
    key_pattern: KeyPattern | None
    skipped_count: int
    later_candidates: MarkedText
    full_sort: FullSort | None

    def encode_first_key(self, key: Term | None) -> bytes:
        """Return bytes that sort like a value of the first key."""
        return encode_conditions((key,), self.descending[:1])
