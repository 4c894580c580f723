"""The old names of renamed settings, which keep working in every source of settings."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from triplewire.broker.errors import ConfigError

from .sections import Config, StreamConfig

# Maps the section and old name of a setting to its current name. "streams" stands for every [streams.NAME].
RENAMED_SETTINGS: Final = {
    ("security", "plain"): "tokens_without_tls",
    ("security", "attempts"): "attempts_per_minute",
    ("security", "stranger_s"): "unauthenticated_timeout_s",
    ("security", "tokens_known"): "token_cache_size",
    ("store", "endpoint_graphs_apart"): "endpoint_separate_graphs",
    ("store", "endpoint_unsettled"): "endpoint_recheck_patterns",
    ("journal", "beat_s"): "heartbeat_s",
    ("scheduler", "revisit_s"): "reevaluation_interval_s",
    ("limits", "answer_bytes"): "result_bytes",
    ("limits", "answer_rows"): "result_rows",
    ("limits", "outbox_messages"): "send_queue_messages",
    ("limits", "outbox_bytes"): "send_queue_bytes",
    ("limits", "outbox_composed_bytes"): "send_queue_coalesced_bytes",
    ("limits", "client_requests_s"): "client_requests_per_s",
    ("limits", "client_bytes_s"): "client_bytes_per_s",
    ("limits", "address_requests_s"): "address_requests_per_s",
    ("limits", "address_bytes_s"): "address_bytes_per_s",
    ("stream", "silence_s"): "heartbeat_s",
    ("stream", "selections"): "unindexed_filters",
    ("streams", "window_most_s"): "max_window_s",
    ("tracker", "debounce_most_s"): "max_debounce_s",
    ("tracker", "forgive_s"): "relink_s",
    ("tracker", "figures_s"): "estimate_interval_s",
    ("tracker", "figures_sources"): "estimate_sources",
    ("relay", "parcel_s"): "batch_s",
    ("relay", "parcel_bytes"): "batch_bytes",
    ("relay", "sink_parcels"): "store_queue_batches",
    ("relay", "sign_of_life_s"): "consumer_heartbeat_s",
}


def translate_old_names(layer: Mapping[str, Any]) -> dict[str, Any]:
    """Return a copy of a table of settings in which the old names of renamed settings are replaced by the new.

    A copy of conf/broker.toml has both names of a setting. Then the value that differs from the default wins.

    Raises:
        ConfigError: Both names have different values, and neither is the default.
    """
    result = dict(layer)
    defaults = Config()
    for section in {section for section, _ in RENAMED_SETTINGS}:
        table = result.get(section)
        if not isinstance(table, dict):
            continue
        if section == "streams":
            result[section] = {
                name: _translate_table(stream, section, f"streams.{name}", StreamConfig())
                for name, stream in table.items()
            }
        else:
            result[section] = _translate_table(table, section, section, getattr(defaults, section))
    return result


def _translate_table(table: Any, section: str, path: str, defaults: object) -> Any:
    if not isinstance(table, dict):
        return table  # `build_section` reports the error.
    result = dict(table)
    for old_name, value in table.items():
        name = RENAMED_SETTINGS.get((section, old_name))
        if name is None:
            continue
        del result[old_name]
        default = getattr(defaults, name)
        if result.setdefault(name, value) in (value, default):
            result[name] = value
        elif value != default:
            raise ConfigError(f"{path}.{old_name} is the older name of {path}.{name}: set one of them")
    return result
