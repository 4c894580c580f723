"""The setting `before`, which makes each document of a feed replace the previous one."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from triplewire.broker.config import Config
from triplewire.broker.errors import InvalidSetting, ProfileError, RequestError, SparqlSyntaxError
from triplewire.broker.model import Update
from triplewire.broker.sparql.lexer import tokens
from triplewire.broker.sparql.prologue import end_of_declarations
from triplewire.jsap.profile import Profile

from .configured_update import check_update_syntax

_GTFS_VERSION_NAMES = frozenset({"gtfsRealtimeVersion", "gtfs_realtime_version"})


def load_before_update(setting: str, text: str, namespaces: Mapping[str, str], config: Config) -> Update:
    """Return the update in `text`, which can use `namespaces`. Raise `InvalidSetting` if it is invalid."""
    ends = [token.end_offset for token in tokens(text, end_of_declarations(text)) if token.text != ";"]
    if not ends:
        raise InvalidSetting(setting, "the update has no operation")
    try:
        entry = {"sparql": text[: ends[-1]]}
        update = Profile.of({"namespaces": dict(namespaces), "updates": {"before": entry}}).update("before", {})
        if not config.store.query_endpoint:  # a remote store may have a dialect of its own
            check_update_syntax(update, config)
    except SparqlSyntaxError as error:
        raise InvalidSetting(setting, error.reason or str(error), error.line or 1) from error
    except (ProfileError, RequestError) as error:
        raise InvalidSetting(setting, error.description) from error
    return update


def is_empty_gtfs_realtime_feed(document: Any) -> bool:
    """Return whether a document has the header of GTFS-Realtime, and nothing else.

    That format omits an empty list. No other document without its list can be told from an error that a server reports
    with the status 200, such as `{"status": "maintenance"}`.
    """
    if not isinstance(document, dict) or not isinstance(header := document.get("header"), dict):
        return False
    if any(value not in (None, []) for name, value in document.items() if name != "header"):
        return False
    # The header can have extensions, but only its version then shows that it is not another format's header.
    return not _GTFS_VERSION_NAMES.isdisjoint(header) or header.keys() <= {"timestamp"}
