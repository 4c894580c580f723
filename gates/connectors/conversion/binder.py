"""Binding values to the variables of a configured update."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from contextlib import suppress
from dataclasses import replace

from triplewire.broker.errors import ProfileError
from triplewire.broker.model import Update
from triplewire.broker.rights import ALL_RIGHTS, Rights
from triplewire.jsap.profile import Profile
from triplewire.jsap.terms import UNDEF

from .prepared_template import PreparedTemplate


class UpdateBinder:
    """One update of a profile, prepared for repeated binding with different values. `unbound_names` get none."""

    def __init__(self, profile: Profile, update_id: str, unbound_names: Collection[str] = ()) -> None:
        self._undefined_values = dict.fromkeys(unbound_names, UNDEF)
        self._profile = profile
        self._update_id = update_id
        self._prepared_template: PreparedTemplate | None = None
        with suppress(ValueError):
            self._prepared_template = PreparedTemplate(profile, update_id, unbound_names)

    def bind(
        self, values: Mapping[str, object], rights: Rights = ALL_RIGHTS, *, is_trusted: bool = False, author: str = ""
    ) -> Update:
        """Build the update from a value or None for each variable. Raise `ValueError` if a value is invalid."""
        if self._prepared_template is not None and (text := self._prepared_template.fill(values)) is not None:
            return Update(text, (), (), rights, is_trusted=is_trusted, author=author)
        try:
            update = self._profile.update(self._update_id, {**values, **self._undefined_values})
            return replace(update, rights=rights, is_trusted=is_trusted, author=author)
        except ProfileError as error:
            variable = error.path.partition(".forcedBindings.")[2]
            prefix = f"?{variable}: " if variable and f"?{variable}" not in error.description else ""
            raise ValueError(prefix + error.description) from error
