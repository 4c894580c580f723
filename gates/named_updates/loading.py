"""Loading the text of a named update, from its section or a JSAP file, with a forced binding for each variable."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace

from triplewire.broker.config import Config, InputConfig, NamedUpdateConfig
from triplewire.broker.errors import InvalidSetting
from triplewire.broker.values.namespaces import XSD
from triplewire.gates.connectors.conversion.configured_update import ConfiguredUpdate, load_configured_update
from triplewire.gates.connectors.conversion.iri_templates import is_iri_template
from triplewire.jsap.forced_bindings import format_similar_or_all_names_hint
from triplewire.jsap.terms import ForcedBinding
from triplewire.jsap.variable_scan import scan_variables

from .values import split_type_name


def load_update(name: str, section: NamedUpdateConfig, config: Config) -> ConfiguredUpdate:
    """Return the update of a section, whose forced bindings include those that only its refusals use.

    Raises:
        ConfigError: The text is invalid, or the settings do not fit its variables.
    """
    path = f"updates.{name}"
    refusal_variables = {use.name for text in section.refuse.values() for use in scan_variables(text).variable_uses}
    if section.update:
        types = {variable: split_type_name(type_name)[0] for variable, type_name in section.types.items()}
        for variable, type_name in types.items():
            if is_iri_template(type_name):
                raise InvalidSetting(f"{path}.types.{variable}", 'only an input takes a template for IRIs; use "iri"')
        variables = scan_variables(section.update).variable_names() | refusal_variables
        for variable, binding in _create_caller_bindings(path, section, variables).items():
            if variable in types:
                raise InvalidSetting(f"{path}.types", f"the broker fills in ?{variable} for the caller; remove it here")
            types[variable] = binding.datatype or "iri"
        source = InputConfig(update=section.update, types=types)
        return load_configured_update(
            path, source, config, variables_setting="types", other_variables=refusal_variables
        )
    profile, update_id = load_configured_update(path, InputConfig(jsap=section.jsap, id=section.id or name), config)
    entry = profile.updates[update_id]
    variables = scan_variables(entry.sparql).variable_names() | refusal_variables
    bindings = {**entry.forced_bindings, **_create_caller_bindings(path, section, variables)}
    return ConfiguredUpdate(replace(profile, updates={update_id: replace(entry, forced_bindings=bindings)}), update_id)


def _create_caller_bindings(
    path: str, section: NamedUpdateConfig, variables: Collection[str]
) -> dict[str, ForcedBinding]:
    """Return the forced bindings for the caller's IRI and name, as far as the section names variables for them."""
    bindings: dict[str, ForcedBinding] = {}
    for setting, text, binding in (
        ("caller", section.caller, ForcedBinding("uri")),
        ("caller_name", section.caller_name, ForcedBinding("literal", datatype=f"<{XSD}string>")),
    ):
        if not (variable := text.removeprefix("?")):
            continue
        if variable not in variables:
            hint = format_similar_or_all_names_hint(variable, variables)
            raise InvalidSetting(f"{path}.{setting}", f"the update has no variable {variable!r}{hint}")
        if variable in bindings:
            raise InvalidSetting(
                f"{path}.{setting}", f"?{variable} already gets the caller's IRI; use another variable"
            )
        bindings[variable] = binding
    return bindings
