"""Assembly of a broker's links to other brokers: its leader, its followers, or its peers on Kafka."""

from __future__ import annotations

import contextlib
import secrets
from collections.abc import AsyncIterator, Callable, Mapping
from functools import partial
from typing import TYPE_CHECKING

from triplewire.broker.config import Config
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.errors import ConfigError
from triplewire.broker.model.lifecycle import Status
from triplewire.broker.replication.writer_role import WriterRole
from triplewire.broker.runtime.extras import describe_missing_extra
from triplewire.broker.runtime.supervisor import Supervisor
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.gates.journal_feed import JournalReplicationGate
from triplewire.gates.sparql import update
from triplewire.gates.websocket.sync import ReplicationBarrier

from .access.access_control import AccessControl
from .engine import Engine

if TYPE_CHECKING:
    import httpx

    from triplewire.broker.replication.follower import Follower
    from triplewire.broker.replication.forwarder import UpdateForwarder
    from triplewire.broker.replication.replica import KafkaReplica
    from triplewire.broker.replication.shared_writes import ElectedWriterRouter

    from .cluster import KafkaCluster

# A follower that lags further behind its leader is reported as a problem.
_MAX_HEALTHY_LAG_S = 5.0


class Replication:
    """A broker's place among others. `get_digests` returns the shared digests of the settings in force.

    Attributes:
        follower: What applies the records of another broker, or None for a broker on its own.
        forwarder: What sends writes to that broker.
        cluster: Set if brokers share a journal in Kafka.
        leader_forwarder, leader_auth: Set only for a follower of a leader.
        journal_gate: The gate for this broker's own followers, unless its store is remote.
        position: The name of this run of this broker in the receipts of updates.
        barrier: What lets a subscriber wait for an update that another broker has acknowledged.
    """

    def __init__(
        self,
        config: Config,
        engine: Engine,
        access_control: AccessControl,
        get_digests: Callable[[], Mapping[str, str]],
    ) -> None:
        self.follower: Follower | KafkaReplica | None = None
        self.forwarder: UpdateForwarder | ElectedWriterRouter | None = None
        self.cluster: KafkaCluster | None = None
        self.leader_forwarder: UpdateForwarder | None = None
        self.leader_auth: httpx.Auth | None = None
        self.journal_gate: JournalReplicationGate | None = None
        self.writer_role = WriterRole(is_writer=not config.follow.url)
        self.position = secrets.token_hex(8)
        self.barrier: ReplicationBarrier | None = None
        self._scheduler = engine.scheduler
        if (store := engine.embedded_store) is None:
            return
        self.journal_gate = JournalReplicationGate(store.dataset, config.journal, access_control.token_authority)
        if config.follow.url:
            self._follow_leader(config, store)
        if config.journal.kafka:
            self.cluster = _create_kafka_cluster(config, store, engine.scheduler, access_control, get_digests)
            self.follower = replica = self.cluster.replica
            self.forwarder = replica.write_router
            self.writer_role = replica.writer_role
        if self.forwarder is not None:
            self.barrier = ReplicationBarrier(self.position, self.forwarder.catch_up, self._is_lagging)

    def _is_lagging(self) -> bool:
        """Check whether this broker has lost its leader or Kafka, cannot read the topic, or is far behind."""
        assert self.follower is not None
        state = self.follower.replication_state
        is_damaged = self.cluster is not None and bool(self.cluster.replica.damage)
        return is_damaged or not state.connected or state.is_catching_up or state.lag_s > _MAX_HEALTHY_LAG_S

    def _follow_leader(self, config: Config, store: EmbeddedStore) -> None:
        from triplewire.broker.replication.follower import Follower
        from triplewire.broker.replication.forwarder import UpdateForwarder

        follower = self.follower = Follower(config, store.dataset)
        self.leader_auth = follower.auth
        self.forwarder = self.leader_forwarder = UpdateForwarder(
            config.follow, config.paths, follower.auth, follower.applied_record_tracker
        )

    @property
    def write_executor(self) -> update.BundleExecutor:
        """The component that applies writes: the local scheduler, or the forwarder to another broker."""
        return self._scheduler if self.forwarder is None else self.forwarder

    @contextlib.asynccontextmanager
    async def connected(self, *, repair: bool) -> AsyncIterator[None]:
        """Copy the dataset of the broker that this one replicates, and keep the connections until the block ends.

        With `repair`, a broker on Kafka takes what is readable of damaged topics.

        Raises:
            StoreError: The other broker cannot be followed.
        """
        if self.cluster is not None:
            self.cluster.replica.skips_damage = repair
        async with contextlib.AsyncExitStack() as stack:
            if self.follower is not None and self.forwarder is not None:
                stack.push_async_callback(self.follower.close)
                stack.push_async_callback(self.forwarder.close)
                await self.follower.load_initial_dataset()
            yield

    @contextlib.asynccontextmanager
    async def running(self, supervisor: Supervisor) -> AsyncIterator[None]:
        """Apply the updates of the broker that this one replicates, while the block runs."""
        async with contextlib.AsyncExitStack() as stack:
            if self.follower is not None:
                await stack.enter_async_context(self.follower.copy_keeper.running(supervisor))
                replicate = partial(self.follower.run, self._scheduler)
                await stack.enter_async_context(supervisor.running("the replication", replicate))
            if self.cluster is not None:
                await stack.enter_async_context(self.cluster.share_security(supervisor))
                await stack.enter_async_context(self.cluster.settings_comparison.running(supervisor))
                await stack.enter_async_context(self.cluster.probe_writer(supervisor))
            yield

    def status(self) -> Status:
        """Report how well this broker follows another one."""
        if (follower := self.follower) is None:
            return Status()
        problems = {} if self.cluster is None else self.cluster.health_problems()
        if (lag_s := follower.replication_state.lag_s) > _MAX_HEALTHY_LAG_S:
            staleness = f"the local copy of {follower.display_url} is {lag_s:.0f} s old"
            problems["leader"] = ": ".join(filter(None, (staleness, follower.last_error)))
        return Status({"following": follower.health()}, problems)


def _create_kafka_cluster(
    config: Config,
    store: EmbeddedStore,
    scheduler: Scheduler,
    access_control: AccessControl,
    get_digests: Callable[[], Mapping[str, str]],
) -> KafkaCluster:
    try:
        from .cluster import KafkaCluster
    except ModuleNotFoundError as error:
        raise ConfigError(describe_missing_extra("journal.kafka", "kafka")) from error
    return KafkaCluster(config, store, scheduler, access_control, get_digests)
