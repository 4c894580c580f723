"""A producer makes one update of a profile, with new values each time."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from os import PathLike

from triplewire.clients.protocol.authorization import Authorization
from triplewire.clients.protocol.closing import AsyncClosing, Closing
from triplewire.clients.protocol.exchange import AsyncHttpDriver, HttpDriver
from triplewire.clients.protocol.flows import SparqlFlows
from triplewire.jsap.profile import Profile

from .application import Application
from .settings import ClientSettings


class Producer(Closing):
    """Makes one update of an application profile.  Blocking; threads may share one."""

    def __init__(
        self,
        profile: Profile | str | PathLike[str],
        update_id: str,
        *,
        settings: ClientSettings | None = None,
        authorization: Authorization | None = None,
        identity: str | None = None,
    ) -> None:
        self._application = Application(profile)
        self._update_id = update_id
        settings = self._application.settings(settings)
        authorization = self._application.authorization(authorization, identity, settings)
        self._flows = SparqlFlows(settings, authorization)
        self._driver = HttpDriver(settings)

    def update(self, values: Mapping[str, object] | None = None, /, **bindings: object) -> None:
        """Make the update with these values for its forced bindings.

        Raises:
            ProfileError: a value is missing or wrong.
            BrokerRefused: the broker's own error.
            ConnectionLost: it can't be reached, or did not respond in time.
        """
        to = self._application.update(self._update_id, {**(values or {}), **bindings})
        self._driver.run(self._flows.update(to.url, to.operation, to.method))

    def update_many(self, rows: Iterable[Mapping[str, object]]) -> None:
        """Make the update once for each row of values, all of them or none, in one request; raises as `update`."""
        to = self._application.updates(self._update_id, rows)
        self._driver.run(self._flows.update(to.url, to.operation, to.method))

    def close(self) -> None:
        """Close the connections."""
        self._driver.close()


class AsyncProducer(AsyncClosing):
    """`Producer` for asyncio."""

    def __init__(
        self,
        profile: Profile | str | PathLike[str],
        update_id: str,
        *,
        settings: ClientSettings | None = None,
        authorization: Authorization | None = None,
        identity: str | None = None,
    ) -> None:
        self._application = Application(profile)
        self._update_id = update_id
        settings = self._application.settings(settings)
        authorization = self._application.authorization(authorization, identity, settings)
        self._flows = SparqlFlows(settings, authorization)
        self._driver = AsyncHttpDriver(settings)

    async def update(self, values: Mapping[str, object] | None = None, /, **bindings: object) -> None:
        """As `Producer.update`."""
        to = self._application.update(self._update_id, {**(values or {}), **bindings})
        await self._driver.run(self._flows.update(to.url, to.operation, to.method))

    async def update_many(self, rows: Iterable[Mapping[str, object]]) -> None:
        """As `Producer.update_many`."""
        to = self._application.updates(self._update_id, rows)
        await self._driver.run(self._flows.update(to.url, to.operation, to.method))

    async def close(self) -> None:
        """As `Producer.close`."""
        await self._driver.close()
