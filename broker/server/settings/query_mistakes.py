"""The warnings about mistakes in the queries and updates of the settings. Named updates report their own."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from triplewire.broker.config import Config, OutputConfig
from triplewire.broker.errors import RequestError
from triplewire.broker.server.parts.automation import AutomationPart
from triplewire.broker.server.parts.part import Part
from triplewire.broker.sparql.mistakes import Findings
from triplewire.broker.sparql.parser import parse_query_or_where_clauses
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.texts import is_update
from triplewire.gates.connectors.names import list_configured_connectors
from triplewire.gates.subscribers.internal_subscription import load_configured_query


def describe_query_mistakes(config: Config, sections: Mapping[type[Part[Any]], Any]) -> Iterator[str]:
    """Yield a warning for each mistake. `sections` has the result of each part's `check`, without errors.

    A misplaced aggregate is only a warning here, because settings that have one worked with earlier releases.
    """
    if config.store.query_endpoint:  # a remote store has a dialect of its own
        return
    defaults = Prologue.get_cached(config.sparql.base_iri, config.sparql.prefixes)
    for section, text in _list_texts(config, sections):
        try:
            roots = parse_query_or_where_clauses(text, defaults, update=is_update(text))
        except RequestError:  # only the section's own check decides what is valid
            continue
        for mistake in Findings(roots).list_mistakes():
            yield f"{section}: {mistake.message}"


def _list_texts(config: Config, sections: Mapping[type[Part[Any]], Any]) -> Iterator[tuple[str, str]]:
    """Yield the name and the SPARQL of each enabled section that has some."""
    yield from _list_texts_of_connectors(config)
    for name, stream in config.streams.items():
        if stream.kind == "subscription":
            yield f"streams.{name}", load_configured_query(f"streams.{name}", stream).sparql
    for name, update in sections[AutomationPart].trigger_updates.items():
        yield f"triggers.{name}", update.text
    for table in ("alarms", "history", "summaries"):
        for name, section in getattr(config, table).items():
            if section.is_enabled:
                yield f"{table}.{name}", section.query


def _list_texts_of_connectors(config: Config) -> Iterator[tuple[str, str]]:
    for (_, name), connector in list_configured_connectors(config).items():
        if isinstance(connector, OutputConfig):
            yield f"outputs.{name}", load_configured_query(f"outputs.{name}", connector).sparql
        elif not connector.is_short_form:
            from triplewire.gates.connectors.conversion.configured_update import load_configured_update

            if example := load_configured_update(f"inputs.{name}", connector, config).build_example():
                yield f"inputs.{name}", example.sparql
            yield f"inputs.{name}.before", connector.before
