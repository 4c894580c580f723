"""A digest of the settings that determine which update a message becomes."""

from __future__ import annotations

import hashlib
import json
import re
from dataclasses import astuple

from triplewire.broker.config import SparqlConfig
from triplewire.broker.config.connectors import InputConfig, QuantityConfig
from triplewire.broker.config.described_settings import ALWAYS_DESCRIBED_FIELDS, describe_settings
from triplewire.jsap.profile import Profile

from .iri_templates import parse_iri_templates
from .type_names import list_optional_names


def digest_conversion(config: InputConfig, profile: Profile, update_id: str, sparql: SparqlConfig) -> str:
    """Return a digest that changes with an input's update, its variables, its paths and the prefixes that it uses.

    The digest is stored, so it does not depend on the machine or on the names of files.
    """
    entry = profile.updates[update_id]
    variables = {name: astuple(variable) for name, variable in entry.forced_bindings.items()}
    text = f"{entry.sparql} {variables} {config.before}"
    prefixes = {
        name: iri
        for name, iri in {**sparql.prefixes, **profile.namespaces}.items()
        if re.search(rf"(?<![A-Za-z]){re.escape(name)}:", text)
    }
    update = [entry.sparql.split(), variables, entry.graphs.update_dataset(profile.graphs), prefixes, sparql.base_iri]
    paths = [config.bindings, config.format, config.each, config.times, config.zone, *config.before.split()]
    # Nothing is added for an input without templates, so that its stored digest stays valid.
    if iri_templates := parse_iri_templates(config.types, profile.namespaces):
        paths.append(iri_templates)
    if optional_names := list_optional_names(config.types):
        paths.append(optional_names)
    return _digest([update, paths])


def digest_short_form(config: InputConfig, base: str) -> str:
    """Return the counterpart of `digest_conversion` for an input in the short form."""
    quantities = {name: _describe_quantity(quantity) for name, quantity in config.values.items()}
    paths = [config.sensor, config.time, config.property_, config.value, config.each]
    if config.trim_ids:
        paths.append("trim_ids")
    return _digest([base, quantities, paths, config.format, config.times, config.zone])


def _describe_quantity(quantity: QuantityConfig) -> list[object]:
    """Return the first settings by their position, and those that were added later by name, if any is set."""
    named = describe_settings(quantity)
    positional = [named.pop(name) for name in ALWAYS_DESCRIBED_FIELDS[QuantityConfig]]
    return [*positional, named] if named else positional


def _digest(value: object) -> str:
    return hashlib.blake2b(json.dumps(value, sort_keys=True).encode(), digest_size=16).hexdigest()
