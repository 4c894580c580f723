"""The registry of the configured named updates, which also checks who may call them."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from triplewire.broker.config import Config
from triplewire.broker.errors import Forbidden, NotFound
from triplewire.broker.model import Update
from triplewire.broker.rights import Access, Scope
from triplewire.broker.security.callers import CallerIris
from triplewire.broker.wire.named_updates import UNKNOWN_UPDATE_CODE

if TYPE_CHECKING:
    from .definition import NamedUpdate


class NamedUpdates:
    """The named updates of a broker. A reload replaces `by_name`."""

    def __init__(self, config: Config) -> None:
        self.by_name: Mapping[str, NamedUpdate] = {}
        self.callers = CallerIris(config)

    def bind(self, name: str, values_text: str, access: Access) -> Update:
        """Build the update for a call whose values are a JSON object. Raise `RequestError` if the call is refused."""
        return self.find(name, access).bind(values_text, access, self.callers)

    def find(self, name: str, access: Access) -> NamedUpdate:
        """Return the update called `name`. Raise `RequestError` if the client may not run it, or it does not exist."""
        # Check the right first, so that a client without it does not learn which updates exist.
        if not access.rights.may_run(name) and (access.is_anonymous or Scope.UPDATE not in access.scopes):
            access.require_any_update()
            raise Forbidden(f"this client may not run the update {name!r:.100}")
        named_update = self.by_name.get(name)
        if named_update is None:
            raise NotFound(f"the settings have no update with the name {name!r:.100}", code=UNKNOWN_UPDATE_CODE)
        return named_update
