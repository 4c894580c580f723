"""Checks the settings: each against its bounds, then the rules between several of them."""

from __future__ import annotations

import re
from dataclasses import fields
from ipaddress import ip_network
from typing import TYPE_CHECKING

from triplewire.broker.errors import ConfigError

from .connector_checks import check_connectors, check_login
from .overlay import RelayConfig, TrackerConfig
from .schema import check_bounds
from .stream_checks import check_streams
from .topic_address import TopicAddress

if TYPE_CHECKING:
    from . import Config, StoreConfig

_LOOPBACK = frozenset({"localhost", "127.0.0.1", "::1"})
_ANY = frozenset({"", "0.0.0.0", "::"})  # noqa: S104 - nothing is bound here
_TOPIC = re.compile(r"[A-Za-z0-9_.-]{1,200}")


def check(config: Config) -> None:
    """Raises ConfigError where a setting is out of range, or two exclude each other."""
    for name in (section.name for section in fields(config)):
        section = getattr(config, name)
        if isinstance(section, dict):
            for key, each in section.items():
                check_bounds(f"{name}.{key}", each)
        else:
            check_bounds(name, section)
    _check_store(config.store)
    _check_network(config)
    _check_security(config)
    _check_proxies(config)
    _check_tracker(config.tracker)
    _check_relay(config.relay)
    _check_reached(config)
    _check_shared(config)
    check_streams(config)
    check_connectors(config)
    if config.follow.url and (config.store.data or config.store.query_endpoint):
        raise ConfigError(
            "follow.url excludes store.data and store.query_endpoint: a follower has its leader's dataset"
        )


def _check_shared(config: Config) -> None:
    journal = config.journal
    if not journal.kafka:
        return
    if config.store.data or config.store.query_endpoint or config.follow.url:
        raise ConfigError(
            "journal.kafka excludes store.data, store.query_endpoint and follow.url: Kafka keeps the dataset"
        )
    if not _TOPIC.fullmatch(journal.topic):
        raise ConfigError(
            f"journal.topic must be up to 200 letters, digits, '_', '-' and '.', not {journal.topic!r:.80}"
        )
    check_login("journal", TopicAddress.of_journal(journal.kafka, journal.topic), journal)
    host = config.tls.host if config.tls.certificate else config.http.host
    if host in _ANY and not journal.url:
        raise ConfigError("journal.url must say where the other brokers reach this one")
    if journal.url and not journal.url.startswith(("http://", "https://")):
        raise ConfigError(f"journal.url must be an http or https URL, not {journal.url!r:.200}")


def _check_network(config: Config) -> None:
    """Closed by default: strangers get in, and tokens cross the network in plain text, only where a setting says so."""
    security = config.security
    hosts = {
        "http.host": config.http.host,
        "websocket.host": config.websocket.host,
        "stream.host": config.stream.host,
    }
    plain = set(hosts)  # the other ports speak TLS where there is a certificate
    if config.tls.certificate:
        hosts["tls.host"] = config.tls.host
    hosts["tracker.host"] = config.tracker.host
    if config.relay.trackers:  # there is a port for links
        hosts["relay.host"] = config.relay.host
    if not config.tls.certificate:
        plain = set(hosts)
    for path, host in hosts.items():
        if host in _LOOPBACK:
            continue
        if not security.enabled and not security.open_to_network:
            raise ConfigError(
                f"{path} = {host!r} opens the broker to the network without authentication: set security.enabled (--secure), "
                "or security.open_to_network if a firewall protects it"
            )
        if security.enabled and path in plain and not security.tokens_without_tls:
            raise ConfigError(
                f"{path} = {host!r} would send tokens over the network in plain text: leave it at 127.0.0.1 and set "
                "tls.host, or security.tokens_without_tls if a proxy in front speaks TLS"
            )


def _check_security(config: Config) -> None:
    security = config.security
    if bool(config.tls.certificate) != bool(config.tls.key):
        raise ConfigError("tls.certificate and tls.key belong together")
    if not security.enabled:
        return
    if not (security.directory or config.store.data or security.provider):
        raise ConfigError(
            "security.enabled needs security.directory, for its clients and keys, or security.provider"
        )
    if security.registration == "pattern" and not security.identity_pattern:
        raise ConfigError('security.registration = "pattern" needs security.identity_pattern')
    if config.store.query_endpoint and security.permissions:
        raise ConfigError(
            "security.permissions needs an embedded store: what an update of a remote endpoint changes is not known"
        )


def _check_proxies(config: Config) -> None:
    for each in config.http.trusted_proxies:
        try:
            ip_network(each, strict=False)
        except ValueError as error:
            raise ConfigError(f"http.trusted_proxies must be addresses or networks: {error}") from error


def _check_tracker(tracker: TrackerConfig) -> None:
    if not 0 < tracker.heartbeat_s < tracker.silent_s:
        raise ConfigError("tracker.heartbeat_s must be more than 0, and less than tracker.silent_s")
    if tracker.collect_s and tracker.collect_s < tracker.heartbeat_s:
        raise ConfigError("tracker.collect_s must be at least tracker.heartbeat_s, or 0")
    if tracker.debounce_s > tracker.debounce_most_s:
        raise ConfigError("tracker.debounce_s must not be more than tracker.debounce_most_s")
    if tracker.ticket_s < 4 * tracker.heartbeat_s:
        raise ConfigError("tracker.ticket_s must be at least four times tracker.heartbeat_s")
    if not 0 < tracker.same_region_ms <= tracker.other_region_ms:
        raise ConfigError(
            "tracker.same_region_ms must be more than 0, and not more than tracker.other_region_ms"
        )
    if bool(tracker.identity) and not tracker.registry:
        raise ConfigError("tracker.identity needs tracker.registry, where it is known")


def _check_reached(config: Config) -> None:
    """An address that stands for all of a machine's is none that others could go to."""
    relay = config.relay
    if not relay.trackers:
        return
    streams = ("tls.host", config.tls.host) if config.tls.certificate else ("stream.host", config.stream.host)
    for (path, host), setting, given in (
        (("relay.host", relay.host), "relay.links_at", relay.links_at),
        (streams, "relay.streams_at", relay.streams_at),
    ):
        if host in _ANY and not given:
            raise ConfigError(f"{setting} must say where others reach this machine, as {path} is {host!r}")


def _check_relay(relay: RelayConfig) -> None:
    for url in relay.trackers:
        if not url.startswith(("http://", "https://")):
            raise ConfigError(f"relay.trackers must be http:// or https:// and so on, not {url!r:.200}")
    if not 0 < relay.ping_s < relay.silent_s:
        raise ConfigError("relay.ping_s must be more than 0, and less than relay.silent_s")
    if bool(relay.login) != bool(relay.identity):
        raise ConfigError("relay.login and relay.identity belong together")


def _check_store(store: StoreConfig) -> None:
    if bool(store.query_endpoint) != bool(store.update_endpoint):
        raise ConfigError("store.query_endpoint and store.update_endpoint belong together")
    if store.engine == "disk" and not store.data:
        raise ConfigError('store.engine = "disk" needs a directory: store.data')
    if store.query_endpoint and store.data:
        raise ConfigError("store.data and store.query_endpoint exclude each other: one store, one place")
