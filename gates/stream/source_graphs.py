"""The graphs whose data a stream's events carry. A consumer needs the right to read them (`Rights.may_consume`).

| kind of stream      | source graphs                                                              |
|---------------------|----------------------------------------------------------------------------|
| publish             | No graphs, even with `store_graph`.                                        |
| subscription        | Those that its query reads.                                                |
| join, filter        | Those of its inputs.                                                       |
| relay, with a login | All, because the other broker does not say what it has let the login read. |

A persistent stream can still hold events from earlier settings. So the file `NAME.graphs` beside its history has the
current source graphs, the earlier ones, and the number of the last event that came from the earlier ones.
"""

from __future__ import annotations

import json
import logging
from collections.abc import Callable
from functools import cache, reduce
from pathlib import Path
from typing import TypeAlias

from triplewire.broker.config import Config, StreamConfig
from triplewire.broker.config.graph_settings import expand_stream_graphs
from triplewire.broker.errors import StoreError
from triplewire.broker.model import Query
from triplewire.broker.rights import NO_GRAPHS, GraphSet, unite_names
from triplewire.broker.runtime.files import write_atomically
from triplewire.gates.subscribers.internal_subscription import load_configured_query

from .replay.buffer import ReplayBuffer

log = logging.getLogger("triplewire.gates.stream")

# Returns the graphs that a query reads.
QueryGraphLister: TypeAlias = Callable[[Query], GraphSet]


def find_source_graphs(
    name: str, stream: StreamConfig, list_query_graphs: QueryGraphLister, get_input_graphs: Callable[[str], GraphSet]
) -> GraphSet:
    """Return the source graphs of a stream's new events, or None if they can be any graphs.

    Raises:
        ConfigError: The stream's JSAP file does not have its query.
    """
    if stream.login:
        return None
    if stream.kind != "subscription":
        return reduce(unite_names, map(get_input_graphs, stream.of), NO_GRAPHS)
    return list_query_graphs(load_configured_query(f"streams.{name}", stream))


def find_configured_source_graphs(config: Config, list_query_graphs: QueryGraphLister) -> dict[str, GraphSet]:
    """Return the source graphs of each stream in the settings, by its name."""

    @cache
    def find(name: str) -> GraphSet:
        stream = expand_stream_graphs(config.streams[name], config.sparql.prefixes)
        return find_source_graphs(name, stream, list_query_graphs, find)

    return {name: find(name) for name, stream in config.streams.items() if stream.kind != "none"}


def add_earlier_source_graphs(graphs: GraphSet, history: ReplayBuffer, folder: Path) -> GraphSet:
    """Record a persistent stream's source `graphs`, and return them plus those of the older events in its history.

    Raises:
        StoreError: The record cannot be written.
    """
    path = folder / f"{history.name}.graphs"
    previous, earlier, last_earlier_number = stored = _read_record(path)
    if previous != graphs:
        earlier, last_earlier_number = unite_names(earlier, previous), history.last_event_number
    if not len(history) or history.first_event_number > last_earlier_number:
        earlier = NO_GRAPHS
    if (graphs, earlier, last_earlier_number) != stored:
        lists = [None if names is None else sorted(names) for names in (graphs, earlier)]
        try:
            write_atomically(path, json.dumps([*lists, last_earlier_number]).encode())
        except OSError as error:
            # If the graphs are unchanged, the stored record gives the same result, so a full disk does no harm.
            if previous != graphs:
                raise StoreError(f"{path} can't be written: {error.strerror}") from error
    return unite_names(graphs, earlier)


def _read_record(path: Path) -> tuple[GraphSet, GraphSet, int]:
    """Return the recorded source graphs, the earlier ones, and the number of the last event from the earlier ones."""
    try:
        *lists, last_earlier_number = json.loads(path.read_bytes())
        graphs, earlier = (None if names is None else frozenset(names) for names in lists)
        return graphs, earlier, int(last_earlier_number)
    except FileNotFoundError:
        return NO_GRAPHS, NO_GRAPHS, 0
    except (OSError, ValueError, TypeError) as error:
        log.warning("%s can't be read, so the stream's past events count as data of all graphs: %s", path, error)
        return None, NO_GRAPHS, 0
