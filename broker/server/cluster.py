"""Assembly of the components that only a broker on Kafka has."""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Callable, Generator, Mapping

import httpx

from triplewire.broker.config import Config
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.replication import writer_probe
from triplewire.broker.replication.cluster_gates import RepublishGate, SharedStateGate
from triplewire.broker.replication.forwarder import STATE_SUBPATH
from triplewire.broker.replication.leader import ChangingLeaderAuth
from triplewire.broker.replication.peer_gate import METHODS, PeerGate
from triplewire.broker.replication.replica import KafkaReplica
from triplewire.broker.replication.replicated_state import ReplicatedState
from triplewire.broker.replication.settings_comparison import SettingsComparison
from triplewire.broker.rights import Scope
from triplewire.broker.runtime.problems import join_problems
from triplewire.broker.runtime.supervisor import Supervisor
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.gates.http.router import Router

from .access.access_control import AccessControl

log = logging.getLogger("triplewire.broker.app")


class _PeerAuth(httpx.Auth):
    """Authentication at another broker, with a new token of the cluster key for each request."""

    def __init__(self, issue_token: Callable[[], str]) -> None:
        self._issue_token = issue_token

    def auth_flow(self, request: httpx.Request) -> Generator[httpx.Request, httpx.Response, None]:
        request.headers["Authorization"] = f"Bearer {self._issue_token()}"
        yield request


class KafkaCluster:
    """This broker's replica, with the state and the security that it shares with the other brokers.

    `get_digests` returns the shared digests of the settings that are in force.
    """

    def __init__(
        self,
        config: Config,
        store: EmbeddedStore,
        scheduler: Scheduler,
        access_control: AccessControl,
        get_digests: Callable[[], Mapping[str, str]],
    ) -> None:
        self._config = config
        self._dataset = store.dataset
        self._security = access_control.cluster_security
        self.replica = KafkaReplica(config, store, scheduler, self._create_writer_auth())
        self.shared_state = ReplicatedState(self.replica)
        self.settings_comparison = SettingsComparison(self.replica, self.shared_state, get_digests)

    def _create_writer_auth(self) -> httpx.Auth | None:
        config = self._config
        if self._security is not None:
            return _PeerAuth(self._security.key.issue_peer_token)
        if config.security.enabled:
            log.warning(
                "without security.cluster_key, the brokers share no clients, signing keys or revocations, "
                "and need follow.identity to forward updates"
            )
        return ChangingLeaderAuth(config.follow, config.paths) if config.follow.identity else None

    def share_security(self, supervisor: Supervisor) -> contextlib.AbstractAsyncContextManager[None]:
        """Share clients, signing keys and revocations while the block runs. The replica must be loaded."""
        if self._security is None:
            return contextlib.nullcontext()
        return self._security.running(supervisor, self.shared_state, lambda: self.replica.writer_role.is_writer)

    def probe_writer(self, supervisor: Supervisor) -> contextlib.AbstractAsyncContextManager[None]:
        """Check that the writer can be reached while the block runs, unless this broker forwards no updates."""
        if self._config.follow.updates == "refuse":
            return contextlib.nullcontext()
        return supervisor.running("contacting the writer", self.replica.writer_probe.run)

    def add_routes(self, router: Router) -> None:
        """Add the routes for republishing, for the shared state, and for the probe of the writer."""
        base = self._config.paths.journal
        state_gate = PeerGate(SharedStateGate(self.replica), self._dataset)
        router.add_route(base + STATE_SUBPATH, state_gate, METHODS, Scope.ADMIN)
        probe_gate = PeerGate(writer_probe.WriterProbeGate(self.replica.election), self._dataset)
        router.add_route(base + writer_probe.SUBPATH, probe_gate, METHODS, Scope.ADMIN)
        router.add_route(f"{base}/republish", RepublishGate(self.replica), METHODS, Scope.ADMIN)

    def health_problems(self) -> dict[str, str]:
        """Return a description of each current problem, by its name in the health report."""
        problems = self.replica.health_problems()
        if self._security is not None and (problem := self._security.describe_problem()):
            problems["updates"] = join_problems((problems.get("updates", ""), problem))
        if problem := self.settings_comparison.describe_problem():
            problems["settings"] = problem
        return problems
