"""The check of the settings, which builds everything that needs no data.

`triplewire check`, the start and a reload all call `check_settings`. It opens nothing in the data directory, connects
nowhere and needs no event loop, so it can run in a thread beside a running broker. Each section is checked even if
another has failed. A feature's modules are imported only if the settings use it.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from importlib import import_module
from typing import Any

from triplewire.broker.config import Config, StreamConfig
from triplewire.broker.config.graph_settings import check_graph_prefixes, expand_stream_graphs
from triplewire.broker.config.problems import ProblemCollector
from triplewire.broker.config.short_form import check_units, describe_equal_histories
from triplewire.broker.errors import InvalidSetting, MalformedRequest
from triplewire.broker.server.parts.configured_queries import check_configured_query
from triplewire.broker.server.parts.part import Part
from triplewire.broker.server.parts.section_digests import SectionDigests
from triplewire.broker.server.parts.table import PARTS
from triplewire.broker.server.streams.copy_checks import describe_self_reading_copy
from triplewire.broker.sparql.prologue import is_iri_reference
from triplewire.broker.update.validation import parse_absolute_iri
from triplewire.gates.stream.filters.configured import build_configured_filter
from triplewire.gates.stream.store_modes import check_store_mode, describe_unset_store_modes
from triplewire.gates.subscribers.internal_subscription import load_configured_query

from .login_checks import check_logins, check_permissions
from .query_mistakes import check_for_mistakes


@dataclass(frozen=True, slots=True)
class CheckedSettings:
    """Valid settings, and what was built from them.

    Attributes:
        sections: The result of each part's `check`.
        digests: The local digest of each enabled section, by its full name such as `inputs.sensors`.
        shared_digests: The digests that brokers on Kafka compare.
        warnings: What looks wrong in the settings.
    """

    config: Config
    sections: dict[type[Part[Any]], Any]
    digests: dict[str, str]
    shared_digests: dict[str, str]
    warnings: tuple[str, ...] = ()


def check_settings(config: Config) -> CheckedSettings:
    """Read the files that the settings name, and build the sections of all parts.

    Raises:
        ConfigError: A section is invalid. If several are, the error is `InvalidSettings`.
    """
    _check_namespaces(config)  # every section's SPARQL depends on them
    problems = ProblemCollector()
    digests = SectionDigests(config)
    sections = {part: part.check(config, problems, digests) for part in PARTS}
    streams = {
        name: expand_stream_graphs(stream, config.sparql.prefixes)
        for name, stream in config.streams.items()
        if stream.kind != "none"
    }
    for name, stream in streams.items():
        with problems.collect():
            _check_stream(config, name, stream)
            check_store_mode(name, streams)
            if warning := describe_self_reading_copy(config, name, stream, config.sparql.prefixes):
                problems.warnings.append(warning)
    permissions = check_permissions(config, problems)
    check_logins(config, problems)
    check_graph_prefixes(config, problems)
    check_units(config, problems)
    check_for_mistakes(config, sections, problems)
    problems.raise_if_any()
    if permissions is not None:
        from .private_data import check_spreading_data

        check_spreading_data(config, sections, permissions, problems)
        problems.raise_if_any()
    warnings = (
        *problems.warnings,
        *describe_equal_histories(config),
        *describe_unset_store_modes(streams),
    )
    return CheckedSettings(config, sections, digests.local, digests.shared, warnings)


def _check_stream(config: Config, name: str, stream: StreamConfig) -> None:
    if stream.kind == "subscription":
        path = f"streams.{name}"
        check_configured_query(path, load_configured_query(path, stream), stream, config)
    elif stream.kind == "filter":
        build_configured_filter(name, replace(stream, python=""), config.limits)
        if stream.python:
            _check_filter_plugin(f"streams.{name}.python", stream.python)
    elif stream.kind == "relay":
        from triplewire.gates.stream.sources.relay import upstream_url

        upstream_url(name, stream)


def _check_namespaces(config: Config) -> None:
    """Refuse a base or a prefix whose IRI is invalid, because the store would then refuse every query."""
    problems = ProblemCollector()
    iris = {f"sparql.prefixes.{name}": iri for name, iri in config.sparql.prefixes.items()}
    for setting, iri in ({"sparql.base_iri": config.sparql.base_iri} | iris).items():
        if config.store.query_endpoint and is_iri_reference(f"<{iri}>"):  # a remote store resolves a relative one
            continue
        try:
            parse_absolute_iri(iri)
        except MalformedRequest as error:
            problems.add(InvalidSetting(setting, f"{error}; write it in full, without angle brackets or spaces"))
    problems.raise_if_any()


def _check_filter_plugin(setting: str, reference: str) -> None:
    """Import a plug-in's factory. Only its stream calls the factory, which may open files or start threads."""
    module, _, name = reference.partition(":")
    try:
        getattr(import_module(module), name)
    except Exception as error:  # the user's module may raise anything
        raise InvalidSetting(setting, f"cannot import {reference!r} as MODULE:FACTORY: {error!s:.300}") from error
