"""The setting `before`, which makes each document of a feed replace the previous one."""

from __future__ import annotations

from collections.abc import Mapping

from triplewire.broker.config import Config
from triplewire.broker.errors import InvalidSetting, ProfileError, RequestError, SparqlSyntaxError
from triplewire.broker.model import Update
from triplewire.broker.sparql.lexer import tokens
from triplewire.broker.sparql.network_access import refuse_history_clauses
from triplewire.broker.sparql.prologue import Prologue, end_of_declarations
from triplewire.broker.sparql.validation import check_syntax
from triplewire.broker.update.validation import validate_update
from triplewire.jsap.profile import Profile


def load_before_update(setting: str, text: str, namespaces: Mapping[str, str], config: Config) -> Update:
    """Return the update in `text`, which can use `namespaces`. Raise `InvalidSetting` if it is invalid."""
    ends = [token.end_offset for token in tokens(text, end_of_declarations(text)) if token.text != ";"]
    if not ends:
        raise InvalidSetting(setting, "the update has no operation")
    try:
        entry = {"sparql": text[: ends[-1]]}
        update = Profile.of({"namespaces": dict(namespaces), "updates": {"before": entry}}).update("before", {})
        if not config.store.query_endpoint:  # a remote store may have a dialect of its own
            validate_update(update.sparql, update, config.limits)
            refuse_history_clauses(update.sparql, config.sparql)
            check_syntax(
                update.sparql, Prologue.get_cached(config.sparql.base_iri, config.sparql.prefixes), update=True
            )
    except SparqlSyntaxError as error:
        raise InvalidSetting(setting, error.reason or str(error), error.line or 1) from error
    except (ProfileError, RequestError) as error:
        raise InvalidSetting(setting, error.description) from error
    return update
