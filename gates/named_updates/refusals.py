"""The setting `refuse` of a named update: loading and checking each pattern, and filling in the values of a call."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace

from triplewire.broker.config import Config
from triplewire.broker.errors import InvalidSetting, ProfileError, QueryTooComplex, RequestError, SparqlSyntaxError
from triplewire.broker.model import Refusal
from triplewire.broker.sparql import tree
from triplewire.broker.sparql.lexer import tokens
from triplewire.broker.sparql.prologue import end_of_declarations
from triplewire.broker.update.refusal_patterns import find_negated_optional_variables
from triplewire.broker.update.refusals import build_trial_update, check_rewriting
from triplewire.gates.connectors.conversion.binder import UpdateBinder
from triplewire.gates.connectors.conversion.configured_update import ConfiguredUpdate, check_example_syntax
from triplewire.jsap.check_entries import make_sample_binding_values
from triplewire.jsap.variable_scan import scan_variables

from .text_checks import TextUsage, check_text


class RefusalTemplate:
    """One entry of `refuse`. Its pattern has the prefixes and the values of `update`.

    Attributes:
        usage: How the pattern uses graphs and values.

    Raises:
        InvalidSetting: The pattern is invalid or unsafe. The error names `setting`.
    """

    def __init__(
        self,
        reason: str,
        pattern: str,
        *,
        update: ConfiguredUpdate,
        optional_names: Collection[str],
        setting: str,
        config: Config,
    ) -> None:
        self._reason = reason
        entry = update.profile.updates[update.id]
        variables = scan_variables(pattern).variable_names()
        self._bindings = {name: binding for name, binding in entry.forced_bindings.items() if name in variables}
        self._free_variables = variables - self._bindings.keys()
        declarations = " ".join(token.text for token in tokens(entry.sparql[: end_of_declarations(entry.sparql)]))
        entry = replace(entry, sparql=build_trial_update(declarations, pattern), forced_bindings=self._bindings)
        trial = ConfiguredUpdate(replace(update.profile, updates={update.id: entry}), update.id)
        try:
            _check_braces(pattern)
            self.usage = check_text(trial, config.sparql, optional_names)
            check_example_syntax(trial, config)
            _check_variables_can_be_bound(*self.usage.where_clauses)
        except SparqlSyntaxError as error:
            raise InvalidSetting(setting, f"{reason!r}: {error.reason or error}") from error
        except (ValueError, ProfileError, RequestError, SyntaxError) as error:
            raise InvalidSetting(setting, f"{reason!r}: {error}") from error
        self._binder = UpdateBinder(*trial)
        self._trial = trial

    def describe_mistakes(self, update_usage: TextUsage, config: Config) -> Iterator[str]:
        """Describe each mistake that would keep the pattern from doing its job."""
        start = repr(self._reason)
        caller_variables = {"me", "caller", *(section.caller.removeprefix("?") for section in config.updates.values())}
        for name in sorted(caller_variables & self._free_variables):
            yield f'{start} has ?{name}, which matches anyone; set caller = "{name}", or else rename the variable'
        reads_other_graph = update_usage.replaces_default_graph and not config.sparql.union_default_graph
        if reads_other_graph and any(map(_reads_default_graph, self.usage.where_clauses)):
            yield (
                f"{start} reads the default graph, because the update's WITH or USING does not apply to it; "
                "add GRAPH to the pattern, or else use GRAPH in the update"
            )
        for name in sorted(set().union(*map(find_negated_optional_variables, self.usage.where_clauses))):
            yield (
                f"{start} tests !BOUND(?{name}) after an OPTIONAL with a comparison, so a call can pass if that "
                "comparison fails; use FILTER NOT EXISTS"
            )
        if self._is_too_complex_to_rewrite(config):
            yield (
                f"{start} is too complex for the check for failed comparisons, so a call can pass if one fails; "
                "split it into several rules"
            )

    def _is_too_complex_to_rewrite(self, config: Config) -> bool:
        profile, update_id = self._trial
        values = make_sample_binding_values(profile.updates[update_id], profile.namespaces)
        try:
            check_rewriting(profile.update(update_id, values), config.sparql, config.limits)
        except (ProfileError, RequestError) as error:  # for any other error, the examples are at fault
            return isinstance(error, QueryTooComplex)
        return False

    def bind(self, values: Mapping[str, object]) -> Refusal:
        """Fill in the values of a call. Raise `ValueError` if one is invalid."""
        return Refusal(self._reason, self._binder.bind({name: values[name] for name in self._bindings}).sparql)


def _reads_default_graph(node: tree.TreeNode) -> bool:
    if isinstance(node, tree.NamedGraphPattern | tree.Service):
        return False
    return isinstance(node, tree.TriplesBlock) or any(map(_reads_default_graph, tree.children_of(node)))


def _check_braces(pattern: str) -> None:
    depth = 0
    for token in tokens(pattern):
        depth += (token.text == "{") - (token.text == "}")
        if depth < 0:
            raise ValueError("the pattern has a closing brace without an opening one")


def _check_variables_can_be_bound(where: tree.GroupGraphPattern) -> None:
    """Refuse a variable that is used only in expressions, and so is never bound.

    Its name is probably misspelled, and a FILTER that uses it would let every call pass.
    """
    used: set[str] = set()
    bound: set[str] = set()
    for node in tree.walk(where):
        if isinstance(node, tree.Variable):
            used.add(node.name)
        elif isinstance(node, tree.GroupGraphPattern):
            bound |= tree.variables_in_scope(node)
        elif isinstance(node, tree.Select):
            bound.update(column.variable for column in node.columns_and_named_group_keys)
    if unbound := used - bound:
        raise ValueError(f"?{min(unbound)} gets no value; add it to `types`, or bind it in this pattern")
