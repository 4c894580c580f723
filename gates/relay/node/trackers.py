"""Failover between a node's trackers: which tracker is responsible for each stream.

Trackers are ordered by preference, and each stream uses the first one that answers. If that tracker stops
answering, the stream fails over to the next. It moves back when a preferred tracker answers again or the registry
names other trackers, and is then reported to both for a while. Links stay open throughout. Instructions from a
tracker that is not the stream's current one are ignored.

The settings and the registry may name one tracker by different URLs. Such aliases are recognized by their
signing keys.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Coroutine, Iterable
from typing import Any, Final, Protocol

import httpx

from triplewire.broker.config.overlay import RelayConfig
from triplewire.broker.errors import BrokerError, ClientError, ProtocolError
from triplewire.broker.outbound.http import create_async_http_client
from triplewire.broker.runtime.backoff import Backoff
from triplewire.broker.runtime.tls import client_context
from triplewire.broker.runtime.token_source import TokenSource
from triplewire.broker.telemetry.logs import FAILED_REQUEST_LOG_EXTRA
from triplewire.broker.values.redaction import redact_url_credentials
from triplewire.gates.bearer_auth import BearerAuth
from triplewire.gates.relay.chains.counts import RelayNodeCounters
from triplewire.gates.relay.protocol.statuses import (
    NeighborContact,
    NodeStatus,
    NodeStreamStatus,
    StreamInstructions,
    TrackerInstructions,
    TrackerMessageLimits,
)
from triplewire.gates.relay.protocol.tickets import LinkTicket, TrustedTrackerKeys

from .tracker_client import TrackerClient

log = logging.getLogger("triplewire.gates.relay")

_FAILOVER_AFTER_S: Final = 2.5  # without an answer from the tracker
_FAILBACK_INTERVAL_S: Final = 30.0  # how often preferred trackers are tried again
# After a failback, both trackers get the stream for one interval plus this margin.
_FAILBACK_OVERLAP_MARGIN_S: Final = 5.0
_FIRST_LOOKUP_RETRY_DELAY_S: Final = 0.5  # after a failed lookup of a stream's trackers
_MIN_KEY_REFRESH_INTERVAL_S: Final = 1.0  # when a peer shows a token with an unknown key
# A restarted tracker first collects reports, and other nodes find it later.
_CERTIFICATE_RENEWAL_GRACE_S: Final = 30.0
_MAX_TRACKERS: Final = 64
_MAX_PAST_EPOCHS: Final = 8  # remembered for each tracker


class _TrackerEpochHistory:
    """The IDs (epochs) of a tracker's current and past runs, used to ignore instructions from before a restart."""

    def __init__(self) -> None:
        self._current_epoch = ""
        self._past_epochs: list[str] = []

    def accept_unless_outdated(self, epoch: str) -> bool:
        """Return False if `epoch` identifies a past run of the tracker. Otherwise make it current and return True."""
        if epoch != self._current_epoch:
            if epoch in self._past_epochs:
                return False
            self._past_epochs = [*self._past_epochs, self._current_epoch][-_MAX_PAST_EPOCHS:]
            self._current_epoch = epoch
        return True


class TrackedNode(Protocol):
    """The node that reports its status to the trackers and applies their instructions."""

    def build_status_report(self, streams: Iterable[str]) -> NodeStatus:
        """Build the node's next status, reporting on `streams` only."""

    def apply_stream_instructions(
        self, stream: str, epoch: str, instructions: StreamInstructions, status: NodeStreamStatus | None
    ) -> None:
        """Apply the instructions of a stream's current tracker; `status` is the report that they answer, if any."""


class TrackerSessions:
    """A node's sessions with all of its trackers, with failover between them for each stream."""

    def __init__(
        self,
        node_id: str,
        config: RelayConfig,
        tracked_node: TrackedNode,
        counters: RelayNodeCounters,
        tokens: TokenSource | None = None,
    ) -> None:
        self.trusted_public_keys = TrustedTrackerKeys()
        self.client_tls = client_context(config.ca) if config.ca else None
        self._node_id = node_id
        self._tracked_node = tracked_node
        self._counters = counters
        auth = BearerAuth(tokens) if tokens is not None else None
        self._http_client = create_async_http_client(ca_file=config.ca, auth=auth)
        self._configured_urls = [url.rstrip("/") for url in config.trackers]
        self._clients_by_url: dict[str, TrackerClient] = {}
        self._epoch_history_by_url: dict[str, _TrackerEpochHistory] = {}
        for url in self._configured_urls:
            self._add_tracker(url)
        # The trackers that the registry names for each stream; empty if it names none.
        self._registry_trackers_by_stream: dict[str, list[str]] = {}
        # By stream, the tracker that supplied that list.
        self._registry_source_url_by_stream: dict[str, str] = {}
        self._tracker_url_by_stream: dict[str, str] = {}
        self._tracker_lookup_tasks_by_stream: dict[str, asyncio.Task[None]] = {}
        self._report_to_old_tracker_until: dict[tuple[str, str], float] = {}  # by stream and previous tracker
        # Always knows the node, even without streams.
        self._default_tracker_url = self._configured_urls[0] if self._configured_urls else ""
        self._keys_refreshed_at: float | None = None
        self._key_refresh_task: asyncio.Task[None] | None = None
        self._tasks: set[asyncio.Task[None]] = set()

    def _add_tracker(self, url: str) -> None:
        self._clients_by_url[url] = TrackerClient(url, self._http_client, self, TrackerMessageLimits())
        self._epoch_history_by_url[url] = _TrackerEpochHistory()

    def start(self) -> None:
        """Register the node with its first tracker, and periodically move streams back to preferred trackers."""
        if self._default_tracker_url:
            self._start_session(self._default_tracker_url)
            self._start_task(self._run_failback_loop())

    def _start_task(self, coroutine: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        task = asyncio.create_task(coroutine)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    def join_stream(self, stream: str) -> None:
        """Start reporting a stream to the default tracker, and check whether the registry assigns it others."""
        if stream not in self._tracker_url_by_stream and self._default_tracker_url:
            self._tracker_url_by_stream[stream] = self._default_tracker_url
            self._start_session(self._default_tracker_url)
            self._tracker_lookup_tasks_by_stream[stream] = self._start_task(self._move_to_registry_tracker(stream))

    async def _move_to_registry_tracker(self, stream: str) -> None:
        """Move a stream to the first tracker that the registry names for it, if it names any.

        The lookup is retried until it succeeds, because nodes that use different trackers form separate overlays.
        """
        backoff = Backoff(_FIRST_LOOKUP_RETRY_DELAY_S, _FAILBACK_INTERVAL_S, jitter=False)
        while not await self._look_up_stream_trackers(stream):  # noqa: ASYNC110 - a retry loop
            await asyncio.sleep(backoff.next_delay_s())
        preferred_url, *_ = self._get_tracker_urls_by_preference(stream)
        if self._registry_trackers_by_stream.get(stream) and self._tracker_url_by_stream[stream] != preferred_url:
            self._move_stream_to_tracker(stream, preferred_url)

    async def _look_up_stream_trackers(self, stream: str) -> bool:
        """Ask the default tracker which trackers the registry names for a stream. Return whether it answered."""
        default_url = self._default_tracker_url
        try:
            registry_urls = await self._clients_by_url[default_url].fetch_tracker_urls_for_stream(stream)
        except (httpx.HTTPError, ClientError, ProtocolError) as error:
            log.info(
                "cannot look up the trackers of stream %s: %.200r",
                stream,
                error,
                extra=FAILED_REQUEST_LOG_EXTRA,
            )
            return False
        urls = [url.rstrip("/") for url in registry_urls]
        new_urls = [url for url in urls if url not in self._clients_by_url][: _MAX_TRACKERS - len(self._clients_by_url)]
        for url in new_urls:
            self._add_tracker(url)
        # The keys reveal aliases of known trackers.
        await asyncio.gather(*map(self._try_fetch_public_keys, new_urls))
        # A tracker that names none may just have no registry, so an empty list replaces only its own earlier
        # answer.
        if stream in self._tracker_url_by_stream and (
            urls or self._registry_source_url_by_stream.get(stream, default_url) == default_url
        ):
            self._registry_trackers_by_stream[stream] = [url for url in urls if url in self._clients_by_url]
            self._registry_source_url_by_stream[stream] = default_url
        return True

    def _get_tracker_urls_by_preference(self, stream: str) -> list[str]:
        return list(
            dict.fromkeys(
                map(
                    self._resolve_url_alias,
                    self._registry_trackers_by_stream.get(stream) or self._configured_urls,
                )
            )
        )

    def _resolve_url_alias(self, url: str) -> str:
        """Return the URL under which the tracker at `url` has a working session, or `url` itself if it has none."""
        aliases = {url, *self.trusted_public_keys.find_other_tracker_urls(url)}
        active_urls = (
            candidate
            for candidate, client in self._clients_by_url.items()
            if client.is_running and not client.get_downtime_s()
        )
        return next((candidate for candidate in active_urls if candidate in aliases), url)

    def leave_stream(self, stream: str) -> None:
        """Stop including a stream in the node's status reports, and send its trackers a new report soon."""
        urls = {
            self._tracker_url_by_stream.pop(stream, ""),
            *(url for name, url in self._report_to_old_tracker_until if name == stream),
        } - {""}
        self._report_to_old_tracker_until = {
            overlap: until for overlap, until in self._report_to_old_tracker_until.items() if overlap[0] != stream
        }
        self._registry_trackers_by_stream.pop(stream, None)
        self._registry_source_url_by_stream.pop(stream, None)
        if stream in self._tracker_lookup_tasks_by_stream:
            self._tracker_lookup_tasks_by_stream.pop(stream).cancel()
        for url in urls:
            self._clients_by_url[url].schedule_status_report()

    def schedule_status_report(self, stream: str | None = None) -> None:
        """Send a new status soon, to the tracker of `stream` or else to the default tracker."""
        url = self._default_tracker_url if stream is None else self._tracker_url_by_stream.get(stream)
        if url:
            self._clients_by_url[url].schedule_status_report()

    def get_last_error(self, stream: str) -> tuple[str, bool]:
        """Return the last error of a stream's tracker, empty if there is none, and whether it was a refusal."""
        url = self._tracker_url_by_stream.get(stream, self._default_tracker_url)
        if not url:
            return "relay.trackers names no tracker", False
        return self._clients_by_url[url].last_error, self._clients_by_url[url].is_access_denied

    def is_tracker_renewing_certificates(self, stream: str) -> bool:
        """Return whether the stream's tracker has been up long enough to have renewed every publisher's certificate."""
        client = self._clients_by_url.get(self._tracker_url_by_stream.get(stream, ""))
        if client is None or client.answering_since is None:
            return False
        return asyncio.get_running_loop().time() - client.answering_since > _CERTIFICATE_RENEWAL_GRACE_S

    def _start_session(self, url: str) -> None:
        self._clients_by_url[url].start()
        self._clients_by_url[url].schedule_status_report()

    def build_status_for_tracker(self, url: str) -> NodeStatus | None:
        """Build the status report for the tracker at `url`, or return None if another URL of that tracker is in use."""
        active_url = self._resolve_url_alias(url)
        if active_url != url:
            self._default_tracker_url = active_url if self._default_tracker_url == url else self._default_tracker_url
            for stream in [stream for stream, current_url in self._tracker_url_by_stream.items() if current_url == url]:
                self._move_stream_to_tracker(stream, active_url)
            return None
        now = asyncio.get_running_loop().time()
        self._report_to_old_tracker_until = {
            overlap: until for overlap, until in self._report_to_old_tracker_until.items() if until > now
        }
        return self._tracked_node.build_status_report(
            [
                stream
                for stream, current_url in self._tracker_url_by_stream.items()
                if current_url == url or (stream, url) in self._report_to_old_tracker_until
            ]
        )

    def apply_tracker_instructions(
        self, url: str, instructions: TrackerInstructions, status: NodeStatus | None
    ) -> None:
        """Pass on a tracker's instructions, unless they predate its restart or their stream uses another tracker."""
        if not self._epoch_history_by_url[url].accept_unless_outdated(instructions.epoch):
            self._counters.instructions_ignored += 1
            return
        for stream, stream_instructions in instructions.streams.items():
            if self._tracker_url_by_stream.get(stream) != url:
                self._counters.instructions_ignored += 1
                continue
            stream_status = status.streams.get(stream) if status is not None else None
            try:
                self._tracked_node.apply_stream_instructions(
                    stream, instructions.epoch, stream_instructions, stream_status
                )
            except Exception:  # The other streams must still get their instructions.
                log.exception("%s: cannot apply the instructions of tracker %s", stream, url)

    def store_tracker_public_keys(self, url: str, jwks: bytes) -> None:
        """Store a tracker's public keys. Raise ProtocolError if `jwks` is invalid."""
        self.trusted_public_keys.add_tracker_keys(jwks, url)

    def on_status_report_failed(self, url: str) -> None:
        """Fail over to the next tracker if the one at `url` has been down for long enough."""
        client = self._clients_by_url[url]
        # Do not wait for a tracker that has never answered, because that would delay joining.
        if not client.get_downtime_s() or (client.has_ever_answered and client.get_downtime_s() < _FAILOVER_AFTER_S):
            return
        next_url = _get_next_tracker_url(self._configured_urls, url)
        if self._default_tracker_url == url and next_url != url:
            self._default_tracker_url = next_url
            self._start_session(next_url)
        for stream in [stream for stream, current_url in self._tracker_url_by_stream.items() if current_url == url]:
            next_url = _get_next_tracker_url(self._get_tracker_urls_by_preference(stream), url)
            if next_url != url:
                self._move_stream_to_tracker(stream, next_url)

    def _move_stream_to_tracker(self, stream: str, url: str) -> None:
        log.warning("moving stream %s from tracker %s to %s", stream, self._tracker_url_by_stream[stream], url)
        self._clients_by_url[self._tracker_url_by_stream[stream]].schedule_status_report()
        self._tracker_url_by_stream[stream] = url
        self._start_session(url)

    async def _run_failback_loop(self) -> None:
        """Periodically move each stream back to the most preferred tracker that answers."""
        while True:
            await asyncio.sleep(_FAILBACK_INTERVAL_S)
            try:
                await self._fail_back_to_preferred_trackers()
            except Exception:  # The next round tries again.
                log.exception("failback to the preferred trackers failed")

    async def _fail_back_to_preferred_trackers(self) -> None:
        for stream in tuple(self._tracker_url_by_stream):
            if self._clients_by_url[self._default_tracker_url].answering_since is None:
                break  # Every lookup would time out, one after the other.
            if stream in self._tracker_lookup_tasks_by_stream and self._tracker_lookup_tasks_by_stream[stream].done():
                await self._look_up_stream_trackers(stream)
        preferred_urls = {*_get_more_preferred_urls(self._configured_urls, self._default_tracker_url)}
        for stream, current_url in self._tracker_url_by_stream.items():
            preferred_urls.update(_get_more_preferred_urls(self._get_tracker_urls_by_preference(stream), current_url))
        answering_urls = {url for url in preferred_urls if await self._try_fetch_public_keys(url)}
        default_url = next(
            (
                url
                for url in _get_more_preferred_urls(self._configured_urls, self._default_tracker_url)
                if url in answering_urls
            ),
            self._default_tracker_url,
        )
        self._default_tracker_url = self._resolve_url_alias(default_url)
        self._start_session(self._default_tracker_url)
        for stream, current_url in tuple(self._tracker_url_by_stream.items()):
            urls = _get_more_preferred_urls(self._get_tracker_urls_by_preference(stream), current_url)
            url = next((url for url in urls if url in answering_urls), None)
            if url is not None:
                # Nodes move back one by one. Stay with the old tracker too, so that the remaining nodes keep their
                # neighbors.
                self._report_to_old_tracker_until[stream, current_url] = (
                    asyncio.get_running_loop().time() + _FAILBACK_INTERVAL_S + _FAILBACK_OVERLAP_MARGIN_S
                )
                self._move_stream_to_tracker(stream, url)

    async def _try_fetch_public_keys(self, url: str) -> bool:
        try:
            self.trusted_public_keys.add_tracker_keys(await self._clients_by_url[url].fetch_public_keys(), url)
        except (httpx.HTTPError, ClientError, ProtocolError) as error:
            log.info("cannot fetch the keys of tracker %s: %.200r", url, error, extra=FAILED_REQUEST_LOG_EXTRA)
            return False
        return True

    async def verify_link_ticket(self, token: str) -> LinkTicket:
        """Verify a link ticket, first refreshing the trackers' keys if its signing key is unknown.

        Raises:
            Unauthorized: The ticket is invalid.
        """
        if not self.trusted_public_keys.has_key_for_token(token):
            await self.refresh_public_keys()
        return self.trusted_public_keys.verify_link_ticket(token, time.time())

    async def refresh_public_keys(self) -> None:
        """Fetch the keys of all trackers, at most once a second. Concurrent callers share one refresh."""
        if self._key_refresh_task is None:
            now = asyncio.get_running_loop().time()
            if self._keys_refreshed_at is not None and now - self._keys_refreshed_at < _MIN_KEY_REFRESH_INTERVAL_S:
                return
            self._keys_refreshed_at = now
            self._key_refresh_task = asyncio.create_task(self._fetch_all_public_keys())
            self._key_refresh_task.add_done_callback(lambda _: setattr(self, "_key_refresh_task", None))
        await asyncio.shield(self._key_refresh_task)

    async def _fetch_all_public_keys(self) -> None:
        now = asyncio.get_running_loop().time()
        await asyncio.gather(
            *(
                self._try_fetch_public_keys(url)
                for url in [*self._clients_by_url]
                if not self._is_tracker_down(url, now)
            )
        )

    def _is_tracker_down(self, url: str, now: float) -> bool:
        """Return whether a tracker has failed recently, so that a key refresh should not wait for it."""
        client = self._clients_by_url[url]
        keys_failed_recently = (
            client.key_fetch_failed_at is not None and now - client.key_fetch_failed_at < _FAILBACK_INTERVAL_S
        )
        return client.get_downtime_s() > _FAILOVER_AFTER_S or (keys_failed_recently and client.answering_since is None)

    async def find_publishing_node(self, stream: str, chain: str) -> NeighborContact | None:
        """Ask the stream's tracker how to reach the publisher of the event sequence `chain`. Return None on failure."""
        url = self._tracker_url_by_stream.get(stream)
        if url is None:
            return None
        try:
            return await self._clients_by_url[url].fetch_publisher_url_and_ticket(self._node_id, stream, chain)
        except (httpx.HTTPError, ClientError, BrokerError, ProtocolError) as error:
            log.info(
                "tracker %s: cannot find the origin of chain %s: %.200r",
                url,
                chain,
                error,
                extra=FAILED_REQUEST_LOG_EXTRA,
            )
            return None

    def list_problems(self) -> list[str]:
        """Return the last error of the default tracker, and of each other one that a stream uses, if it has any."""
        problems = [self.get_last_error("")[0]]
        for stream, url in self._tracker_url_by_stream.items():
            if url != self._default_tracker_url and (error := self.get_last_error(stream)[0]):
                problems.append(f"{redact_url_credentials(url)}: {error}")
        return list(filter(None, problems))

    def health(self) -> dict[str, Any]:
        """Return the default tracker's URL and last error, for `/health`."""
        last_error, _ = self.get_last_error("")
        return {"tracker": redact_url_credentials(self._default_tracker_url), "tracker_trouble": last_error}

    async def close(self) -> None:
        """Stop all sessions, and deregister the node from the trackers."""
        tasks = [*self._tasks, *([self._key_refresh_task] if self._key_refresh_task is not None else [])]
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        await asyncio.gather(*(client.stop() for client in self._clients_by_url.values() if client.is_running))
        await self._http_client.aclose()


def _get_next_tracker_url(order: list[str], url: str) -> str:
    """Return the URL after `url` in `order`, wrapping around at the end."""
    return order[(order.index(url) + 1) % len(order)] if url in order else order[0]


def _get_more_preferred_urls(order: list[str], url: str) -> list[str]:
    return order[: order.index(url)] if url in order else order
