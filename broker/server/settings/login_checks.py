"""Checks of the certificates, permissions and secrets with which clients log in here, and the broker elsewhere."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

from triplewire.broker.config import Config
from triplewire.broker.config.derived import describe_omitted_own_graphs, select_source_graphs
from triplewire.broker.config.problems import ProblemCollector
from triplewire.broker.config.topic_address import TopicAddress
from triplewire.broker.errors import ClientError, ConfigError, InvalidSetting, StoreError
from triplewire.broker.model.alarm_terms import ACKNOWLEDGE_UPDATE_NAME
from triplewire.broker.runtime.extras import describe_missing_extra
from triplewire.broker.runtime.tls import check_authority_file
from triplewire.gates.tls import create_server_context

if TYPE_CHECKING:
    from triplewire.broker.security.permissions import Permissions


def check_logins(config: Config, problems: ProblemCollector) -> None:
    """Read each file that the settings name for TLS or a login, outside of connectors, and record the problems."""
    if config.tls.certificate:
        with problems.collect():
            create_server_context(config.tls)
    if config.security.enabled:
        _check_security(config, problems)
    if config.journal.kafka:
        with problems.collect():
            _check_kafka_login(config)
    if config.store.query_endpoint and config.store.endpoint_credentials:
        with problems.collect():
            _check_remote_store_login(config)
    authority_files = {f"streams.{name}.ca": stream.ca for name, stream in config.streams.items()}
    if config.follow.url or config.journal.kafka:
        authority_files["follow.ca"] = config.follow.ca
    if config.relay.trackers:
        authority_files["relay.ca"] = config.relay.ca
    for setting, file in authority_files.items():
        if file:
            with problems.collect():
                _check_authority_file(setting, file)


def check_permissions(config: Config, problems: ProblemCollector) -> Permissions | None:
    """Read the permissions file, and record its problems. Return None without logins, or if it is invalid."""
    if not config.security.enabled:
        return None
    from triplewire.broker.security.permissions import Permissions

    file = config.security.permissions
    if not file:
        return Permissions()
    permissions = None
    with problems.collect():
        permissions = Permissions(Path(file), select_source_graphs(config), prefixes=config.sparql.prefixes)
        problems.warnings += permissions.warnings
        if permissions.grants_own_graphs():
            problems.warnings += describe_omitted_own_graphs(config)
        for name in sorted(permissions.list_granted_updates().difference(config.updates, [ACKNOWLEDGE_UPDATE_NAME])):
            problems.warnings.append(f"{file}: `run` lists {name!r}, but there is no [updates.{name}]")
    return permissions


def _check_security(config: Config, problems: ProblemCollector) -> None:
    from triplewire.broker.security.cluster_key import ClusterKey
    from triplewire.broker.security.permissions import Permissions
    from triplewire.broker.security.provider import IdentityProviderKeyCache
    from triplewire.broker.security.registration import RegistrationPolicy
    from triplewire.broker.security.secrets import check_hash_cost

    security = config.security
    with problems.collect():
        RegistrationPolicy(security, Permissions())
    with problems.collect():
        check_hash_cost(security.secret_kib, security.secret_rounds)
    if security.cluster_key:
        with problems.collect():
            ClusterKey(security.cluster_key, config.journal.topic)
    if security.provider:
        with problems.collect():
            IdentityProviderKeyCache(security)
            _check_authority_file("security.provider_ca", security.provider_ca)  # the cache accepts an earlier version


def _check_kafka_login(config: Config) -> None:
    try:
        from triplewire.broker.outbound.kafka import client_options
    except ModuleNotFoundError as error:
        raise ConfigError(describe_missing_extra("journal.kafka", "kafka")) from error
    journal = config.journal
    options = client_options("journal", journal, TopicAddress.from_kafka_journal_settings(journal.kafka, journal.topic))
    if (password := options.get("sasl_plain_password")) is not None and not password.last_password:
        raise InvalidSetting("journal.secret", "the first line of the file is empty")


def _check_remote_store_login(config: Config) -> None:
    from triplewire.broker.remote_store.connection import EndpointConnection

    try:
        EndpointConnection(config.store).close()
    except StoreError as error:
        raise ConfigError(error.description) from error


def _check_authority_file(setting: str, file: str) -> None:
    try:
        check_authority_file(file)
    except ClientError as error:
        raise InvalidSetting(setting, str(error)) from error
