"""The update of an input or a named update, from the setting `update` or a JSAP file, checked before its first use."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import astuple
from typing import NamedTuple

from pyoxigraph import Literal, NamedNode

from triplewire.broker.config import Config
from triplewire.broker.config.connectors import InputConfig
from triplewire.broker.errors import ConfigError, InvalidSetting, ProfileError, RequestError, SparqlSyntaxError
from triplewire.broker.model import Update
from triplewire.broker.sparql.network_access import refuse_history_clauses
from triplewire.broker.sparql.prologue import Prologue, has_scheme, read_declarations
from triplewire.broker.sparql.validation import check_syntax
from triplewire.broker.update.operations import InsertOrDeleteDataOperation, ModifyOperation, parse_operations
from triplewire.broker.update.validation import validate_update
from triplewire.broker.values.namespaces import STANDARD_PREFIXES, XSD
from triplewire.broker.values.xsd import XSD_DATATYPE_NAMES
from triplewire.jsap.check_entries import make_sample_binding_values
from triplewire.jsap.entries import Entry
from triplewire.jsap.forced_bindings import format_did_you_mean_hint, format_similar_or_all_names_hint
from triplewire.jsap.profile import Profile
from triplewire.jsap.terms import UNDEF, expand_iri
from triplewire.jsap.variable_scan import VariableRole, scan_variables

from .iri_templates import is_iri_template, parse_iri_template
from .type_names import strip_optional_markers

_INLINE_UPDATE_ID = "the update"
PLACEHOLDER_IRI_PREFIX = "urn:triplewire:variable:"


class ConfiguredUpdate(NamedTuple):
    """A profile, and the name of the update in it that an input runs."""

    profile: Profile
    id: str

    def describe(self) -> list[object]:
        """Return all that the update takes from its profile, as a value for JSON."""
        profile = self.profile
        entry = profile.updates[self.id]
        variables = {name: astuple(variable) for name, variable in entry.forced_bindings.items()}
        return [entry.sparql, variables, dict(profile.namespaces), entry.graphs.update_dataset(profile.graphs)]

    def build_example(self) -> Update | None:
        """Return the update with examples for its values, or None if the profile refuses those examples."""
        entry = self.profile.updates[self.id]
        values = make_sample_binding_values(entry, self.profile.namespaces)
        for use in scan_variables(entry.sparql).variable_uses:
            if use.role is VariableRole.LIMIT_OR_OFFSET and use.name in values:
                values[use.name] = "1"
        try:
            return self.profile.update(self.id, values)
        except ProfileError:
            return None

    def build_with_placeholders(self, unbound_names: Collection[str] = ()) -> Update:
        """Return the update with an IRI for each value, which shows where the variable stood. Raises `ProfileError`."""
        entry = self.profile.updates[self.id]
        return self.profile.update(self.id, _make_placeholders(entry) | dict.fromkeys(unbound_names, UNDEF))


def _make_placeholders(entry: Entry) -> dict[str, object]:
    # An IRI is valid wherever a literal is, except after LIMIT.
    placeholders: dict[str, object] = {name: NamedNode(PLACEHOLDER_IRI_PREFIX + name) for name in entry.forced_bindings}
    for use in scan_variables(entry.sparql).variable_uses:
        binding = entry.forced_bindings.get(use.name)
        if use.role is VariableRole.LIMIT_OR_OFFSET and binding is not None and binding.type != "uri":
            placeholders[use.name] = Literal("1")
    return placeholders


def load_configured_update(
    path: str,
    config: InputConfig,
    broker_config: Config,
    *,
    variables_setting: str = "bindings",
    other_variables: Collection[str] = (),
) -> ConfiguredUpdate:
    """Return the update that an input's settings give or name. `path` names the settings section in errors.

    An error about a variable without a value recommends `variables_setting`. The settings may declare
    `other_variables` although the update does not use them.

    Raises:
        ConfigError: If the update is missing or invalid, or the settings do not fit its variables.
    """
    if config.jsap:
        profile = _load_jsap_profile(path, config)
        if not broker_config.store.query_endpoint:
            _check_jsap_update_syntax(path, config, profile, broker_config)
        return ConfiguredUpdate(profile, config.id)
    profile = _build_profile(path, config, broker_config.sparql.prefixes, other_variables)
    try:
        if not broker_config.store.query_endpoint:  # a remote store may have a dialect of its own
            _check_update(path, profile, broker_config, variables_setting)
    except ProfileError as error:
        raise InvalidSetting(f"{path}.update", error.description) from error
    except SparqlSyntaxError as error:
        raise InvalidSetting(f"{path}.update", error.reason or str(error), error.line or 1) from error
    except (RequestError, SyntaxError) as error:
        raise InvalidSetting(f"{path}.update", str(error)) from error
    return ConfiguredUpdate(profile, _INLINE_UPDATE_ID)


def _load_jsap_profile(path: str, config: InputConfig) -> Profile:
    """Load the configured JSAP file, and check that it has the update and the variables that the settings name."""
    try:
        profile = Profile.load(config.jsap)
    except ProfileError as error:
        raise ConfigError(f"{path}.jsap = {config.jsap!r}: {error}") from error
    updates = profile.updates
    if config.id not in updates:
        raise ConfigError(
            f"{path}.id: there is no {config.id!r} "
            f"among the updates{format_similar_or_all_names_hint(config.id, updates)}"
        )
    variables = updates[config.id].forced_bindings
    for name in config.bindings:
        if name not in variables:
            raise ConfigError(
                f"{path}.bindings: {config.id} "
                f"has no forced binding {name!r}{format_similar_or_all_names_hint(name, variables)}"
            )
    return profile


def _check_jsap_update_syntax(path: str, config: InputConfig, profile: Profile, broker_config: Config) -> None:
    """Refuse an update that is invalid with examples for its values, because the input would refuse every message."""
    try:
        check_example_syntax(ConfiguredUpdate(profile, config.id), broker_config)
    except RequestError as error:
        reason = error.reason if isinstance(error, SparqlSyntaxError) and error.reason else error.description
        raise InvalidSetting(f"{path}.id", f"{config.id} in {config.jsap}: {reason}") from error


def check_example_syntax(configured: ConfiguredUpdate, broker_config: Config) -> None:
    """Raise `RequestError` if an update is invalid or too complex with examples for its values."""
    if example := configured.build_example():
        check_update_syntax(example, broker_config)


def check_update_syntax(update: Update, broker_config: Config) -> None:
    """Raise `RequestError` if an update is invalid or too complex."""
    sparql = broker_config.sparql
    validate_update(update.sparql, update, broker_config.limits)
    refuse_history_clauses(update.sparql, sparql)
    check_syntax(update.sparql, Prologue.get_cached(sparql.base_iri, sparql.prefixes), update=True)


def _build_profile(
    path: str, config: InputConfig, prefixes: Mapping[str, str], other_variables: Collection[str]
) -> Profile:
    """Build a profile with the setting `update`, whose forced bindings are the names in `bindings` and `types`."""
    variables = scan_variables(config.update).variable_names().union(other_variables)
    for setting, names in (("bindings", config.bindings), ("types", config.types)):
        for name in names:
            if name not in variables:
                hint = format_similar_or_all_names_hint(name, variables)
                raise InvalidSetting(f"{path}.{setting}", f"the update has no variable {name!r}{hint}")
    namespaces = {**STANDARD_PREFIXES, **prefixes}
    for prefix, iri, _ in read_declarations(config.update):
        if prefix is not None and iri is not None and has_scheme(iri):
            namespaces[prefix] = iri[1:-1]
    forced_bindings: dict[str, dict[str, str]] = {name: {} for name in config.bindings}
    for name, type_name in strip_optional_markers(config.types).items():
        try:
            forced_bindings[name] = _declare_forced_binding(type_name, namespaces)
        except ValueError as error:
            raise InvalidSetting(f"{path}.types.{name}", str(error)) from error
    entry = {"sparql": config.update, "forcedBindings": forced_bindings}
    return Profile.of({"namespaces": namespaces, "updates": {_INLINE_UPDATE_ID: entry}})


def _declare_forced_binding(type_name: str, namespaces: Mapping[str, str]) -> dict[str, str]:
    """Translate an entry of the setting `types` to a forced binding. Raise ValueError if it is no type."""
    if type_name in {"iri", "uri"}:
        return {"type": "uri"}
    if is_iri_template(type_name):
        parse_iri_template(type_name, namespaces)
        return {"type": "uri"}
    if type_name.startswith("@"):
        return {"language": str(Literal("", language=type_name[1:]).language)}
    prefix, _, rest = type_name.partition(":")
    is_full_iri = has_scheme(type_name) or rest.startswith("//") or prefix == "urn"
    if not is_full_iri and not (rest and prefix in namespaces):
        raise ValueError(
            f'{type_name!r} is not "iri", a language such as "@en", or a datatype with a known prefix, such as '
            '"xsd:decimal"'
        )
    datatype = expand_iri(type_name, namespaces)
    if datatype.startswith(XSD) and (name := datatype.removeprefix(XSD)) not in XSD_DATATYPE_NAMES:
        raise ValueError(f"there is no datatype xsd:{name}{format_did_you_mean_hint(name, XSD_DATATYPE_NAMES)}")
    return {"datatype": f"<{datatype}>"}


def _check_update(path: str, profile: Profile, config: Config, variables_setting: str) -> None:
    """Check the update with examples for its values, and refuse what would silently leave triples out.

    SPARQL omits a triple of a template that has an unbound variable, or a literal where only an IRI can stand (SPARQL
    1.1 Update, 3.1.3).
    """
    entry = profile.updates[_INLINE_UPDATE_ID]
    base_iri, prefixes = config.sparql.base_iri, config.sparql.prefixes
    literals = {name: Literal("1") for name, binding in entry.forced_bindings.items() if binding.type != "uri"}
    placeholders = _make_placeholders(entry)
    example = profile.update(_INLINE_UPDATE_ID, placeholders)
    scan = scan_variables(example.sparql)
    keywords = {keyword for keyword in ("DATA", "WHERE") if any(token.is_keyword(keyword) for token in scan.tokens)}
    if scan.variable_uses and keywords == {"DATA"}:  # the parser would say that DATA cannot have variables
        name = scan.variable_uses[0].name
        raise InvalidSetting(f"{path}.update", f"?{name} gets no value; add it to {path}.{variables_setting}")
    check_update_syntax(example, config)
    for operation in parse_operations(example.sparql, prefixes, base_iri):
        match operation:
            case InsertOrDeleteDataOperation():
                templates = [operation.quad_template]
            case ModifyOperation():
                templates = operation.templates
                _check_variables_are_bound(path, operation, variables_setting)
            case _:
                continue
        iri_terms = {term for template in templates for s, p, _, graph in template.quads for term in (s, p, graph)}
        for name in literals:
            if NamedNode(PLACEHOLDER_IRI_PREFIX + name) in iri_terms:
                raise InvalidSetting(
                    f"{path}.update", f'?{name} stands where only an IRI can; add {name} = "iri" to {path}.types'
                )
    example = profile.update(_INLINE_UPDATE_ID, placeholders | literals)
    check_syntax(example.sparql, Prologue.get_cached(base_iri, prefixes), update=True)


def _check_variables_are_bound(path: str, operation: ModifyOperation, variables_setting: str) -> None:
    bound = scan_variables(operation.where_text).variable_names()
    for name in operation.template_variables:
        if name not in bound:
            raise InvalidSetting(
                f"{path}.update",
                f"?{name} gets no value; add it to {path}.{variables_setting}, or bind it in the WHERE clause",
            )
