"""The check of the settings, which builds everything that needs no data.

`triplewire config`, the start and a reload all call `check_settings`. It opens nothing in the data directory, connects
nowhere and needs no event loop, so it can run in a thread beside a running broker. Each section is checked even if
another has failed. A feature's modules are imported only if the settings use it.
"""

from __future__ import annotations

from dataclasses import astuple, dataclass, field, replace
from importlib import import_module
from typing import TYPE_CHECKING

from triplewire.broker.config import Config, InputConfig, OutputConfig, StreamConfig
from triplewire.broker.config.problems import ProblemCollector
from triplewire.broker.errors import ConfigError, InvalidSetting, MalformedRequest
from triplewire.broker.server.parts.configured_queries import check_configured_query
from triplewire.broker.server.parts.section_digests import SectionDigests, digest_file
from triplewire.broker.server.query_analyzers import choose_query_analyzer
from triplewire.broker.sparql.prologue import Prologue, is_iri_reference
from triplewire.broker.update.validation import parse_absolute_iri
from triplewire.gates.connectors.names import list_configured_connectors
from triplewire.gates.stream.filters.configured import build_configured_filter
from triplewire.gates.subscribers.internal_subscription import load_configured_query

from .login_checks import check_logins

if TYPE_CHECKING:
    from triplewire.broker.automation.expiry_rule import ExpiryRule
    from triplewire.broker.automation.trigger_update import TriggerUpdate
    from triplewire.broker.history.definition import HistoryDefinition
    from triplewire.broker.inference.rules import Rule
    from triplewire.broker.validation.reader import LoadedShapes
    from triplewire.gates.connectors.conversion.template import MessageToUpdateConverter


@dataclass(slots=True)
class CheckedSettings:
    """Valid settings, and what was built from them. The dictionaries have only enabled sections.

    The digests are keyed by a section's full name, such as `inputs.sensors`, and the other dictionaries by `sensors`.

    Attributes:
        digests: The local digest of each enabled section, by its full name (see `section_digests.py`).
        shared_digests: The digests that brokers on Kafka compare.
    """

    config: Config
    digests: dict[str, str]
    shared_digests: dict[str, str]
    rules: list[Rule] = field(default_factory=list)
    shapes: LoadedShapes | None = None
    trigger_updates: dict[str, TriggerUpdate] = field(default_factory=dict)
    expiry_rules: dict[str, ExpiryRule] = field(default_factory=dict)
    history_definitions: dict[str, HistoryDefinition] = field(default_factory=dict)
    message_converters: dict[str, MessageToUpdateConverter] = field(default_factory=dict)


def check_settings(config: Config) -> CheckedSettings:
    """Read the files that the settings name, and build the rules, shapes, triggers and all other sections.

    Raises:
        ConfigError: A section is invalid. If several are, the error is `InvalidSettings`.
    """
    return _SettingsChecker(config).check()


class _SettingsChecker:
    def __init__(self, config: Config) -> None:
        self._config = config
        self._problems = ProblemCollector()
        self._digests = SectionDigests(config)
        self._result = CheckedSettings(config, self._digests.local, self._digests.shared)

    def check(self) -> CheckedSettings:
        config = self._config
        _check_namespaces(config)  # every section's SPARQL depends on them
        if config.inference.rules:
            with self._problems.collect():
                self._load_rules()
        if config.validation.shapes:
            with self._problems.collect():
                self._load_shapes()
        for sections, load in (
            (config.triggers, self._load_trigger),
            (config.retention, self._load_retention_policy),
            (config.history, self._load_history),
        ):
            for name, section in sections.items():
                if section.is_enabled:
                    with self._problems.collect():
                        load(name)
        for full_name, connector in list_configured_connectors(config).items():
            with self._problems.collect():
                if isinstance(connector, OutputConfig):
                    self._check_output(full_name.name, connector)
                else:
                    self._load_input(full_name.name, connector)
        for name, stream in config.streams.items():
            with self._problems.collect():
                self._check_stream(name, stream)
        check_logins(config, self._problems)
        self._problems.raise_if_any()
        return self._result

    def _load_rules(self) -> None:
        from triplewire.broker.inference.rules import load_rules

        config = self._config
        try:
            rules = self._result.rules = load_rules(config.inference.rules, config.sparql, config.limits)
        except InvalidSetting:
            raise
        except ConfigError as error:  # it names only the rule's own file and line
            raise InvalidSetting("inference.rules", str(error)) from error
        patterns = sorted(
            [[list(map(str, triple)) for triple in part] for part in (rule.head, rule.body)] for rule in rules
        )
        self._digests.add("inference", config.inference, patterns)

    def _load_shapes(self) -> None:
        from triplewire.broker.validation.reader import load_shapes

        validation = self._config.validation
        # The digest comes first, so that the next reload notices an edit that falls between the two readings.
        self._digests.add("validation", validation, sorted(set(map(digest_file, validation.shapes))))
        self._result.shapes = load_shapes(validation, self._config.limits)

    def _load_trigger(self, name: str) -> None:
        from triplewire.broker.automation.trigger_update import load_trigger_update

        trigger = self._config.triggers[name]
        update = self._result.trigger_updates[name] = load_trigger_update(name, trigger, self._config)
        contents = [update.text, update.query.default_graphs, update.query.named_graphs]
        self._digests.add(f"triggers.{name}", trigger, contents, sparql=[update.text])

    def _load_retention_policy(self, name: str) -> None:
        from triplewire.broker.automation.expiry_rule import ExpiryRule

        path, policy, sparql = f"retention.{name}", self._config.retention[name], self._config.sparql
        self._result.expiry_rules[name] = ExpiryRule(
            path, policy, Prologue.get_cached(sparql.base_iri, sparql.prefixes)
        )
        self._digests.add(path, policy, sparql=[policy.time_property, *policy.graphs])

    def _load_history(self, name: str) -> None:
        from triplewire.broker.history.definition import HistoryDefinition

        analyze_query = choose_query_analyzer(self._config)
        assert analyze_query is not None, "the settings exclude a remote store"
        definition = self._result.history_definitions[name] = HistoryDefinition(name, self._config, analyze_query)
        self._digests.add(f"history.{name}", definition.settings, sparql=[definition.settings.query])

    def _check_output(self, name: str, output: OutputConfig) -> None:
        from triplewire.gates.connectors.outputs.query_variables import QueryVariables
        from triplewire.gates.connectors.transports.loading import check_sink

        path = f"outputs.{name}"
        query = load_configured_query(path, output)
        self._digests.add(path, output, [query.sparql, query.default_graphs, query.named_graphs], sparql=[query.sparql])
        with self._problems.collect():
            check_configured_query(path, query, output, self._config)
        variables = QueryVariables(query.sparql)
        if output.key:
            with self._problems.collect():
                variables.check_selected(path, {output.key: "key"})
        check_sink(path, output, variables)

    def _load_input(self, name: str, input_: InputConfig) -> None:
        from triplewire.gates.connectors.conversion.template import MessageToUpdateConverter
        from triplewire.gates.connectors.transports.loading import check_source

        path = f"inputs.{name}"
        with self._problems.collect():
            contents = _describe_jsap_update(path, input_, self._config) if input_.jsap else None
            self._result.message_converters[name] = MessageToUpdateConverter(path, input_, self._config)
            self._digests.add(path, input_, contents, sparql=[input_.update, *input_.types.values(), str(contents)])
        check_source(path, input_)

    def _check_stream(self, name: str, stream: StreamConfig) -> None:
        if stream.kind == "subscription":
            path = f"streams.{name}"
            check_configured_query(path, load_configured_query(path, stream), stream, self._config)
        elif stream.kind == "filter":
            build_configured_filter(name, replace(stream, python=""), self._config.limits)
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


def _describe_jsap_update(path: str, input_: InputConfig, config: Config) -> list[object]:
    """Return all that an input takes from its JSAP file, as a value for JSON."""
    from triplewire.gates.connectors.conversion.configured_update import load_configured_update

    profile, update_id = load_configured_update(path, input_, config)
    entry = profile.updates[update_id]
    variables = {name: astuple(variable) for name, variable in entry.forced_bindings.items()}
    return [entry.sparql, variables, dict(profile.namespaces), entry.graphs.update_dataset(profile.graphs)]


def _check_filter_plugin(setting: str, reference: str) -> None:
    """Import a plug-in's factory. Only its stream calls the factory, which may open files or start threads."""
    module, _, name = reference.partition(":")
    try:
        getattr(import_module(module), name)
    except Exception as error:  # the user's module may raise anything
        raise InvalidSetting(setting, f"cannot import {reference!r} as MODULE:FACTORY: {error!s:.300}") from error
