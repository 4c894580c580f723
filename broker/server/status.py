"""Tells operators how a broker is: its health, its problems, its metrics, and the lines that it prints at its start."""

from __future__ import annotations

import re
import time
from typing import TYPE_CHECKING, Any, Protocol

from triplewire.broker.config import Config
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.engine.subscriptions import Subscriptions
from triplewire.broker.runtime.clock import Clock
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.broker.telemetry import metrics
from triplewire.broker.telemetry.health import Health, files
from triplewire.gates.connectors.connectors import Connectors
from triplewire.gates.journal_feed import JournalGate

from .ports import Listening
from .streams import Streams

if TYPE_CHECKING:
    from triplewire.broker.remote_store.store import EndpointStore
    from triplewire.broker.replication.follower import Follower
    from triplewire.broker.replication.replica import Replica
    from triplewire.gates.web.metrics import Metrics

_STREAMS_TOLD = 8
_PASSWORD = re.compile(r"//[^/?#]*@")  # with its name, in a URL
_BEHIND_S = 5.0  # a follower that is further behind its leader does not follow


class BrokerParts(Protocol):
    """The parts of a broker whose state `BrokerStatus` reports."""

    config: Config
    store: EmbeddedStore | EndpointStore
    scheduler: Scheduler
    subscriptions: Subscriptions
    streams: Streams
    connectors: Connectors
    journal: JournalGate | None
    follower: Follower | Replica | None


class Status:
    """Collects what the parts of a broker know of themselves."""

    def __init__(self, broker: BrokerParts) -> None:
        self._broker = broker
        self._started = time.time()
        self._clock = Clock()
        self.well = Health(self._problems)

    def health(self) -> dict[str, Any]:
        """Whether the core answers, and what the broker holds."""
        broker = self._broker
        scheduler, statistics = broker.scheduler, broker.scheduler.statistics
        found: dict[str, Any] = {
            **self.well.told(),
            "uptime_s": round(time.time() - self._started, 1),
            "subscriptions": len(broker.subscriptions) - scheduler.away.subscriptions,
            "away": scheduler.away.subscriptions,
            "units": broker.subscriptions.units,
            "kinds": broker.subscriptions.kinds(),
            "sockets": scheduler.subscribers,
            "waiting": scheduler.waiting,
            "queue_size": broker.config.scheduler.queue_size,
            "reading": scheduler.reading,
            "busy_s": round(scheduler.busy_s(), 3),
            "updates": statistics.updates,
            "queries": statistics.queries,
            "subscribes": statistics.subscribes,
            "notifications": statistics.notifications,
            "refused": statistics.refused,
            "failed": statistics.failed,
        }
        found |= broker.store.health() | broker.connectors.health()
        if broker.journal is not None and "journal" in found:
            found["journal"]["followers"] = broker.journal.followers
            found["journal"]["followers_behind"] = broker.journal.behind
        if broker.follower is not None:
            found["following"] = broker.follower.health()
        found["streams"] = broker.streams.health()
        if (relaying := broker.streams.relaying()) is not None:
            found["relay"] = relaying
        return found

    def metrics(self) -> Metrics:
        """The same for Prometheus, and how long things take."""
        from triplewire.gates.web.metrics import Metrics  # noqa: PLC0415 - Prometheus' client is slow to load

        scheduler = self._broker.scheduler
        return Metrics(self.health, (scheduler.waited, scheduler.worked, scheduler.answered, *metrics.ALL))

    def _problems(self) -> dict[str, str]:
        """What does not work at this moment, and why; see `Health`."""
        broker = self._broker
        scheduler, timeout_s = broker.scheduler, broker.config.scheduler.timeout_s
        found = {"clock": self._clock.trouble(), "files": files(), "streams": broker.streams.trouble()}
        if isinstance(broker.store, EmbeddedStore):
            found |= broker.store.dataset.problems()
            found["queries"] = broker.store.readers.trouble if broker.store.readers is not None else ""
        else:
            found["endpoint"] = broker.store.trouble
        if scheduler.busy_s() > timeout_s:
            found["core"] = f"one request has kept it for {scheduler.busy_s():.0f} s"
        elif scheduler.unanswered_s() > timeout_s:
            found["core"] = f"nothing has been answered for {scheduler.unanswered_s():.0f} s"
        if broker.follower is not None and (lag_s := broker.follower.state.lag_s) > _BEHIND_S:
            found["leader"] = f"what is here is {lag_s:.0f} s old: {broker.follower.trouble}"
        if (relaying := broker.streams.relaying()) is not None:
            found["trackers"] = relaying["tracker_trouble"]
        found |= broker.connectors.problems()
        return {part: reason for part, reason in found.items() if reason}


def announcement(config: Config, listening: Listening) -> list[str]:
    """One line for each URL, what the data is kept in, then `ready`."""
    paths, http = config.paths, listening.http
    lines = [
        f"page       http://{http}/",
        f"sparql     http://{http}{paths.sparql}   ({paths.query}, {paths.update}, {paths.graph_store})",
        f"subscribe  ws://{listening.websocket}{paths.subscribe}   (events at http://{http}{paths.subscribe})",
    ]
    if listening.https:
        lines.append(f"tls        https://{listening.https}/ and wss://{listening.wss}{paths.subscribe}")
    names = [name for name, stream in config.streams.items() if stream.kind != "none"]
    if len(names) > _STREAMS_TOLD:
        names[_STREAMS_TOLD:] = [f"and {len(names) - _STREAMS_TOLD} more"]
    secure = f" and https://{listening.stream_tls}/" if listening.stream_tls else ""
    lines.append(f"streams    http://{listening.stream}/{secure}   ({', '.join(names) or 'there are none'})")
    if listening.links:
        lines.append(f"links      {listening.links}   (trackers: {', '.join(config.relay.trackers)})")
    lines.append(f"data       {_where_data_is(config)}")
    if not config.security.enabled:
        at = "" if http.endswith(":8000") else f" --url http://{http}"
        lines.append(f"try        triplewire subscribe{at} 'SELECT * {{ ?s ?p ?o }}'")
    return [*lines, "ready"]


def _where_data_is(config: Config) -> str:
    if config.store.query_endpoint:
        return f"at {_PASSWORD.sub('//', config.store.query_endpoint)}"
    if config.follow.url:
        return f"at {config.follow.url}, which this broker follows"
    if config.journal.kafka:
        return f"in the topic {config.journal.topic} at {config.journal.kafka}, shared with other brokers"
    if config.store.data:
        return f"in {config.store.data}" + (", answered from disk" if config.store.engine == "disk" else "")
    return "in memory only: nothing outlives this process (--data DIR keeps it)"
