"""The check of a client's query or update for mistakes (`sparql/mistakes.py`), before a gate submits the request.

The check does not depend on how a request is evaluated, so it covers all fast paths, and updates that are forwarded.
The broker's own requests, such as those of triggers, do not pass a gate. Their mistakes are warnings of the settings.

Every request pays for the check, so nearly all of them skip the parser. A text without an expression has no mistake,
and the findings for other texts are cached by shape. A long text usually has a shape too, once its VALUES have no rows.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Callable
from functools import lru_cache

from triplewire.broker.config import LimitsConfig, SparqlConfig
from triplewire.broker.errors import MalformedRequest, RequestError
from triplewire.broker.sparql.geometry.calls import NAMES_BY_IRI
from triplewire.broker.sparql.guard import check_query_limits, check_update_limits
from triplewire.broker.sparql.long_texts import CHUNK_CHARS, contains_any, iter_chunks
from triplewire.broker.sparql.long_values import remove_values_rows
from triplewire.broker.sparql.misplaced_aggregates import raise_if_aggregate_is_misplaced
from triplewire.broker.sparql.mistakes import Findings, MistakeKind, join_warnings
from triplewire.broker.sparql.parser import parse_query_or_where_clauses
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.shapes import MAX_CACHEABLE_TEXT_CHARS, SparqlTextShape, split_into_shape_and_constants
from triplewire.broker.sparql.tree import AGGREGATES
from triplewire.broker.update.split import find_skeleton, list_distinct_operations

_AGGREGATE_PATTERN = re.compile(rf"\b(?:{'|'.join(AGGREGATES)})\b")
_EXPRESSION_KEYWORDS = ("FILTER", "BIND", "SELECT")
_MAX_CHARS_FOR_WARNINGS = 65_536  # a longer text is parsed only if it may have to be refused
_MAX_CACHED_SHAPES = 2048


class MistakeChecker:
    """A checker of the texts that clients send. Any thread may use it.

    Args:
        limits: The limits beyond which a text is not parsed.
        get_config: Returns the current settings for SPARQL. None turns the check off, as for a remote store, which
            has a dialect of its own.
    """

    def __init__(self, limits: LimitsConfig, get_config: Callable[[], SparqlConfig] | None) -> None:
        self._limits = limits
        self._get_config = get_config
        self._check_cached = lru_cache(maxsize=256)(self._check)
        self._inspect_cached = lru_cache(maxsize=_MAX_CACHED_SHAPES)(self._inspect)
        # A prepared update has a skeleton anyway, whereas finding its shape would add a tenth to its cost.
        self._correct_skeletons: set[str] = set()

    async def check(self, sparql: str, *, update: bool) -> str:
        """Return the warnings about a text, one on each line. A text that the broker will refuse anyway has none.

        Raises:
            SparqlSyntaxError: The text has a misplaced aggregate.
            MalformedRequest: It has a REGEX, a REPLACE or a spatial measure that never has a value.
        """
        warning = self.try_check_inline(sparql, update=update)
        if warning is None:
            return await asyncio.to_thread(self._check_long_text, sparql, update=update)
        return warning

    def try_check_inline(self, sparql: str, *, update: bool) -> str | None:
        """Check a text like `check`, or return None if that could take too long for the event loop."""
        if self._get_config is None:
            return ""
        if len(sparql) > CHUNK_CHARS:
            return None
        if not _may_have_expression(sparql, update=update):
            return ""
        skeleton = find_skeleton(sparql) if update else None
        if skeleton in self._correct_skeletons:
            return ""
        if len(sparql) > MAX_CACHEABLE_TEXT_CHARS:
            return None
        return self._check_cached(sparql, sparql, self._get_defaults(), update, skeleton)

    def _check_long_text(self, sparql: str, *, update: bool) -> str:
        if not _may_have_expression(sparql, update=update):
            return ""
        short_text = remove_values_rows(sparql)
        if len(short_text) > _MAX_CHARS_FOR_WARNINGS and not _may_have_aggregate(short_text):
            return ""
        if update and self._has_only_correct_operations(short_text):
            return ""
        skeleton = find_skeleton(sparql) if update and len(sparql) <= CHUNK_CHARS else None
        return self._check(short_text, sparql, self._get_defaults(), update, skeleton)

    def _has_only_correct_operations(self, sparql: str) -> bool:
        """Check each kind of operation in a batch once. Return False if only a check of the whole text can tell."""
        try:
            for operation in list_distinct_operations(sparql, *_EXPRESSION_KEYWORDS):
                if self.try_check_inline(operation, update=True) != "":
                    return False
                if find_skeleton(operation) not in self._correct_skeletons:
                    return False
        except (ValueError, RequestError):
            return False
        return True

    def _get_defaults(self) -> Prologue:
        assert self._get_config is not None
        config = self._get_config()
        return Prologue.get_cached(config.base_iri, config.prefixes)

    def _check(self, sparql: str, original: str, defaults: Prologue, update: bool, skeleton: str | None) -> str:
        """Check a text that has the same mistakes as the client's `original`, whose `skeleton` may be known."""
        shaped = split_into_shape_and_constants(sparql, defaults)
        if shaped is not None and (spatial_iris := NAMES_BY_IRI.keys() & shaped[1]):
            shaped = shaped[0].keep_constants(shaped[1], spatial_iris)
        shape, constants = shaped or (SparqlTextShape.from_fixed_text(sparql), ())
        inspect = self._inspect_cached if len(sparql) <= MAX_CACHEABLE_TEXT_CHARS else self._inspect
        findings = inspect(shape, defaults, update)
        if findings is None:
            return ""
        if findings.is_empty:
            if skeleton is not None and shaped is not None:  # without a shape, a comparison may look like an IRI
                self._remember_skeleton(skeleton)
            return ""
        mistakes = findings.list_mistakes(constants)
        if not mistakes:
            return ""
        if any(mistake.kind is MistakeKind.MISPLACED_AGGREGATE for mistake in mistakes):
            self._check_limits(original, defaults, update=update)
            raise_if_aggregate_is_misplaced(original, defaults, update=update)
        for mistake in mistakes:
            if mistake.kind in {MistakeKind.INVALID_PATTERN, MistakeKind.UNKNOWN_UNIT}:
                raise MalformedRequest(mistake.message)
        return join_warnings(mistake.message for mistake in mistakes)

    def _remember_skeleton(self, skeleton: str) -> None:
        if len(self._correct_skeletons) >= _MAX_CACHED_SHAPES:
            self._correct_skeletons.clear()
        self._correct_skeletons.add(skeleton)

    def _inspect(self, shape: SparqlTextShape, defaults: Prologue, update: bool) -> Findings | None:
        """Return the findings for a shape, or None if its texts are invalid or too complex."""
        text, slots = shape.build_example_text(), shape.constant_indexes_by_offset()
        try:
            self._check_limits(text, defaults, update=update)
            return Findings(parse_query_or_where_clauses(text, defaults, slots, update=update))
        except RequestError:  # the evaluation reports that, for the client's own text
            return None

    def _check_limits(self, sparql: str, defaults: Prologue, *, update: bool) -> None:
        if update:
            check_update_limits(sparql, self._limits, defaults)
        else:
            check_query_limits(sparql, self._limits)


def _may_have_expression(sparql: str, *, update: bool) -> bool:
    if update:
        return contains_any(sparql, *_EXPRESSION_KEYWORDS) and contains_any(sparql, "WHERE")
    return "(" in sparql or contains_any(sparql, "EXISTS")


def _may_have_aggregate(sparql: str) -> bool:
    if not contains_any(sparql, "SELECT", "GROUP"):
        return False  # Oxigraph itself refuses an aggregate in such a text
    return any(_AGGREGATE_PATTERN.search(chunk.upper()) for chunk in iter_chunks(sparql))
