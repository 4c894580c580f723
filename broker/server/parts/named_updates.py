"""The part for `[updates.NAME]`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, TypeAlias

from triplewire.broker.config import Config
from triplewire.broker.config.problems import ProblemCollector
from triplewire.broker.model.alarm_terms import ACKNOWLEDGE_UPDATE_NAME
from triplewire.broker.model.lifecycle import Change
from triplewire.broker.server.access.access_control import AccessControl
from triplewire.gates.named_updates.registry import NamedUpdates

from .part import Part, PartContext, Transition
from .section_digests import SectionDigests

if TYPE_CHECKING:
    from triplewire.gates.named_updates.definition import NamedUpdate

_UpdatesByName: TypeAlias = Mapping[str, "NamedUpdate"]


class NamedUpdatesPart(Part[_UpdatesByName]):
    """The updates that clients run by name. The update gate looks them up in `named_updates`."""

    config_fields = ("updates",)

    def __init__(self, context: PartContext) -> None:
        super().__init__(context)
        self.named_updates = NamedUpdates(context.config)

    @staticmethod
    def check(config: Config, problems: ProblemCollector, digests: SectionDigests) -> _UpdatesByName:
        """Parse and check each update, and add `acknowledge_alarm` for alarm rules unless the settings define it."""
        updates = {}
        for name, section in config.updates.items():
            if not section.is_enabled:
                continue
            from triplewire.gates.named_updates.definition import NamedUpdate

            with problems.collect():
                updates[name] = NamedUpdate(name, section, config)
                contents = updates[name].configured.describe() if section.jsap else None
                sparql = [section.update, *section.types.values(), *section.refuse.values(), str(contents)]
                if section.refuse:
                    contents = [contents or [], list(section.refuse)]  # their order matters
                digests.add(f"updates.{name}", section, contents, sparql=sparql)
                problems.warnings += updates[name].warnings
        if config.alarms and ACKNOWLEDGE_UPDATE_NAME not in updates:
            from triplewire.broker.automation.alarms.rule import build_acknowledge_update
            from triplewire.gates.named_updates.definition import NamedUpdate

            if (section := build_acknowledge_update(config)).is_enabled:
                updates[ACKNOWLEDGE_UPDATE_NAME] = NamedUpdate(ACKNOWLEDGE_UPDATE_NAME, section, config)
        return updates

    async def plan(self, sections: _UpdatesByName, _transition: Transition) -> Change | None:
        """Return the change that replaces all updates. Even an unchanged update must see new prefixes."""
        if not sections and not self.named_updates.by_name:
            return None
        return _UpdatesChange(self.named_updates, sections, self.context.access_control)


def writes_own_graphs(updates: _UpdatesByName) -> bool:
    """Return whether any of the updates writes to its caller's own graph."""
    return any(update.writes_own_graph for update in updates.values())


class _UpdatesChange(Change):
    def __init__(self, registry: NamedUpdates, updates: _UpdatesByName, access_control: AccessControl) -> None:
        super().__init__()
        self._registry = registry
        self._updates = updates
        self._access_control = access_control

    def adopt(self) -> None:
        if writes_own_graphs(self._updates):
            self._access_control.protect_own_graphs()
        self._registry.by_name = self._updates
