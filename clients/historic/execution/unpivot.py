"""Merges the rules of similar value columns, so that Spark's plan does not grow with the width of a file.

A wide file has one group of rules for each value column. The groups differ only in that column and in a few constants,
such as the property and the unit. Building, planning and compiling an expression tree for each group takes longer than
mapping a small file. So groups of the same *shape* become one group, whose differences are `UnpivotedField` and
`UnpivotedText`. Each source row is then repeated with the positions 0, 1, ..., and these two select their entry for the
position. Past its last entry a field is null, which skips its group. The remaining rules apply at position 0 only.

Cells that do not depend on the position, such as the time, are converted before the row is repeated. A row can be
rejected at several positions; `quarantine.merge_rejections` makes one entry of them.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Hashable, Sequence
from dataclasses import dataclass, replace
from typing import Final, cast

from triplewire.clients.common_prefix import find_common_prefix
from triplewire.clients.historic.lexical import IRI_PATTERN
from triplewire.clients.historic.plan import (
    ConstantTerm,
    LookupTableExpression,
    MappingPlan,
    QuadMappingRule,
    SourceFieldReference,
    StringTemplate,
    TermMap,
    TermType,
)
from triplewire.clients.historic.sources.table import SourceTable

POSITION_COLUMN: Final = "_position"


@dataclass(frozen=True, slots=True)
class UnpivotedField(SourceFieldReference):
    """A reference to a different source field at each position. All the fields have the same type."""

    fields: tuple[SourceFieldReference, ...] = ()


@dataclass(frozen=True, slots=True)
class UnpivotedText(SourceFieldReference):
    """A constant part of a template that differs at each position. Like any such part, it is not percent-encoded."""

    texts: tuple[str, ...] = ()


_FIRST_POSITION_ONLY: Final = UnpivotedText("first", texts=("",))


def unpivot_value_columns(table: SourceTable, mapping: MappingPlan) -> MappingPlan:
    """Return a plan that gives the same quads for `table`, with one group of rules for all similar value columns."""
    groups: dict[tuple[SourceFieldReference, ...], list[QuadMappingRule]] = defaultdict(list)
    for rule in mapping.rules:
        if rule.source_name == table.mapping_source.name:
            if rule.join is not None:
                return mapping
            groups[rule.skip_if_null_fields].append(rule)
    groups_by_shape: dict[Hashable, list[list[QuadMappingRule]]] = defaultdict(list)
    for group in groups.values():
        groups_by_shape[_describe_group_shape(table, group)].append(group)
    if len(groups_by_shape) == len(groups):
        return mapping
    return replace(
        mapping, rules=tuple(rule for similar in groups_by_shape.values() for rule in _merge_groups(similar))
    )


def _describe_group_shape(table: SourceTable, group: Sequence[QuadMappingRule]) -> Hashable:
    """Return a key that is equal for the groups of rules that can be merged."""
    fields = group[0].skip_if_null_fields
    if (
        len(fields) != 1
        or fields[0].concatenated_pieces
        or fields[0].value_format
        or None in fields[0].json_path_segments
    ):
        return fields
    return table.resolve_field_reference(fields[0])[1], tuple(
        (
            _describe_term_shape(rule.subject, fields[0]),
            rule.predicate,
            _describe_term_shape(rule.object, fields[0]),
            rule.graph,
            rule.rejects_row_on_null_term,
            rule.is_reading,
        )
        for rule in group
    )


def _describe_term_shape(term: TermMap, value: SourceFieldReference) -> Hashable:
    expression = term.expression
    settings = replace(term, expression=ConstantTerm(""))
    if expression == value:
        return settings, "value"
    if isinstance(expression, StringTemplate):
        return settings, tuple(None if isinstance(part, str) else part for part in expression.pieces)
    if (
        isinstance(expression, ConstantTerm)
        and term.type is TermType.IRI
        and re.fullmatch(IRI_PATTERN, expression.value)
    ):
        return settings, "constant"
    return term


def _merge_groups(groups: Sequence[Sequence[QuadMappingRule]]) -> list[QuadMappingRule]:
    if len(groups) == 1:
        return [
            replace(rule, skip_if_null_fields=(*rule.skip_if_null_fields, _FIRST_POSITION_ONLY)) for rule in groups[0]
        ]
    fields = tuple(group[0].skip_if_null_fields[0] for group in groups)
    value = UnpivotedField(fields[0].name, fields=fields)
    return [
        replace(
            rules[0],
            subject=_merge_terms([rule.subject for rule in rules], value),
            object=_merge_terms([rule.object for rule in rules], value),
            skip_if_null_fields=(value,),
        )
        for rules in zip(*groups, strict=True)
    ]


def _merge_terms(terms: Sequence[TermMap], value: UnpivotedField) -> TermMap:
    if len(set(terms)) == 1:
        return terms[0]
    if isinstance(terms[0].expression, SourceFieldReference):
        return replace(terms[0], expression=value)
    expressions = cast("list[ConstantTerm | StringTemplate]", [term.expression for term in terms])
    templates = [(each.value,) if isinstance(each, ConstantTerm) else each.pieces for each in expressions]
    parts: list[str | SourceFieldReference | LookupTableExpression] = []
    for variants in zip(*templates, strict=True):
        if len(set(variants)) == 1:
            parts.append(variants[0])
            continue
        texts = cast("tuple[str, ...]", variants)
        # A constant start usually proves that the IRI is valid, which saves a check in each row.
        prefix = find_common_prefix(texts)
        parts += [prefix, UnpivotedText("text", texts=tuple(text.removeprefix(prefix) for text in texts))]
    return replace(terms[0], expression=StringTemplate(tuple(parts)))
