"""Assembly of the logins with a name and a secret, which this broker or its leader checks."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator
from dataclasses import dataclass, replace
from functools import partial

from triplewire.broker.config import Config
from triplewire.broker.runtime.supervisor import Supervisor
from triplewire.broker.security.passwords import Credentials, PasswordAuthority, PasswordChecker, PasswordLogin
from triplewire.broker.security.token_authority import TokenAuthority
from triplewire.gates.oauth.server import AuthorizationServer

from .access_control import AccessControl
from .addresses import accepts_leader_tokens


@dataclass(frozen=True, slots=True)
class _OwnOrLeaderPasswords:
    """The checker of a follower that also has clients of its own. Those clients' secrets never reach the leader."""

    server: AuthorizationServer
    leader: PasswordChecker

    async def check_password(self, credentials: Credentials, address: str) -> PasswordLogin | None:
        checker = self.server if await self.server.knows_client(credentials) else self.leader
        return await checker.check_password(credentials, address)


def add_passwords(config: Config, access_control: AccessControl, authority: TokenAuthority) -> AccessControl:
    """Return `access_control` with logins by name and secret, unless only an identity provider knows the clients."""
    server = access_control.authorization_server
    leader = None
    checker: PasswordChecker
    if accepts_leader_tokens(config):
        from triplewire.broker.replication.passwords import LeaderPasswordChecker

        leader = LeaderPasswordChecker(config)
        checker = leader if server is None else _OwnOrLeaderPasswords(server, leader)
        issuer = config.security.provider
    elif server is not None:
        checker = server
        issuer = server.components.issuer
    else:
        return access_control
    passwords = PasswordAuthority(checker, issuer, authority.compute_access, config.security)
    authority.add_permission_change_listener(passwords.invalidate)

    @contextlib.asynccontextmanager
    async def run_passwords(supervisor: Supervisor) -> AsyncIterator[None]:
        async with contextlib.AsyncExitStack() as stack:
            stack.callback(passwords.close)
            if leader is not None:
                stack.push_async_callback(leader.close)
                watch = partial(leader.watch_changes, passwords.invalidate)
                await stack.enter_async_context(supervisor.running("watching the leader's clients", watch))
            yield

    return replace(access_control, passwords=passwords, running=run_passwords)
