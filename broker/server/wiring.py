"""Assembly of a broker's components from its settings, around the store that `app.py` opened."""

from __future__ import annotations

import contextlib
import logging
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING

from triplewire.broker.config import Config
from triplewire.broker.dataset.directory.dataset_id import ensure_dataset_id
from triplewire.broker.errors import ConfigError
from triplewire.broker.model.dataset_facts import DatasetFacts
from triplewire.broker.runtime.supervisor import Supervisor
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.gates.origins import create_origin_policy
from triplewire.gates.quotas import Quotas
from triplewire.gates.tls import ServerCertificate
from triplewire.gates.web.monitor import OperationsMonitor

from .access.access_control import AccessControl
from .access.credentials import ReloadableCredentials
from .catch_up import CatchUp
from .engine import Engine
from .gate_wrappers import GateWrappers
from .parts.part import PartContext
from .replication import Replication
from .running_order import RunningOrder
from .settings.applying import SettingsApplier
from .settings.reloading import SettingsReloader
from .settings.source import SettingsSource
from .status import BrokerStatus
from .streams.broker_streams import BrokerEventStreams

if TYPE_CHECKING:
    from triplewire.broker.remote_store.store import EndpointStore

log = logging.getLogger("triplewire.broker.security")


@contextlib.contextmanager
def open_access_control(config: Config) -> Iterator[AccessControl]:
    """Set up the access control that the [security] settings specify, for the duration of the block.

    Raises:
        ConfigError: The settings are invalid.
    """
    if not config.security.enabled:
        yield AccessControl()
        return
    from .access.authorization import open_token_access_control

    with open_token_access_control(config) as access_control:
        yield access_control


def _find_dataset_facts(config: Config) -> DatasetFacts:
    """Return the facts about an embedded store's dataset."""
    has_union = config.sparql.union_default_graph
    if config.follow.url or config.journal.kafka:
        # An ID of its own would say that an import through another broker has not reached this dataset.
        return DatasetFacts(has_union=has_union)
    return DatasetFacts(ensure_dataset_id(Path(config.store.data) if config.store.data else None), has_union)


class Broker:
    """The components of one broker, connected to each other. Create it on the event loop. No attribute changes later.

    Its parts have no sections until `applier` has applied the start. A reload reads `source`; without it, only the
    certificate and the permissions reload. `clock` is as for `Engine`.
    """

    def __init__(
        self,
        config: Config,
        store: EmbeddedStore | EndpointStore,
        access_control: AccessControl,
        *,
        clock: Callable[[], int] = time.time_ns,
        tls: ServerCertificate | None = None,
        source: SettingsSource | None = None,
    ) -> None:
        self.access_control = access_control
        self.credentials = ReloadableCredentials(tls, self._reload_permissions)
        self.quotas = Quotas(config.limits)
        self.origin_policy = create_origin_policy(config)
        self.supervisor = Supervisor()
        engine = self.engine = Engine(config, store, clock)
        self.dataset_facts = _find_dataset_facts(config) if isinstance(store, EmbeddedStore) else DatasetFacts()
        self.gate_wrappers = GateWrappers(config.tracing, engine.embedded_store)
        self.replication = Replication(config, engine, access_control, lambda: self.applier.settings.shared_digests)
        self.streams = BrokerEventStreams(
            config,
            engine.scheduler,
            self.replication.write_executor,
            access_control.token_authority,
            self.quotas,
            origin_policy=self.origin_policy,
            deletion_clock=store.dataset.deletion_clock if isinstance(store, EmbeddedStore) else None,
            supervisor=self.supervisor,
            get_prefixes=lambda: store.sparql_config.prefixes,
        )
        context = PartContext(config, engine, self.replication, access_control, self.supervisor, self.gate_wrappers)
        self.context = context
        can_reload = source is not None and source.find_unrepeatable_file() is None
        self.applier: SettingsApplier = SettingsApplier(context, can_reload=can_reload)
        self.running_order = RunningOrder(context, self.applier, self.streams, CatchUp(context, self.applier))
        self.reloader = None if source is None else SettingsReloader(self.applier, source, self.credentials)
        self.status = BrokerStatus(context, lambda: self.config)
        for each in (
            *self.applier.parts,
            self.credentials,
            self.reloader,
            self.applier,
            self.replication,
            self.streams,
            self.running_order,
        ):
            if each is not None:
                self.status.add_source(each.status)
        self.operations_monitor = OperationsMonitor(self.status.create_metrics)

    @property
    def config(self) -> Config:
        """The settings in force."""
        return self.applier.settings.config

    def _reload_permissions(self) -> bool:
        """Reload the permissions, unless a running alarm rule, trigger or summary would then reveal private data."""
        from .settings.private_data import check_running_copies

        try:
            check_running_copies(self.config, self.applier.settings.sections)
        except ConfigError as error:
            log.error("the previous permissions stay in force until this section changes: %s", error)  # noqa: TRY400 - no bug
            return False
        return self.access_control.reload_permissions()

    async def close(self) -> None:
        """Finish the accepted requests, and reject new ones. This follows the end of `running_order.running`."""
        if self.replication.journal_gate is not None:
            self.replication.journal_gate.close()
        await self.engine.scheduler.close()
        await self.gate_wrappers.close()
