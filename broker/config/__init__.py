"""The broker's settings, as one frozen dataclass for each section.

Later sources override earlier ones: the defaults, SEPA's engine.jpar and endpoint.jpar, the configuration file, the
environment (`TRIPLEWIRE_SCHEDULER__QUEUE_SIZE`), and the command line (`--set scheduler.queue_size=10`). An unknown
key is an error. `conf/broker.toml` documents every setting with its default, and a test keeps the two in step.

Names carry their unit (`_s`, `_bytes`, `_per_s`). Each part of the broker receives only its own section. The type of a
field declares its bounds or choices (see `schema.py`).
"""

import os
from collections.abc import Callable, Iterable, Mapping
from dataclasses import fields, replace
from functools import partial
from pathlib import Path
from typing import Any

from triplewire.broker.errors import ConfigError
from triplewire.broker.runtime.owner_file import DEFAULT_DATA_DIRECTORY

from .automation import AlarmConfig, InferenceConfig, RetentionConfig, TriggerConfig
from .checks import check_config
from .connectors import InputConfig, OutputConfig
from .file_names import find_named_files
from .history import HistoryConfig
from .jpar import read_endpoint_jpar, read_engine_jpar
from .map_background import MapConfig
from .named_updates import NamedUpdateConfig
from .overlay import RelayConfig, TrackerConfig
from .problems import ProblemCollector, remove_invalid_sections
from .schema import build_section
from .sections import (
    Config,
    DatasetConfig,
    FollowConfig,
    HttpConfig,
    IdempotencyConfig,
    JournalConfig,
    LimitsConfig,
    LogConfig,
    PathsConfig,
    SchedulerConfig,
    SecurityConfig,
    SparqlConfig,
    StoreConfig,
    StreamConfig,
    StreamGateConfig,
    TlsConfig,
    TracingConfig,
    WebSocketConfig,
)
from .short_form import add_input_histories, add_input_prefixes
from .sources import (
    merge_settings_sources,
    parse_setting_override,
    read_settings_from_environment,
    read_settings_from_file,
)
from .summaries import SummaryConfig
from .validation import ValidationConfig

__all__ = [
    "AlarmConfig",
    "Config",
    "DatasetConfig",
    "FollowConfig",
    "HistoryConfig",
    "HttpConfig",
    "IdempotencyConfig",
    "InferenceConfig",
    "InputConfig",
    "JournalConfig",
    "LimitsConfig",
    "LogConfig",
    "MapConfig",
    "NamedUpdateConfig",
    "OutputConfig",
    "PathsConfig",
    "RelayConfig",
    "RetentionConfig",
    "SchedulerConfig",
    "SecurityConfig",
    "SparqlConfig",
    "StoreConfig",
    "StreamConfig",
    "StreamGateConfig",
    "SummaryConfig",
    "TlsConfig",
    "TracingConfig",
    "TrackerConfig",
    "TriggerConfig",
    "ValidationConfig",
    "WebSocketConfig",
    "add_default_directory",
    "build_section",
    "load",
    "load_with_keywords",
    "read_settings",
]

# The kinds with named sections. Streams refer to each other, so leaving one out could cause further problems.
_INDEPENDENT_SECTION_KINDS = tuple(
    field.name for field in fields(Config) if str(field.type).startswith("dict[") and field.name != "streams"
)


def load(
    path: Path | None = None,
    *,
    environment: Mapping[str, str] | None = None,
    overrides: Iterable[str] = (),
    engine_jpar: Path | None = None,
    endpoint_jpar: Path | None = None,
    check_remainder: Callable[[Config], object] | None = None,
    keeps_data: bool = False,
) -> Config:
    """Read, merge and validate the settings from all sources. Each of `overrides` is `section.key=value`.

    A file that a setting names is looked for in the working directory, and then beside `path`.

    With `keeps_data`, a broker that would have its dataset nowhere else gets the default data directory.

    If only some inputs, triggers or similar sections are invalid, `check_remainder` is called with the settings without
    them, so that its `ConfigError` is reported together with theirs.

    Raises:
        ConfigError: A file cannot be read, a key is unknown, or a value has the wrong type or is out of range.
    """
    table = read_settings(
        path, environment=environment, overrides=overrides, engine_jpar=engine_jpar, endpoint_jpar=endpoint_jpar
    )
    build = partial(_build_config, path=path, keeps_data=keeps_data)
    try:
        return build(table)
    except ConfigError as error:
        raise _add_remaining_problems(error, table, build, check_remainder) from None


def read_settings(
    path: Path | None,
    *,
    environment: Mapping[str, str] | None = None,
    overrides: Iterable[str] = (),
    engine_jpar: Path | None = None,
    endpoint_jpar: Path | None = None,
) -> dict[str, Any]:
    """Merge the sources of `load` into one table, without validating it. Raise `ConfigError` if one is unreadable."""
    layers: list[Mapping[str, Any]] = []
    if engine_jpar is not None:
        layers.append(read_engine_jpar(engine_jpar))
    if endpoint_jpar is not None:
        layers.append(read_endpoint_jpar(endpoint_jpar))
    if path is not None:
        layers.append(read_settings_from_file(path))
    layers.append(read_settings_from_environment(os.environ if environment is None else environment))
    layers.extend(parse_setting_override(override) for override in overrides)
    return add_input_prefixes(merge_settings_sources(layers))


def add_default_directory(config: Config) -> Config:
    """Return the settings with the default data directory, unless they name another place for the dataset."""
    store = config.store
    if store.data or store.query_endpoint or config.is_copy:
        return config
    return replace(config, store=replace(store, data=DEFAULT_DATA_DIRECTORY))


def _build_config(table: dict[str, Any], path: Path | None, *, keeps_data: bool) -> Config:
    config = add_input_histories(build_section(Config, table))
    if keeps_data:
        config = add_default_directory(config)
    if path is not None:
        config = find_named_files(config, path.absolute().parent)
    check_config(config)
    return config


def _add_remaining_problems(
    error: ConfigError,
    table: dict[str, Any],
    build: Callable[[dict[str, Any]], Config],
    check_remainder: Callable[[Config], object] | None,
) -> ConfigError:
    """Remove the invalid sections and check the rest, until that passes or has a problem that concerns all sections."""
    problems = ProblemCollector()
    problems.add(error)
    while remove_invalid_sections(table, error, _INDEPENDENT_SECTION_KINDS):
        try:
            remainder = build(table)
        except ConfigError as next_error:
            error = next_error
            problems.add(error)
        else:
            if check_remainder is not None:
                with problems.collect():
                    check_remainder(remainder)
            break
    return problems.combine()


def load_with_keywords(path: Path | None, settings: Mapping[str, object]) -> Config:
    """Load the settings like `load`, overridden by keyword arguments such as `limits__update_s=1`."""
    overrides = []
    for name, value in settings.items():
        if value is None:
            continue
        text = ",".join(map(str, value)) if isinstance(value, list | tuple) else value
        overrides.append(f"{name.replace('__', '.')}={text}")
    return load(path, overrides=overrides)
