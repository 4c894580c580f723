"""The security components that the rest of a broker uses, whether or not security is enabled."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from triplewire.broker.security.authority import Authority, OpenAuthority

if TYPE_CHECKING:
    from fastapi import APIRouter


@dataclass(frozen=True, slots=True)
class AccessControl:
    """The security components of a broker. The defaults allow everything.

    Attributes:
        authority: Validates tokens.
        routes: The routes of the authorization server.
        open_paths: The paths that need no token.
        reload: Reloads the permissions file, and returns whether that succeeded.
    """

    authority: Authority = field(default_factory=OpenAuthority)
    routes: tuple[APIRouter, ...] = ()
    open_paths: frozenset[str] = frozenset()
    reload: Callable[[], bool] = lambda: True
