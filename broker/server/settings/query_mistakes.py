"""The check for mistakes in the queries and updates of the settings. Named updates check their own.

A client that sends such a text gets a warning beside its results. Nobody sees the results of a rule that never fires,
so the settings are refused.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Mapping
from typing import Any

from triplewire.broker.config import AlarmConfig, Config, InputConfig, OutputConfig
from triplewire.broker.config.problems import ProblemCollector
from triplewire.broker.errors import ConfigError, InvalidSetting, RequestError
from triplewire.broker.server.parts.automation import AutomationPart
from triplewire.broker.server.parts.part import Part
from triplewire.broker.sparql.guard import check_query_limits
from triplewire.broker.sparql.mistakes import Findings
from triplewire.broker.sparql.parser import parse_query_or_where_clauses
from triplewire.broker.sparql.prologue import Prologue, end_of_declarations
from triplewire.broker.sparql.texts import is_update
from triplewire.broker.sparql.unbound_variables import describe_unbound_variables
from triplewire.gates.connectors.names import list_configured_connectors
from triplewire.gates.subscribers.internal_subscription import load_configured_query


def check_for_mistakes(config: Config, sections: Mapping[type[Part[Any]], Any], problems: ProblemCollector) -> None:
    """Record an error for each mistake. `sections` has the result of each part's `check`."""
    if config.store.query_endpoint:  # a remote store has a dialect of its own
        return
    defaults = Prologue.get_cached(config.sparql.base_iri, config.sparql.prefixes)
    # The variables of a condition are the columns of its alarm's query, and the alarm rule checks them.
    conditions: dict[str, str] = {}
    for name in sections[AutomationPart].alarm_rules:
        conditions.update(_list_conditions(name, config.alarms[name]))
    for setting, text in (*_list_texts(config, sections), *conditions.items()):
        try:
            check_query_limits(text, config.limits)
            roots = parse_query_or_where_clauses(text, defaults, update=is_update(text))
        except RequestError:  # only the section's own check decides what is valid
            continue
        for mistake in Findings(roots).list_mistakes():
            problems.add(InvalidSetting(setting, mistake.message))
        if setting not in conditions:
            for root in roots:
                for message in describe_unbound_variables(root):
                    problems.add(InvalidSetting(setting, message))


def _list_texts(config: Config, sections: Mapping[type[Part[Any]], Any]) -> Iterator[tuple[str, str]]:
    """Yield the name and the SPARQL of each query and update. For a text from a profile, the setting is `id`."""
    for (_, name), connector in list_configured_connectors(config).items():
        with contextlib.suppress(ConfigError):  # the section's own check reports that
            yield from _list_texts_of_connector(name, connector, config)
    for name, stream in config.streams.items():
        if stream.kind == "subscription":
            path = f"streams.{name}"
            with contextlib.suppress(ConfigError):
                yield f"{path}.{'id' if stream.jsap else 'query'}", load_configured_query(path, stream).sparql
    for name, update in sections[AutomationPart].trigger_updates.items():
        yield f"triggers.{name}.{'id' if config.triggers[name].jsap else 'update'}", update.text
    for table in ("alarms", "history", "summaries"):
        for name, section in getattr(config, table).items():
            if section.is_enabled:
                yield f"{table}.{name}.query", section.query


def _list_conditions(name: str, alarm: AlarmConfig) -> Iterator[tuple[str, str]]:
    declarations = alarm.query[: end_of_declarations(alarm.query)]
    for key, condition in (("when", alarm.when), ("until", alarm.until)):
        if condition:
            yield f"alarms.{name}.{key}", f"{declarations}\nASK {{ FILTER({condition}\n) }}"


def _list_texts_of_connector(
    name: str, connector: InputConfig | OutputConfig, config: Config
) -> Iterator[tuple[str, str]]:
    if isinstance(connector, OutputConfig):
        path = f"outputs.{name}"
        yield f"{path}.{'id' if connector.jsap else 'query'}", load_configured_query(path, connector).sparql
    elif not connector.is_short_form:
        from triplewire.gates.connectors.conversion.configured_update import load_configured_update

        if example := load_configured_update(f"inputs.{name}", connector, config).build_example():
            yield f"inputs.{name}.{'id' if connector.jsap else 'update'}", example.sparql
        yield f"inputs.{name}.before", connector.before
