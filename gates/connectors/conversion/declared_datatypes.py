"""The properties whose values an update of the settings declares with a derived datatype, such as `xsd:int`."""

from __future__ import annotations

from collections.abc import Collection, Iterator

from triplewire.broker.config import Config
from triplewire.broker.errors import ProfileError, RequestError
from triplewire.broker.sparql import tree
from triplewire.broker.sparql.parser import parse_group_pattern
from triplewire.broker.update.operations import InsertOrDeleteDataOperation, ModifyOperation, parse_operations
from triplewire.broker.update.templates import QuadTemplate, TemplateVariable
from triplewire.broker.values.xsd import BASE_BY_DERIVED_DATATYPE
from triplewire.jsap.terms import expand_iri

from .configured_update import (
    PLACEHOLDER_IRI_PREFIX,
    ConfiguredUpdate,
)


def list_derived_datatypes(update: ConfiguredUpdate, config: Config) -> Iterator[tuple[str, str, str]]:
    """Yield each variable with a derived datatype, that datatype, and a predicate whose object the variable is."""
    for variable, binding in update.profile.updates[update.id].forced_bindings.items():
        datatype = expand_iri(binding.datatype, update.profile.namespaces) if binding.datatype else ""
        if datatype in BASE_BY_DERIVED_DATATYPE:
            for predicate in _list_predicates(update, variable, config):
                yield variable, datatype, predicate


def _list_predicates(update: ConfiguredUpdate, variable: str, config: Config) -> Iterator[str]:
    """Yield the constant predicates of which a declared variable is the object, in a pattern or a template."""
    placeholder = f"<{PLACEHOLDER_IRI_PREFIX}{variable}>"
    try:
        sparql = update.build_with_placeholders().sparql
        operations = parse_operations(sparql, config.sparql.prefixes, config.sparql.base_iri)
    except (ProfileError, RequestError):  # a profile's update may be valid only with certain values
        return
    for operation in operations:
        if isinstance(operation, InsertOrDeleteDataOperation):
            yield from _list_predicates_of_template(operation.quad_template, {placeholder})
        elif isinstance(operation, ModifyOperation):
            nodes = list(tree.walk(parse_group_pattern(operation.where_text).syntax_tree, services=False))
            objects = {placeholder, *_list_aliases(nodes, placeholder)}
            for node in nodes:
                if isinstance(node, tree.TriplesBlock):
                    yield from _list_predicates_of_block(node, objects)
            for template in operation.templates:
                yield from _list_predicates_of_template(template, objects)


def _list_aliases(nodes: list[tree.TreeNode], placeholder: str) -> Iterator[str]:
    """Yield the variables to which BIND or VALUES gives the value of a placeholder."""
    for node in nodes:
        match node:
            case tree.Bind(tree.Term(constant), name) if constant.text == placeholder:
                yield name
            case tree.Values(rows=list(rows)):
                yield from (name for row in rows for name, term in row.items() if _get_text(term) == placeholder)


def _list_predicates_of_block(block: tree.TriplesBlock, objects: Collection[str]) -> Iterator[str]:
    for triple in block.triple_patterns:
        for _, path, object_ in tree.split_sequence_path(triple, tree.unused_blank_nodes()):
            if _get_text(object_) in objects:
                yield from (predicate.text for predicate in tree.list_predicates(path) if predicate is not None)


def _list_predicates_of_template(template: QuadTemplate, objects: Collection[str]) -> Iterator[str]:
    for _, predicate, object_, _ in template.quads:
        text = object_.name if isinstance(object_, TemplateVariable) else str(object_)
        if text in objects and not isinstance(predicate, TemplateVariable):
            yield str(predicate)


def _get_text(node: tree.SubjectOrObject) -> str:
    """Return the text of a constant, or the name of a variable."""
    return node.text if isinstance(node, tree.Constant) else str(node)
