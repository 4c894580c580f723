"""The setting `before`, which makes each document of a feed replace the previous one."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

from triplewire.broker.config import Config
from triplewire.broker.errors import InvalidSetting, ProfileError, RequestError, SparqlSyntaxError
from triplewire.broker.model import Update
from triplewire.broker.sparql.lexer import tokens
from triplewire.broker.sparql.prologue import end_of_declarations
from triplewire.jsap.profile import Profile

from .configured_update import check_update_syntax

_ERROR_PATTERN = re.compile("error|exception|^fault|^fail|^message$|^detail$", re.IGNORECASE)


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


def is_empty_state(document: Any) -> bool:
    """Return whether a document that lacks its list can be a feed's way to say that the list is empty.

    The JSON form of Protocol Buffers omits an empty list. A list under another name instead shows a wrong `each`, and
    some servers report an error with the status 200.
    """
    if not isinstance(document, dict):
        return False
    for name, value in document.items():
        if not value:
            continue
        if isinstance(value, list) or _ERROR_PATTERN.search(name):
            return False
        if isinstance(value, str) and _ERROR_PATTERN.search(value):
            return False
        if isinstance(value, dict) and not is_empty_state(value):
            return False
    return True
