"""The settings of named updates. `gates/named_updates` checks their SPARQL."""

from dataclasses import dataclass, field

from .file_names import FileName


@dataclass(frozen=True, slots=True, kw_only=True)
class NamedUpdateConfig:
    """Settings of an update that clients run by its name, with a value for each variable in `types`."""

    update: str = ""
    types: dict[str, str] = field(default_factory=dict)
    caller: str = ""
    caller_name: str = ""
    refuse: dict[str, str] = field(default_factory=dict)
    jsap: FileName = ""
    id: str = ""

    @property
    def is_enabled(self) -> bool:
        """Whether any of the section's settings is given."""
        return any((self.update, self.types, self.caller, self.caller_name, self.refuse, self.jsap, self.id))
