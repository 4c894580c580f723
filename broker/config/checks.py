"""Check the rules that involve several settings."""

from __future__ import annotations

import re
from datetime import date
from ipaddress import ip_network

from triplewire.broker.errors import ConfigError, InvalidSetting
from triplewire.broker.values.redaction import redact_url

from .connector_checks import check_connectors, check_server_login_settings
from .derived import select_source_graphs
from .map_background import check_map
from .origins import check_allowed_origins
from .overlay import RelayConfig, TrackerConfig
from .problems import ProblemCollector
from .sections import Config, StoreConfig
from .stream_checks import check_streams
from .topic_address import TopicAddress

_LOOPBACK_HOSTS = frozenset({"localhost", "127.0.0.1", "::1"})
_WILDCARD_HOSTS = frozenset({"", "0.0.0.0", "::"})  # noqa: S104 - nothing is bound here
_KAFKA_TOPIC_NAME_PATTERN = re.compile(r"[A-Za-z0-9_.-]{1,200}")
_NAME_IN_URL_PATTERN = re.compile(r"[A-Za-z0-9_-]{1,100}")


def check_config(config: Config) -> None:
    """Raise `ConfigError` if settings conflict with each other. `build_section` has checked each one alone."""
    problems = ProblemCollector()
    for check in (
        lambda config: _check_store(config.store),
        _check_network_exposure,
        _check_security,
        _check_proxies,
        lambda config: check_allowed_origins(config.http.allowed_origins),
        lambda config: _check_tracker(config.tracker),
        lambda config: _check_relay(config.relay),
        _check_advertised_addresses,
        _check_kafka_journal_settings,
        check_streams,
        check_connectors,
        _check_named_updates,
        _check_automation,
        _check_validation,
        _check_histories,
        _check_summaries,
        lambda config: check_map(config.map),
        _check_follower,
        _check_server_urls,
    ):
        with problems.collect():
            check(config)
    problems.raise_if_any()


def _check_follower(config: Config) -> None:
    if config.follow.url and config.store.query_endpoint:
        raise ConfigError("follow.url excludes store.query_endpoint: a follower copies its leader's dataset")
    if config.is_copy and config.store.data and config.store.engine == "memory":
        setting = "follow.url" if config.follow.url else "journal.kafka"
        raise ConfigError(
            f'with {setting}, store.data needs the disk engine: remove store.engine = "memory", or leave out --data to'
            " fetch a copy into memory at each start"
        )


def _check_server_urls(config: Config) -> None:
    problems = ProblemCollector()
    for setting, url in (
        ("follow.url", config.follow.url),
        ("store.query_endpoint", config.store.query_endpoint),
        ("store.update_endpoint", config.store.update_endpoint),
    ):
        if url and not url.lower().startswith(("http://", "https://")):  # the URL is not shown: it can have a password
            problems.add(ConfigError(f"{setting} must start with http:// or https://"))
    problems.raise_if_any()


def _check_name_in_url(name: str, path: str) -> None:
    if not _NAME_IN_URL_PATTERN.fullmatch(name):
        raise InvalidSetting(path, "the name must be up to 100 letters, digits, '_' and '-'")


def _check_named_updates(config: Config) -> None:
    for name, section in config.updates.items():
        if not section.is_enabled:
            continue
        path = f"updates.{name}"
        _check_name_in_url(name, path)
        if (section.jsap or section.id) if section.update else (section.types or not section.jsap):
            raise InvalidSetting(path, "set either update with its types, or jsap with an optional id")
        for reason, pattern in section.refuse.items():
            if not reason.strip() or not pattern.strip():
                raise InvalidSetting(f"{path}.refuse", f"{reason!r}: each entry needs a reason and a pattern")
        if section.refuse and config.store.query_endpoint:
            raise InvalidSetting(f"{path}.refuse", "a remote store cannot check a pattern and write in one step")


def _check_automation(config: Config) -> None:
    """Check that inference, validation, alarms, triggers and retention have complete settings and a suitable store."""
    alarms = {f"alarms.{name}": alarm for name, alarm in config.alarms.items() if alarm.is_enabled}
    for path, alarm in alarms.items():
        _check_name_in_url(path.removeprefix("alarms."), path)
        if not (alarm.query and alarm.key and alarm.when):
            raise InvalidSetting(path, "set query, key and when")
    triggers = {f"triggers.{name}": trigger for name, trigger in config.triggers.items() if trigger.is_enabled}
    policies = {f"retention.{name}": policy for name, policy in config.retention.items() if policy.is_enabled}
    for path, trigger in triggers.items():
        if (trigger.jsap or trigger.id or trigger.bindings) if trigger.update else not (trigger.jsap and trigger.id):
            raise InvalidSetting(path, "set either update, or jsap and id with optional bindings")
    for path, policy in policies.items():
        if not (policy.time_property and policy.max_age):
            raise InvalidSetting(path, "set both time_property and max_age")
    select_source_graphs(config)
    inference_paths = ["inference.rules"] if config.inference.rules else []
    paths = [*alarms, *triggers, *policies, *inference_paths]
    paths += ["validation.shapes"] if config.validation.shapes else []
    if paths and config.store.query_endpoint:
        raise InvalidSetting(paths[0], "requires the embedded store; remove this setting or store.query_endpoint")
    if inference_paths and config.sparql.union_default_graph:
        raise InvalidSetting(inference_paths[0], "inference keeps graphs apart; turn off sparql.union_default_graph")


def _check_validation(config: Config) -> None:
    validation = config.validation
    if validation.refuse and not validation.shapes:
        raise InvalidSetting("validation.refuse", "there are no shapes to check updates against; set validation.shapes")
    if validation.shapes and not validation.graphs:
        raise InvalidSetting("validation.graphs", 'list at least one graph, such as "default"')


def _check_summaries(config: Config) -> None:
    for name, summary in config.summaries.items():
        if not summary.is_enabled:
            continue
        path = f"summaries.{name}"
        _check_name_in_url(name, path)
        if not summary.query:
            raise InvalidSetting(path, "set query")
        if config.store.query_endpoint:
            raise InvalidSetting(path, "requires the embedded store; remove this setting or store.query_endpoint")


def _check_histories(config: Config) -> None:
    """Check that each history has complete settings, a journal to record from, and a directory for its file."""
    if config.store.history_directory and not config.is_copy:
        raise InvalidSetting(
            "store.history_directory", "is only for follow.url and journal.kafka; other brokers use store.data"
        )
    file_names = set()
    for name, history in config.history.items():
        if not history.is_enabled:
            continue
        path = f"history.{name}"
        _check_name_in_url(name, path)
        if name.lower() in file_names:  # some file systems ignore case
            raise InvalidSetting(path, "the name differs from another history's only in case")
        file_names.add(name.lower())
        if not (history.query and history.key and history.value):
            raise InvalidSetting(path, "set query, key and value")
        if config.store.query_endpoint:
            raise InvalidSetting(path, "requires the embedded store; remove this setting or store.query_endpoint")
        if not (config.store.data or config.store.history_directory):
            setting = "store.history_directory" if config.is_copy else "store.data"
            raise InvalidSetting(path, f"needs a directory for its file; set {setting}")


def _check_kafka_journal_settings(config: Config) -> None:
    journal = config.journal
    if not journal.kafka:
        return
    if config.store.query_endpoint or config.follow.url:
        raise ConfigError("journal.kafka excludes store.query_endpoint and follow.url: Kafka stores the dataset")
    if not _KAFKA_TOPIC_NAME_PATTERN.fullmatch(journal.topic):
        raise ConfigError(
            f"journal.topic must be up to 200 letters, digits, '_', '-' and '.', not {journal.topic!r:.80}"
        )
    check_server_login_settings(
        "journal", TopicAddress.from_kafka_journal_settings(journal.kafka, journal.topic), journal
    )
    host = config.tls.host if config.tls.certificate else config.http.host
    if host in _WILDCARD_HOSTS and not journal.url:
        raise ConfigError("journal.url must be set to the URL at which the other brokers reach this broker")
    if journal.url and not journal.url.startswith(("http://", "https://")):
        raise ConfigError(f"journal.url must be an http or https URL, not {redact_url(journal.url)!r:.200}")


def _check_network_exposure(config: Config) -> None:
    """Refuse a network listener without authentication, or with tokens in plain text, unless a setting allows it."""
    security = config.security
    hosts = {
        "http.host": config.http.host,
        "websocket.host": config.websocket.host,
        "stream.host": config.stream.host,
    }
    plaintext_hosts = set(hosts)  # The other ports use TLS if there is a certificate.
    if config.tls.certificate:
        hosts["tls.host"] = config.tls.host
    hosts["tracker.host"] = config.tracker.host
    if config.relay.trackers:  # Only then is the port for links open.
        hosts["relay.host"] = config.relay.host
    if not config.tls.certificate:
        plaintext_hosts = set(hosts)
    for path, host in hosts.items():
        if host in _LOOPBACK_HOSTS:
            continue
        if not security.enabled and not security.open_to_network:
            raise ConfigError(
                f"{path} = {host!r} opens the broker to the network without authentication: "
                "set security.enabled (--secure), "
                "or security.open_to_network if a firewall protects it"
            )
        if security.enabled and path in plaintext_hosts and not security.tokens_without_tls:
            raise ConfigError(
                f"{path} = {host!r} would send tokens over the network in plain text: leave it at 127.0.0.1 and set "
                "tls.host, or security.tokens_without_tls if a proxy in front speaks TLS"
            )


def _check_security(config: Config) -> None:
    security = config.security
    if bool(config.tls.certificate) != bool(config.tls.key):
        raise ConfigError("tls.certificate and tls.key must be set together")
    if not security.enabled:
        return
    if security.cluster_key and not config.journal.kafka:
        raise ConfigError("security.cluster_key needs journal.kafka")
    if not (security.directory or config.store.data or security.provider or security.cluster_key):
        setting = "security.cluster_key" if config.journal.kafka else "security.directory"
        raise ConfigError(f"security.enabled needs {setting}, for its clients and keys, or security.provider")
    if security.provider and security.provider == security.issuer:
        raise ConfigError("security.issuer and security.provider must differ")
    if security.provider and not security.permissions:  # or else everyone who can log in there would have all rights
        raise InvalidSetting("security.provider", "needs security.permissions, a file that says what its users may do")
    if security.registration == "pattern" and not security.identity_pattern:
        raise ConfigError('security.registration = "pattern" needs security.identity_pattern')


def _check_proxies(config: Config) -> None:
    for proxy in config.http.trusted_proxies:
        try:
            ip_network(proxy, strict=False)
        except ValueError as error:
            raise ConfigError(f"http.trusted_proxies must be addresses or networks: {error}") from error


def _check_tracker(tracker: TrackerConfig) -> None:
    if not 0 < tracker.heartbeat_s < tracker.silent_s:
        raise ConfigError("tracker.heartbeat_s must be more than 0, and less than tracker.silent_s")
    if tracker.collect_s and tracker.collect_s < tracker.heartbeat_s:
        raise ConfigError("tracker.collect_s must be at least tracker.heartbeat_s, or 0")
    if tracker.debounce_s > tracker.max_debounce_s:
        raise ConfigError("tracker.debounce_s must not be more than tracker.max_debounce_s")
    if tracker.ticket_s < 4 * tracker.heartbeat_s:
        raise ConfigError("tracker.ticket_s must be at least four times tracker.heartbeat_s")
    if not 0 < tracker.same_region_ms <= tracker.other_region_ms:
        raise ConfigError("tracker.same_region_ms must be more than 0, and not more than tracker.other_region_ms")
    if bool(tracker.identity) and not tracker.registry:
        raise ConfigError("tracker.identity needs tracker.registry, the broker at which it logs in")


def _check_advertised_addresses(config: Config) -> None:
    """Require a public URL for each relay port that listens on a wildcard address, which others cannot connect to."""
    relay = config.relay
    if not relay.trackers:
        return
    stream_listener = ("tls.host", config.tls.host) if config.tls.certificate else ("stream.host", config.stream.host)
    for (path, host), setting, advertised_url in (
        (("relay.host", relay.host), "relay.links_at", relay.links_at),
        (stream_listener, "relay.streams_at", relay.streams_at),
    ):
        if host in _WILDCARD_HOSTS and not advertised_url:
            raise ConfigError(f"{setting} must say where others reach this machine, as {path} is {host!r}")


def _check_relay(relay: RelayConfig) -> None:
    for url in relay.trackers:
        if not url.startswith(("http://", "https://")):
            raise ConfigError(f"relay.trackers must be URLs that start with http:// or https://, not {url!r:.200}")
    if not 0 < relay.ping_s < relay.silent_s:
        raise ConfigError("relay.ping_s must be more than 0, and less than relay.silent_s")
    if bool(relay.login) != bool(relay.identity):
        raise ConfigError("relay.login and relay.identity must be set together")


def _check_store(store: StoreConfig) -> None:
    if store.confirmed_date:
        try:
            date.fromisoformat(store.confirmed_date)
        except ValueError as error:
            raise InvalidSetting("store.confirmed_date", 'is not a date; write it like "2027-01-15"') from error
    if bool(store.query_endpoint) != bool(store.update_endpoint):
        raise ConfigError("store.query_endpoint and store.update_endpoint must be set together")
    if store.engine == "disk" and not store.data:
        raise ConfigError('store.engine = "disk" needs a directory: store.data')
    if store.query_endpoint and store.data:
        raise ConfigError("store.data and store.query_endpoint exclude each other")
