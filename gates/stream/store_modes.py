"""The checks of `store_mode` that depend on a stream's query, or on the other streams."""

from __future__ import annotations

from collections.abc import Mapping

from triplewire.broker.config import StreamConfig
from triplewire.broker.config.stream_checks import COPYABLE_STREAM_KINDS
from triplewire.broker.errors import InvalidSetting
from triplewire.broker.sparql.texts import query_form
from triplewire.gates.stream.sources.sparql import REMOVAL_EVENT_TYPE
from triplewire.gates.subscribers.internal_subscription import load_configured_query


def check_store_mode(name: str, streams: Mapping[str, StreamConfig]) -> None:
    """Raise `InvalidSetting` if the stream `name` would make a copy inexact. `streams` have expanded graph names."""
    stream = streams[name]
    if stream.store_mode == "copy" and not _can_carry_removals(name, streams):
        raise InvalidSetting(f"streams.{name}.store_mode", '"copy" needs a CONSTRUCT or DESCRIBE query')
    for other_name, other in streams.items():
        shares_graph = other_name != name and other.store_graph == stream.store_graph
        if shares_graph and "copy" in (stream.store_mode, other.store_mode):
            raise InvalidSetting(
                f"streams.{name}.store_graph",
                f'the stream {other_name} has the same graph, but store_mode = "copy" needs a graph of its own',
            )


def describe_unset_store_modes(streams: Mapping[str, StreamConfig]) -> list[str]:
    """Return a warning for each stream whose graph ignores removals, although its settings do not say so."""
    warnings = []
    for name, stream in streams.items():
        if stream.store_graph and not stream.store_mode and _can_carry_removals(name, streams):
            warning = (
                f"streams.{name}.store_mode is not set, so <{stream.store_graph}> keeps the triples that leave the "
                'results of a CONSTRUCT query; set it to "add" to confirm that'
            )
            if stream.kind in COPYABLE_STREAM_KINDS:
                warning += ', or to "copy" to replace the graph with the current results'
            warnings.append(warning)
    return warnings


def _can_carry_removals(name: str, streams: Mapping[str, StreamConfig]) -> bool:
    stream = streams[name]
    if stream.kind == "relay":
        return True  # only the upstream server knows the query, so assume that there are removals
    if stream.kind == "subscription":
        form = query_form(load_configured_query(f"streams.{name}", stream).sparql)
        return form is not None and form.returns_triples
    conditions = [line.partition("=") for line in stream.only]
    event_types = {value.strip() for kind, _, value in conditions if kind.strip() == "event-type"}
    if event_types and REMOVAL_EVENT_TYPE not in event_types:
        return False
    return any(_can_carry_removals(other, streams) for other in stream.of)
