"""Values that an element may lack, whose entry in `types` ends with a question mark.

Without its value, such a variable stays unbound. So the update leaves out the triples that have the variable (SPARQL
1.1 Update, 3.1.3), and BOUND and COALESCE can test for it.
"""

from __future__ import annotations

from collections.abc import Collection
from collections.abc import Set as AbstractSet

from triplewire.broker.config import SparqlConfig
from triplewire.broker.errors import InvalidSetting, ProfileError, RequestError
from triplewire.broker.sparql import tree
from triplewire.broker.sparql.parser import parse_update
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.update.operations import ModifyOperation, parse_operations
from triplewire.broker.update.templates import TemplateVariable
from triplewire.jsap.variable_scan import VariableRole, scan_variables

from .configured_update import ConfiguredUpdate

_ROLES_OF_UNBOUND_VARIABLES = {VariableRole.ORDINARY_TERM, VariableRole.BOUND_ARGUMENT}


def check_optional_values(
    path: str, configured: ConfiguredUpdate, names: Collection[str], config: SparqlConfig
) -> None:
    """Raise `InvalidSetting` if the update would be invalid without one of the values, or would match anything."""
    text = configured.profile.updates[configured.id].sparql
    for name in names:
        setting = f"{path}.types.{name}"
        for use in scan_variables(text).variable_uses:
            if use.name == name and use.role not in _ROLES_OF_UNBOUND_VARIABLES:
                raise InvalidSetting(
                    setting, f"?{name} may be unbound, so it cannot be {use.role.value}; use it like any other variable"
                )
        try:
            example = configured.build_with_placeholders({name})
            operations = parse_update(example.sparql, Prologue.get_cached(config.base_iri, config.prefixes)).syntax_tree
        except (ProfileError, RequestError, SyntaxError) as error:
            raise InvalidSetting(
                setting, f"?{name} may be unbound, which DATA does not allow; write INSERT {{ … }} WHERE {{}}"
            ) from error
        for operation in operations:
            if isinstance(operation, tree.ModifyUpdate) and name in _list_matched_variables(operation.where):
                raise InvalidSetting(
                    setting, f"without a value, ?{name} would match anything in WHERE; compare it in a FILTER instead"
                )


def _list_matched_variables(where: tree.GroupGraphPattern) -> set[str]:
    patterns = (node for node in tree.walk(where) if isinstance(node, tree.TriplesBlock | tree.NamedGraphPattern))
    return set().union(*map(tree.variables_in_scope, patterns))


def writes_nothing_without(configured: ConfiguredUpdate, absent: AbstractSet[str], config: SparqlConfig) -> bool:
    """Return whether each triple that the update would insert or delete has one of the `absent` variables."""
    unbound = set(map(TemplateVariable, absent))
    example = configured.build_with_placeholders(absent)
    return all(
        isinstance(operation, ModifyOperation)
        and not any(unbound.isdisjoint(quad) for template in operation.templates for quad in template.quads)
        for operation in parse_operations(example.sparql, config.prefixes, config.base_iri)
    )
