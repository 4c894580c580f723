"""Validate the settings of streams, individually and together."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping

from triplewire.broker.errors import ConfigError

from .connectors import OutputConfig
from .graph_settings import expand_stream_graphs
from .problems import ProblemCollector
from .schema import check_setting_constraints
from .sections import Config, StreamConfig

_STREAM_NAME_PATTERN = re.compile(r"[A-Za-z0-9_.-]+")
_ABSOLUTE_IRI = re.compile(r"[A-Za-z][A-Za-z0-9+.-]*:[^<>\"{}|^`\\\x00-\x20]*\Z")
_RESERVED_STREAM_NAMES = frozenset({".", "..", "streams", "secure"})
# A stream of each kind needs at least one of these settings.
_REQUIRED_SETTINGS_BY_STREAM_KIND = {
    "subscription": ("query", "jsap"),
    "join": ("of",),
    "filter": ("only", "python"),
    "relay": ("url",),
}
# The settings that apply only to certain kinds of stream.
ALLOWED_SETTINGS_BY_STREAM_KIND = {
    "publish": ("overlay",),
    "subscription": ("query", "jsap", "id", "bindings", "default_graphs", "named_graphs"),
    "join": ("of",),
    "filter": ("of", "only", "python"),
    "relay": ("url", "login", "identity", "credentials", "ca"),
}
# A filter drops changes, and in a join one input could remove a triple that another still states.
COPYABLE_STREAM_KINDS = ("subscription", "relay")


def is_stream_name(name: str) -> bool:
    """Return whether `name` is a valid stream name: safe in a URL, and none of the broker's own paths."""
    return _STREAM_NAME_PATTERN.fullmatch(name) is not None and name not in _RESERVED_STREAM_NAMES


def check_streams(config: Config) -> None:
    """Raise `ConfigError` if a stream's settings are invalid, or conflict with other settings."""
    active_names = {name for name, stream in config.streams.items() if stream.kind != "none"}
    if len(active_names) > config.stream.streams:
        raise ConfigError(
            f"streams: {len(active_names)} are configured, but the limit is {config.stream.streams} (stream.streams)"
        )
    problems = ProblemCollector()
    for name, stream in config.streams.items():
        with problems.collect():
            check_stream(name, expand_stream_graphs(stream, config.sparql.prefixes))
            check_stream_dependencies(name, stream, config, active_names)
        if stream.overlay and stream.store_graph and config.store.data and not stream.keep:
            # The store outlives the process, but the stream would forget which events of other relays it has
            # stored.
            problems.add(
                ConfigError(f"streams.{name}.keep is required when overlay, store_graph and store.data are all set")
            )
    problems.raise_if_any()
    _check_stream_dependency_cycles(config.streams)


def check_stream_dependencies(name: str, stream: StreamConfig, config: Config, others: Collection[str]) -> None:
    """Raise `ConfigError` if `stream` needs a stream that is not in `others`, or a setting that `config` lacks."""
    for other in stream.of:
        if other not in others:
            raise ConfigError(f"streams.{name}.of: there is no stream {other!r}")
    if stream.overlay and not config.relay.trackers:
        raise ConfigError(f"streams.{name}.overlay needs relay.trackers")
    if stream.keep and not config.store.data:
        raise ConfigError(f"streams.{name}.keep needs a directory: store.data")
    if stream.kind == "relay" and stream.store_mode == "copy" and config.store.data and not stream.keep:
        # After a crash, the mirror would continue after events that it had not yet stored.
        raise ConfigError(f'streams.{name}.keep is required for a mirror with store_mode = "copy" and store.data')
    if stream.store_graph and config.follow.url and config.follow.updates == "refuse":
        raise ConfigError(f'streams.{name}.store_graph and follow.updates = "refuse" exclude each other')


def check_stream(name: str, stream: StreamConfig) -> None:
    """Raise `ConfigError` if the settings of a single stream, after `expand_stream_graphs`, are invalid."""
    path = f"streams.{name}"
    if not is_stream_name(name):
        raise ConfigError(
            f"{path}: the name may contain only letters, digits, '_', '-' and '.', and must not be one of the "
            "broker's own paths"
        )
    check_setting_constraints(path, stream)
    _check_settings_match_stream_kind(path, stream)
    check_subscription_query_settings(path, stream)
    if bool(stream.login) != bool(stream.identity):
        raise ConfigError(f"{path}.login and {path}.identity must be set together")
    if stream.window_s > stream.max_window_s:
        raise ConfigError(f"{path}.window_s must not be more than {path}.max_window_s")
    if stream.store_graph and not _ABSOLUTE_IRI.match(stream.store_graph):
        raise ConfigError(
            f"{path}.store_graph must be an absolute IRI or have a declared prefix, not {stream.store_graph!r}"
        )
    if stream.store_mode and not stream.store_graph:
        raise ConfigError(f"{path}.store_mode needs {path}.store_graph")
    if stream.store_mode == "copy" and stream.kind not in (*COPYABLE_STREAM_KINDS, "none"):
        raise ConfigError(
            f'{path}.store_mode = "copy" needs all changes of one query, so the kind must be '
            f"{' or '.join(COPYABLE_STREAM_KINDS)}, not {stream.kind}"
        )


def check_subscription_query_settings(path: str, config: StreamConfig | OutputConfig) -> None:
    """Raise `ConfigError` if both `query` and `jsap` are set, or only one of `jsap` and `id`."""
    if config.query and (config.jsap or config.id):
        raise ConfigError(f"{path}.query and {path}.jsap exclude each other")
    if bool(config.jsap) != bool(config.id):
        raise ConfigError(f"{path}.jsap and {path}.id must be set together")


def _check_settings_match_stream_kind(path: str, stream: StreamConfig) -> None:
    needed = _REQUIRED_SETTINGS_BY_STREAM_KIND.get(stream.kind, ())
    if needed and not any(getattr(stream, setting) for setting in needed):
        raise ConfigError(f"{path}: a {stream.kind} needs {' or '.join(needed)}")
    if stream.kind == "filter" and not stream.of:
        raise ConfigError(f"{path}: a filter needs `of`, the streams to filter")
    inapplicable = {setting for settings in ALLOWED_SETTINGS_BY_STREAM_KIND.values() for setting in settings} - {
        *ALLOWED_SETTINGS_BY_STREAM_KIND.get(stream.kind, ())
    }
    for setting in sorted(inapplicable):
        if getattr(stream, setting):
            raise ConfigError(f"{path}.{setting} does not apply to a stream of the kind {stream.kind}")


def _check_stream_dependency_cycles(streams: Mapping[str, StreamConfig]) -> None:
    """Refuse a stream that is derived from itself, directly or indirectly, because its events would loop forever."""
    for name in streams:
        seen: set[str] = set()
        unvisited = [*streams[name].of]
        while unvisited:
            if (other := unvisited.pop()) == name:
                raise ConfigError(f"streams.{name}.of: the stream would be derived from itself")
            if other not in seen:
                seen.add(other)
                unvisited += streams[other].of
