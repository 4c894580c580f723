"""The roles of invited people, and how a token carries its role.

The role is part of the token's audience, as in `triplewire#viewer`. A broker that does not know roles therefore refuses
the token, and cannot give its holder the rights of a client with the same name, or those of `[default]`.

For the same reason, a token whose only scope is `run` has the audience `triplewire#run`. An earlier follower would find
no scope that it knows, and conclude that the token limits nothing.
"""

from __future__ import annotations

from dataclasses import replace
from enum import Enum

from triplewire.broker.rights import Rights, Scope

DASHBOARDS_GRAPH = "urn:triplewire:dashboards"


class Role(Enum):
    """The role of an invited person. No role may use the broker's streams."""

    VIEWER = "viewer"
    EDITOR = "editor"
    ADMIN = "admin"

    @property
    def data_role(self) -> Role:
        """The role whose rights on graphs apply. An administrator has those of an editor."""
        return Role.EDITOR if self is Role.ADMIN else self

    @property
    def scopes(self) -> frozenset[Scope]:
        """The operations that the role allows."""
        reading = frozenset({Scope.QUERY, Scope.SUBSCRIBE})
        editing = reading | {Scope.UPDATE}
        return {Role.VIEWER: reading, Role.EDITOR: editing, Role.ADMIN: editing | {Scope.ADMIN}}[self]

    def limit_rights(self, rights: Rights) -> Rights:
        """Return the part of `rights` that the role allows, plus the role's rights on the dashboards."""
        nothing: frozenset[str] = frozenset()
        dashboards = frozenset({DASHBOARDS_GRAPH})
        rights |= Rights(dashboards, nothing, dashboards, nothing, nothing)
        if self is Role.VIEWER:
            rights = replace(rights, appendable_graphs=nothing, writable_graphs=nothing)
        return replace(rights, publishable_streams=nothing, consumable_streams=nothing, listed_streams=nothing)


def format_audience(audience: str, role: Role | None, scopes: frozenset[Scope] | None = None) -> str:
    """Return the `aud` claim of a token for a role, or for an ordinary client if `role` is None."""
    if role is not None:
        return f"{audience}#{role.value}"
    return f"{audience}#{Scope.RUN.value}" if scopes == frozenset({Scope.RUN}) else audience


def find_role(audience: str, claim: object) -> Role | None:
    """Return the role that an `aud` claim names for the broker's `audience`, or None if it names none."""
    return next((role for role in Role if claim == format_audience(audience, role)), None)
