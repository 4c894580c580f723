"""Client-side event filters: predicates that select the events a consumer receives.

Any function of an event is a filter. It may have state, as a callable object or a closure::

    def changed():
        last = {}

        def passes(event):
            previous, last[event.source_id] = last.get(event.source_id), event.body
            return event.body != previous

        return passes

`build_filters` creates the filters that servers accept as URL parameters. `vocabulary`, `triple` and `ask`
inspect the RDF in the body, and reject events without valid RDF.
"""

from __future__ import annotations

import re
import threading
from collections.abc import Callable, Iterable
from typing import TypeAlias

from pyoxigraph import Quad, QueryBoolean

from triplewire.broker.errors import RequestError, UnsupportedMediaType
from triplewire.broker.rdf_files.event_quads import iter_iris, parse_body_quads
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.wire.items import Item
from triplewire.broker.wire.media import rdf_format

EventPredicate: TypeAlias = Callable[[Item], bool]

FILTER_NAMES = ("source", "application", "event-type", "vocabulary", "triple", "ask")
_TRIPLE_WILDCARD_PATTERN = re.compile(r"(?<!\S)\*(?!\S)")


def make_source_id_filter(*source_ids: str) -> EventPredicate:
    """Return a filter for events with one of the given source IDs."""
    return lambda event: event.source_id in source_ids


def make_application_id_filter(*application_ids: str) -> EventPredicate:
    """Return a filter for events with one of the given application IDs."""
    return lambda event: event.application_id in application_ids


def make_event_type_filter(*event_types: str) -> EventPredicate:
    """Return a filter for events with one of the given event types."""
    return lambda event: event.event_type in event_types


def make_iri_prefix_filter(*prefixes: str) -> EventPredicate:
    """Return a filter for events whose RDF has an IRI, or datatype IRI, that starts with one of `prefixes`."""
    return lambda event: any(iri.startswith(prefixes) for quad in event_quads(event) for iri in iter_iris(quad))


def make_triple_pattern_filter(pattern: str) -> EventPredicate:
    """Return a filter for events that contain a triple matching `pattern`.

    The pattern is three terms in SPARQL syntax. `*` matches any term, and a repeated `?x` must match the same term.
    Servers accept only N-Triples syntax.

    Raises:
        ValueError: The pattern is invalid.
    """
    numbers = iter(range(3))
    terms = _TRIPLE_WILDCARD_PATTERN.sub(lambda _: f"?any{next(numbers, 0)}", pattern)
    if any(brace in terms for brace in "{}"):
        raise ValueError(f"not a triple pattern: {pattern!r}")
    try:
        return make_ask_query_filter(f"ASK {{ {terms} }}")
    except ValueError as error:
        raise ValueError(f"not a triple pattern, such as `* <http://example.org/p> ?v`: {pattern!r}") from error


def make_ask_query_filter(ask: str) -> EventPredicate:
    """Return a filter for events whose RDF, as the default graph, satisfies a SPARQL ASK query.

    The query comes from the local user, so its cost is not limited.

    Raises:
        ValueError: The text is not an ASK query.
    """
    from triplewire.broker.sparql.expressions.evaluation import run_translated_query
    from triplewire.broker.sparql.prologue import Prologue
    from triplewire.broker.sparql.translation import translate_query_for_oxigraph

    try:
        translated = translate_query_for_oxigraph(ask, Prologue.get_cached()).build_text()
        result = run_translated_query(OxigraphStore(), translated)
    except RequestError as error:
        raise ValueError(f"not SPARQL: {error.description}") from error
    except SyntaxError as error:
        raise ValueError(f"not SPARQL: {error.msg}") from error
    if not isinstance(result, QueryBoolean):
        raise ValueError("the query must be an ASK")  # noqa: TRY004 - the argument has the right type but a wrong value

    def passes(event: Item) -> bool:
        quads = event_quads(event)
        if not quads:
            return False
        store = OxigraphStore()
        store.extend(Quad(*quad.triple) for quad in quads)
        return bool(run_translated_query(store, translated))

    return passes


def any_of(*filters: EventPredicate) -> EventPredicate:
    """Return a filter for events that pass at least one of `filters`. Evaluation stops at the first match."""
    return lambda event: any(passes(event) for passes in filters)


def build_filters(parameters: Iterable[tuple[str, str]]) -> list[EventPredicate]:
    """Build one event predicate for each filter name in (name, value) pairs, such as ("source", "sensor-1").

    A predicate accepts an event that matches any value of its name. An event must pass all predicates.

    Raises:
        ValueError: A name is not in `FILTER_NAMES`, or a value is invalid.
    """
    by_name: dict[str, list[str]] = {}
    for name, value in parameters:
        if name not in FILTER_NAMES:
            raise ValueError(f"{name!r} is not a filter; choose from {', '.join(FILTER_NAMES)}")
        by_name.setdefault(name, []).append(value)
    # Cheap filters come first.
    return [_build_filter(name, by_name[name]) for name in FILTER_NAMES if name in by_name]


def _build_filter(name: str, values: list[str]) -> EventPredicate:
    match name:
        case "source":
            return make_source_id_filter(*values)
        case "application":
            return make_application_id_filter(*values)
        case "event-type":
            return make_event_type_filter(*values)
        case "vocabulary":
            return make_iri_prefix_filter(*values)
        case "triple":
            return any_of(*map(make_triple_pattern_filter, values))
        case _:
            return any_of(*map(make_ask_query_filter, values))


class _LastParsedEvent(threading.local):
    """Per-thread cache of the last parsed event, so that consecutive filters parse its body only once."""

    event: Item | None = None
    quads: tuple[Quad, ...] = ()


_LAST_PARSED_EVENT_CACHE = _LastParsedEvent()


def event_quads(event: Item) -> tuple[Quad, ...]:
    """Return the quads in an event's body, or an empty tuple if the body is not valid RDF or is nested too deeply."""
    if _LAST_PARSED_EVENT_CACHE.event is not event:
        _LAST_PARSED_EVENT_CACHE.quads = _parse_quads(event)
        _LAST_PARSED_EVENT_CACHE.event = event
    return _LAST_PARSED_EVENT_CACHE.quads


def _parse_quads(event: Item) -> tuple[Quad, ...]:
    try:
        return parse_body_quads(event.body, rdf_format(event.syntax), syntax=event.syntax)
    except UnsupportedMediaType:
        return ()
