"""The meaning of the settings that name graphs, given `[sparql.prefixes]`. `values/graph_names.py` has the spellings.

| settings | `ex:site` means |
|---|---|
| `inference.graphs`, `validation.graphs`, `reveals`, an output's `default_graphs` | both that name and `<ex:site>` |
| `retention.NAME.graphs` | the prefixed name, so that a policy never deletes from a graph that it did not name |
| all others | the prefixed name, and the broker warns if it has a graph `<ex:site>` |

A list of named graphs cannot have both meanings, because `GRAPH ?g` also matches a listed graph that does not exist.
Nor can a stream's query, because its consumers need the right to read each of its graphs.

The functions here return plain IRIs, which must not be expanded again.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace

from triplewire.broker.errors import InvalidSetting
from triplewire.broker.values.graph_names import (
    expand_graph_name,
    has_undeclared_prefix,
    list_meanings,
)

from .connectors import OutputConfig
from .problems import ProblemCollector
from .sections import Config, StreamConfig


def expand_selection(names: Iterable[str], prefixes: Mapping[str, str]) -> tuple[str, ...]:
    """Replace each entry of a list with all its meanings. Entries such as "default" and "*" stay as they are."""
    return tuple(meaning for name in names for meaning in list_meanings(name, prefixes))


def expand_output_graphs(output: OutputConfig, prefixes: Mapping[str, str]) -> OutputConfig:
    """Return an output's settings with IRIs in place of its graph names."""
    return replace(
        output,
        default_graphs=expand_selection(output.default_graphs, prefixes),
        named_graphs=_expand_names(output.named_graphs, prefixes),
    )


def expand_stream_graphs(stream: StreamConfig, prefixes: Mapping[str, str]) -> StreamConfig:
    """Return a stream's settings with IRIs in place of its graph names."""
    return replace(
        stream,
        store_graph=expand_graph_name(stream.store_graph, prefixes),
        default_graphs=_expand_names(stream.default_graphs, prefixes),
        named_graphs=_expand_names(stream.named_graphs, prefixes),
    )


def list_names_read_at_start(config: Config) -> Iterator[tuple[str, str]]:
    """Yield each setting that names a graph and that no reload applies, together with that name."""
    if config.store.endpoint_default_graph:
        yield "store.endpoint_default_graph", config.store.endpoint_default_graph
    for name, stream in config.streams.items():
        if stream.store_graph:
            yield f"streams.{name}.store_graph", stream.store_graph
        yield from _pair_with_setting(f"streams.{name}.default_graphs", stream.default_graphs)
        yield from _pair_with_setting(f"streams.{name}.named_graphs", stream.named_graphs)


def list_always_expanded_graph_names(config: Config) -> Iterator[tuple[str, str]]:
    """Yield each setting in which a prefixed name loses its literal meaning, together with each of its names."""
    yield from list_names_read_at_start(config)
    for name, output in config.outputs.items():
        yield from _pair_with_setting(f"outputs.{name}.named_graphs", output.named_graphs)


def check_graph_prefixes(config: Config, problems: ProblemCollector) -> None:
    """Record an error for each graph name whose prefix lacks a declaration. Retention checks its own names."""
    names = [
        *_pair_with_setting("inference.graphs", config.inference.graphs),
        *_pair_with_setting("inference.reveals", config.inference.reveals),
        *_pair_with_setting("validation.graphs", config.validation.graphs),
        *list_always_expanded_graph_names(config),
    ]
    for name, output in config.outputs.items():
        names += _pair_with_setting(f"outputs.{name}.default_graphs", output.default_graphs)
    for name, trigger in config.triggers.items():
        names += _pair_with_setting(f"triggers.{name}.reveals", trigger.reveals)
    for name, summary in config.summaries.items():
        names += _pair_with_setting(f"summaries.{name}.reveals", summary.reveals)
    for setting, name in names:
        if has_undeclared_prefix(name, config.sparql.prefixes):
            reason = (
                f'the prefix of {name} is unknown; declare it in [sparql.prefixes], or write "<{name}>" for that IRI'
            )
            problems.add(InvalidSetting(setting, reason))


def _expand_names(names: Iterable[str], prefixes: Mapping[str, str]) -> tuple[str, ...]:
    return tuple(expand_graph_name(name, prefixes) for name in names)


def _pair_with_setting(setting: str, names: Iterable[str]) -> list[tuple[str, str]]:
    return [(setting, name) for name in names]
