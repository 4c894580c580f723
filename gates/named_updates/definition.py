"""One named update: loading and checking its text, and building an `Update` for each call."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from functools import lru_cache
from typing import Any

from pyoxigraph import NamedNode

from triplewire.broker.config import Config, InputConfig, NamedUpdateConfig
from triplewire.broker.errors import Forbidden, InvalidSetting, MalformedRequest, ProfileError, RequestError
from triplewire.broker.model import Update
from triplewire.broker.rights import ALL_RIGHTS, Access, GraphSet, Rights, unite_names
from triplewire.broker.security.callers import CallerIris, get_caller_name
from triplewire.broker.values.namespaces import XSD
from triplewire.gates.connectors.conversion.binder import UpdateBinder
from triplewire.gates.connectors.conversion.configured_update import ConfiguredUpdate, load_configured_update
from triplewire.jsap.forced_bindings import format_similar_or_all_names_hint
from triplewire.jsap.terms import ForcedBinding, format_term
from triplewire.jsap.variable_scan import scan_variables

from .text_checks import check_text
from .values import ValueType, parse_values


class NamedUpdate:
    """An update that is defined in the settings, with the types of its values.

    Attributes:
        configured: The text, with a forced binding for each value and for the caller.

    Raises:
        ConfigError: The section is invalid.
    """

    def __init__(self, name: str, section: NamedUpdateConfig, config: Config) -> None:
        path = f"updates.{name}"
        self._name = name
        self._caller_variable = section.caller.removeprefix("?")
        self._caller_name_variable = section.caller_name.removeprefix("?")
        self.configured = _load_update(name, section, config)
        profile = self.configured.profile
        self._bindings = profile.updates[self.configured.id].forced_bindings
        try:
            usage = check_text(self.configured, config.sparql)
            self._types = {
                variable: ValueType(binding, profile.namespaces)
                for variable, binding in self._bindings.items()
                if variable not in {self._caller_variable, self._caller_name_variable}
            }
        except (ValueError, ProfileError, RequestError, SyntaxError) as error:
            raise InvalidSetting(f"{path}.{'update' if section.update else 'jsap'}", str(error)) from error
        self._read_graph_variables = usage.read_variables - {self._caller_variable}
        self._written_graph_variables = usage.written_variables - {self._caller_variable}
        self._deleting_variables = usage.deleting_variables
        self._graphs_with_deletions = usage.graphs_with_deletions
        self._binder = UpdateBinder(*self.configured)

    @property
    def variables(self) -> list[str]:
        """The names of the variables for which a call supplies values."""
        return list(self._types)

    def bind(self, values_text: str, access: Access, callers: CallerIris) -> Update:
        """Build the update for a call by a client that has the right `run` or the scope `update`.

        Raises:
            MalformedRequest: A value is missing, unknown or of the wrong type.
            Forbidden: A value names a graph that the caller may not use, or the broker cannot identify the caller.
        """
        values = self._read_values(parse_values(values_text))
        if self._caller_variable:
            values[self._caller_variable] = f"<{callers.identify(access)}>"
        if self._caller_name_variable:
            values[self._caller_name_variable] = get_caller_name(access)
        rights = access.rights
        is_trusted = rights.may_run(self._name)
        if is_trusted:
            graphs = self._graphs_with_deletions
            if self._caller_variable in self._deleting_variables:
                graphs = unite_names(graphs, frozenset({callers.identify(access)}))
            rights = _extend_rights(rights.readable_graphs, rights.writable_graphs, graphs)
        try:
            update = self._binder.bind(values, rights, is_trusted=is_trusted, author=access.author)
        except ValueError as error:
            raise MalformedRequest(f"{error!s:.500}") from error
        if is_trusted and (self._read_graph_variables or self._written_graph_variables):
            self._check_chosen_graphs(values, access.rights)
        return update

    def _read_values(self, members: Mapping[str, Any]) -> dict[str, object]:
        for name in members:
            if name and name in {self._caller_variable, self._caller_name_variable}:
                raise MalformedRequest(f"?{name} is the caller, whom the broker fills in; send no value for it")
            if name not in self._types:
                hint = format_similar_or_all_names_hint(name[:100], self._types)
                raise MalformedRequest(f"{self._name} takes no value for {name!r:.100}{hint}")
        values: dict[str, object] = {}
        for name, value_type in self._types.items():
            value = members.get(name)
            try:
                values[name] = None if value is None else value_type.narrow(value)  # the binder applies the defaults
            except ValueError as error:
                raise MalformedRequest(f"?{name}: {error!s:.500}") from error
        return values

    def _check_chosen_graphs(self, values: Mapping[str, object], rights: Rights) -> None:
        for name in self._read_graph_variables:
            if not rights.may_read(graph := self._resolve_graph(name, values[name])):
                raise Forbidden(f"?{name}: this client may not read the graph <{graph:.200}>")
        for name in self._written_graph_variables:
            may_change = rights.may_write if name in self._deleting_variables else rights.may_append
            if not may_change(graph := self._resolve_graph(name, values[name])):
                raise Forbidden(f"?{name}: this client may not write the graph <{graph:.200}>")

    def _resolve_graph(self, name: str, value: object) -> str:
        binding = self._bindings[name]
        text = format_term(binding.value if value is None else value, binding, self.configured.profile.namespaces)
        try:
            return NamedNode(text.removeprefix("<").removesuffix(">")).value
        except ValueError:
            raise MalformedRequest(f"?{name}: a graph needs an absolute IRI, not {text:.200}") from None


@lru_cache(maxsize=256)
def _extend_rights(readable_graphs: GraphSet, writable_graphs: GraphSet, graphs_with_deletions: GraphSet) -> Rights:
    """Return the rights of a trusted update: the caller's, plus appending anywhere and writing where the text deletes.

    A graph into which the update only inserts gains no right to write. Otherwise, an insertion could make retention or
    a history drop data.
    """
    rights = Rights(readable_graphs, None, unite_names(writable_graphs, graphs_with_deletions))
    return ALL_RIGHTS if rights == ALL_RIGHTS else rights


def _load_update(name: str, section: NamedUpdateConfig, config: Config) -> ConfiguredUpdate:
    path = f"updates.{name}"
    if section.update:
        types = dict(section.types)
        for variable, binding in _create_caller_bindings(path, section, section.update).items():
            if variable in types:
                raise InvalidSetting(f"{path}.types", f"the broker fills in ?{variable} for the caller; remove it here")
            types[variable] = binding.datatype or "iri"
        source = InputConfig(update=section.update, types=types)
        return load_configured_update(path, source, config, variables_setting="types")
    profile, update_id = load_configured_update(path, InputConfig(jsap=section.jsap, id=section.id or name), config)
    entry = profile.updates[update_id]
    bindings = {**entry.forced_bindings, **_create_caller_bindings(path, section, entry.sparql)}
    return ConfiguredUpdate(replace(profile, updates={update_id: replace(entry, forced_bindings=bindings)}), update_id)


def _create_caller_bindings(path: str, section: NamedUpdateConfig, sparql: str) -> dict[str, ForcedBinding]:
    """Return the forced bindings for the caller's IRI and name, as far as the section names variables for them."""
    variables = scan_variables(sparql).variable_names()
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
