"""Command line of the monitoring example, which runs one agent or all agents in one process."""

from __future__ import annotations

import sys
from collections.abc import Callable
from dataclasses import asdict
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import click

from triplewire.conf.command_line import (
    add_broker_options,
    build_broker_address_overrides,
    build_jsap_endpoint_settings,
    run_command,
    run_until_done_or_signal,
)
from triplewire.jsap import Profile

from .services import run_until_first_exit
from .storing import ObservationHistoryWriter
from .topics_manager import TopicMappingManager, TopicToObservationMapping
from .values import STALE_OBSERVATION_QUERY_OVERRIDES, ObservationValuesDisplay, StaleObservationReporter

BUNDLED_JSAP_PATH = Path(__file__).with_name("monitoring.jsap")


@click.group(context_settings={"help_option_names": ["-h", "--help"]})
def monitoring() -> None:
    """Run the monitoring example of the SEPA paper, which turns MQTT messages into semantic observations."""


def _add_agent_cli_options(command: Callable[..., int]) -> Callable[..., int]:
    command = click.option(
        "--store-url", metavar="URL", help="Update URL of the history endpoint; overrides the profile."
    )(command)
    command = click.option("--mqtt", metavar="HOST[:PORT]", help="MQTT broker; overrides the profile.")(command)
    return add_broker_options(command)


def _load_profile(
    jsap: str | None, url: str | None, ws: str | None, mqtt: str | None = None, store_url: str | None = None
) -> Profile:
    members = {**build_broker_address_overrides(url, ws), **STALE_OBSERVATION_QUERY_OVERRIDES}
    if mqtt is not None:
        parts = urlsplit(f"//{mqtt}")
        members["extended.mqtt"] = {"host": parts.hostname, **({"port": parts.port} if parts.port else {})}
    if store_url is not None:
        members["updates.STORE_OBSERVATION.sparql11protocol"] = build_jsap_endpoint_settings(store_url, "update")
    return Profile.load(jsap or BUNDLED_JSAP_PATH, overrides=members)


@monitoring.command()
@add_broker_options
@click.option("--topic", help="Add only this topic's mapping. Requires --observation, --unit and --location.")
@click.option("--observation", metavar="IRI", help="Observation that the topic maps to. IRIs may be prefixed names.")
@click.option("--unit", metavar="IRI")
@click.option("--location", metavar="IRI")
@click.option("--label")
@click.option("--comment")
@click.option("--remove", metavar="IRI", help="Remove this observation with its mapping and its value.")
def topics(
    topic: str | None,
    remove: str | None,
    jsap: str | None,
    url: str | None,
    ws: str | None,
    **entry: str | None,
) -> int:
    """Add the profile's topic mappings to the broker, or add or remove a single mapping."""
    profile = _load_profile(jsap, url, ws)
    mapping = TopicToObservationMapping.from_jsap_entry(topic, entry, "the options") if topic is not None else None

    async def update_mappings() -> None:
        async with TopicMappingManager(profile) as manager:
            if remove is not None:
                await manager.remove_observation(remove)
            elif mapping is not None:
                await manager.add_mapping(mapping)
            else:
                print(f"{await manager.add_all_profile_mappings()} mappings")

    return run_until_done_or_signal(update_mappings())


@monitoring.command()
@_add_agent_cli_options
def adapter(**options: str | None) -> int:
    """Update observation values from MQTT messages."""
    return run_until_done_or_signal(_run_mqtt_adapter(_load_profile(**options)))


@monitoring.command()
@_add_agent_cli_options
def values(**options: str | None) -> int:
    """Show the current values as they change."""
    return run_until_done_or_signal(ObservationValuesDisplay(_load_profile(**options), sys.stdout).run())


@monitoring.command()
@_add_agent_cli_options
def silence(**options: str | None) -> int:
    """Report observations that have had no new value for five minutes, and their recovery."""
    return run_until_done_or_signal(StaleObservationReporter(_load_profile(**options), sys.stdout).stay_subscribed())


@monitoring.command()
@_add_agent_cli_options
def store(**options: str | None) -> int:
    """Store every value at the history endpoint."""
    return run_until_done_or_signal(_run_history_writer(ObservationHistoryWriter(_load_profile(**options))))


@monitoring.command(name="all")
@_add_agent_cli_options
def everything(**options: str | None) -> int:
    """Add the profile's mappings, then run adapter, values and store in one process."""
    profile = _load_profile(**options)

    async def run_agents() -> None:
        async with TopicMappingManager(profile) as manager:
            await manager.add_all_profile_mappings()
        storing_service = ObservationHistoryWriter(profile)

        async def run_adapter_after_store() -> None:
            await storing_service.subscribed_event.wait()  # otherwise the first values might not be stored
            await _run_mqtt_adapter(profile)

        await run_until_first_exit(
            run_adapter_after_store(),
            ObservationValuesDisplay(profile, sys.stdout).run(),
            _run_history_writer(storing_service),
        )

    return run_until_done_or_signal(run_agents())


async def _run_mqtt_adapter(profile: Profile) -> None:
    from .adapter import MqttAdapter

    agent = MqttAdapter(profile)
    try:
        await agent.run()
    finally:
        _print_agent_counters(
            "adapter",
            {
                **asdict(agent.message_counts),
                "repeated": agent.mqtt_connection.duplicate_message_count,
                "lost": agent.mqtt_connection.dropped_qos0_message_count,
            },
        )


async def _run_history_writer(agent: ObservationHistoryWriter) -> None:
    try:
        await agent.run()
    finally:
        _print_agent_counters("store", {"stored": agent.stored_value_count, "refused": agent.rejected_value_count})


def _print_agent_counters(name: str, counts: dict[str, Any]) -> None:
    print(f"{name}: {', '.join(f'{count} {label}' for label, count in counts.items())}", file=sys.stderr)


if __name__ == "__main__":
    sys.exit(run_command(monitoring, "triplewire.conf.monitoring"))
