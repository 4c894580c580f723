"""One named update: checking its text and its refusals, and building an `Update` for each call."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from functools import lru_cache
from typing import Any

from pyoxigraph import NamedNode

from triplewire.broker.config import Config, NamedUpdateConfig
from triplewire.broker.config.problems import ProblemCollector
from triplewire.broker.errors import Forbidden, InvalidSetting, MalformedRequest, ProfileError, RequestError
from triplewire.broker.model import Update
from triplewire.broker.rights import ALL_RIGHTS, Access, GraphSet, Rights, unite_names
from triplewire.broker.security.callers import CallerIris, get_caller_name
from triplewire.broker.sparql.mistakes import Findings
from triplewire.broker.sparql.unbound_variables import describe_unbound_variables
from triplewire.gates.connectors.conversion.binder import UpdateBinder
from triplewire.jsap.forced_bindings import format_similar_or_all_names_hint
from triplewire.jsap.terms import format_term

from .loading import load_update
from .refusals import RefusalTemplate
from .text_checks import TextUsage, check_text, restore_variables
from .value_uses import find_compared_values, find_matched_values
from .values import Cardinality, ValueType, parse_values, split_type_name


class NamedUpdate:
    """An update that is defined in the settings, with the types of its values.

    Attributes:
        configured: The text, with a forced binding for each value and for the caller.
        optional_variables: The names of the variables whose type ends with `?` or `*`.
        writes_own_graph: Whether the update writes to the caller's own graph.
        warnings: The warnings about likely mistakes in the section.

    Raises:
        ConfigError: The section is invalid.
    """

    def __init__(self, name: str, section: NamedUpdateConfig, config: Config) -> None:
        path = f"updates.{name}"
        self._name = name
        self._caller_variable = section.caller.removeprefix("?")
        self._caller_name_variable = section.caller_name.removeprefix("?")
        self.configured = load_update(name, section, config)
        profile = self.configured.profile
        self._bindings = profile.updates[self.configured.id].forced_bindings
        cardinalities = {variable: split_type_name(type_name)[1] for variable, type_name in section.types.items()}
        optional = [variable for variable, cardinality in cardinalities.items() if cardinality is not Cardinality.ONE]
        self.optional_variables = optional
        try:
            usage = check_text(self.configured, config.sparql, optional)
            self._refusals = [
                RefusalTemplate(
                    *entry, update=self.configured, optional_names=optional, setting=f"{path}.refuse", config=config
                )
                for entry in section.refuse.items()
            ]
            usages = [usage, *(refusal.usage for refusal in self._refusals)]
            compared = {name for each in usages for where in each.where_clauses for name in find_compared_values(where)}
            self._types = {
                variable: ValueType(
                    binding,
                    profile.namespaces,
                    cardinalities.get(variable, Cardinality.ONE),
                    is_compared=variable in compared,
                )
                for variable, binding in self._bindings.items()
                if variable not in {self._caller_variable, self._caller_name_variable}
            }
        except (ValueError, ProfileError, RequestError, SyntaxError) as error:
            raise InvalidSetting(f"{path}.{'update' if section.update else 'jsap'}", str(error)) from error
        self._read_graph_variables = {name for each in usages for name in each.read_variables} - {self._caller_variable}
        self._written_graph_variables = usage.written_variables - {self._caller_variable}
        self.writes_own_graph = self._caller_variable in usage.written_variables
        self._deleting_variables = usage.deleting_variables
        self._graphs_with_deletions = usage.graphs_with_deletions
        self._binder = UpdateBinder(*self.configured)
        self.warnings = [
            f"{path} compares ?{variable}, but a comparison fails if only one of two times has a zone; "
            "use the type xsd:dateTimeStamp, which requires a zone"
            for variable, value_type in self._types.items()
            if value_type.may_compare_times_without_zone
        ]
        problems = ProblemCollector()
        reasons = self._describe_matched_times()
        for refusal in self._refusals:
            reasons += refusal.describe_mistakes(usage, config)
            reasons += _describe_query_mistakes(refusal.usage)
        for reason in reasons:
            problems.add(InvalidSetting(f"{path}.refuse", reason))
        if not config.store.query_endpoint:  # a remote store has a dialect of its own
            reasons = _describe_query_mistakes(usage)
            for where in usage.where_clauses:
                reasons += describe_unbound_variables(where)
            for reason in reasons:
                problems.add(InvalidSetting(f"{path}.{'update' if section.update else 'jsap'}", reason))
        problems.raise_if_any()

    def _describe_matched_times(self) -> list[str]:
        """Describe each time that a refusal looks up with a triple pattern."""
        clauses = [where for refusal in self._refusals for where in refusal.usage.where_clauses]
        matched = {variable for where in clauses for variable in find_matched_values(where)}
        return [
            f"?{variable} is in a triple pattern, which does not match the same time in another zone; "
            f"compare it instead, as with FILTER(?stored = ?{variable})"
            for variable, value_type in self._types.items()
            if variable in matched and value_type.is_instant
        ]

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
            if self._refusals:
                update = replace(update, refusals=tuple([refusal.bind(values) for refusal in self._refusals]))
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
            try:
                values[name] = value_type.narrow(members.get(name))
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


def _describe_query_mistakes(usage: TextUsage) -> list[str]:
    return [restore_variables(mistake.message) for mistake in Findings(usage.where_clauses).list_mistakes()]


@lru_cache(maxsize=256)
def _extend_rights(readable_graphs: GraphSet, writable_graphs: GraphSet, graphs_with_deletions: GraphSet) -> Rights:
    """Return the rights of a trusted update: the caller's, plus appending anywhere and writing where the text deletes.

    A graph into which the update only inserts gains no right to write. Otherwise, an insertion could make retention or
    a history drop data.
    """
    rights = Rights(readable_graphs, None, unite_names(writable_graphs, graphs_with_deletions))
    return ALL_RIGHTS if rights == ALL_RIGHTS else rights
