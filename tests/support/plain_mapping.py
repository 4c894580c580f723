"""Reference implementation of mappings in pure Python, which the Spark implementation must match.

    lines, broken = plain_mapping(rows, mapping)                # one source: broken has (row index, reason)
    lines, broken = map_sources({name: rows}, mapping)          # several: broken has (source name, row index, reason)

Rows are dicts of str, int, float, bool and None, plus dicts and lists for JSON. The code favors readability over speed.
It shares only the plan and the rejection reasons with the engine: Oxigraph validates IRIs, and Python parses times.
"""

from __future__ import annotations

import itertools
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from decimal import Decimal, InvalidOperation
from typing import TYPE_CHECKING, Any

from pyoxigraph import NamedNode

from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.lexical import skolem_iri_prefix
from triplewire.clients.historic.plan import (
    ConstantTerm,
    LookupTableExpression,
    NumberFormat,
    PercentEncoding,
    RowRejectionReason,
    SourceFieldReference,
    StringTemplate,
    TermType,
)

from .plain_moments import moment
from .plain_terms import XSD, RowRejected, encode_template_value, escape_literal, natural, number

if TYPE_CHECKING:
    from triplewire.clients.historic import plan

Row = Mapping[str, Any]
_SCHEME = re.compile(r"[A-Za-z][A-Za-z0-9+.-]*:")
_TAG = re.compile(r"[A-Za-z]{2,3}(-[A-Za-z0-9]{1,8})*|[xXiI](-[A-Za-z0-9]{1,8})+")


def plain_mapping(
    rows: Sequence[Row], mapping: plan.MappingPlan
) -> tuple[set[str], list[tuple[int, RowRejectionReason]]]:
    """Apply a single-source mapping, and return the N-Quads lines (without line endings) and the rejected rows."""
    (source,) = mapping.sources
    lines, broken = map_sources({source.name: rows}, mapping)
    return lines, [(row, reason) for _, row, reason in broken]


def map_sources(
    rows: Mapping[str, Sequence[Row]], mapping: plan.MappingPlan
) -> tuple[set[str], list[tuple[str, int, RowRejectionReason]]]:
    """Apply a mapping to several sources. A rejected row is listed once for each reason."""
    lines: set[str] = set()
    broken: list[tuple[str, int, RowRejectionReason]] = []
    for source in mapping.sources:
        rules = [rule for rule in mapping.rules if rule.source_name == source.name]
        for position, row in enumerate(rows[source.name]):
            if any(_is_missing(row[field.name] or "", values) for field, values in source.drop):
                continue
            reasons: set[RowRejectionReason] = set()
            joined: set[str] = set()
            # Rules with the same `given` succeed or fail together; a join needs the whole row.
            for given in {rule.skip_if_null_fields for rule in rules}:
                evaluation = _RowMapper(row, rows, mapping, set())
                made = [(rule, evaluation.lines(rule)) for rule in rules if rule.skip_if_null_fields == given]
                reasons |= evaluation.reasons
                if not evaluation.reasons:
                    lines |= {line for rule, found in made if rule.join is None for line in found}
                    joined |= {line for rule, found in made if rule.join is not None for line in found}
            if not reasons:
                lines |= joined
            broken += [(source.name, position, reason) for reason in sorted(reasons)]
    return lines, broken


@dataclass
class _RowMapper:
    row: Row
    rows: Mapping[str, Sequence[Row]]
    mapping: plan.MappingPlan
    reasons: set[RowRejectionReason]

    def lines(self, rule: plan.QuadMappingRule) -> list[str]:
        """Return the quads that a rule generates from this row."""
        if any(not self.values(given) for given in rule.skip_if_null_fields):
            return []
        # Missing events are reported, unless this rule itself is broken.
        before, self.reasons = (self.reasons, set())
        parts = [self.terms(rule.subject), self.terms(rule.predicate), self.objects(rule)]
        if rule.graph is not None:
            parts.append(self.terms(rule.graph))
        if rule.rejects_row_on_null_term and not all(parts) and not self.reasons:
            self.reasons.add(RowRejectionReason.MISSING_VALUE)
        self.reasons |= before
        return [f"{' '.join(quad)} ." for quad in itertools.product(*parts)]

    def objects(self, rule: plan.QuadMappingRule) -> list[str]:
        if rule.join is None:
            return self.terms(rule.object)
        found: list[str] = []
        sides = [(self.texts(child), parent) for child, parent in rule.join.child_parent_key_pairs]
        for row in self.rows[rule.join.parent_source_name]:
            other = _RowMapper(row, self.rows, self.mapping, set())
            if all(set(texts) & set(other.texts(parent)) for texts, parent in sides):
                made = other.terms(rule.object)
                found += made if not other.reasons else []
        return found

    def terms(self, term: plan.TermMap) -> list[str]:
        """Return the N-Quads terms that a term map generates, or none if a value is null or invalid."""
        found = []
        for text, datatype in self.typed(term):
            try:
                found += self.written(term, text, datatype)
            except RowRejected as broken:
                self.reasons.add(broken.args[0])
        return found

    def written(self, term: plan.TermMap, text: str, datatype: str | None) -> Iterator[str]:
        if term.type is TermType.IRI:
            yield f"<{self.iri(text, term.base_iri)}>"
        elif term.type is TermType.BLANK:
            yield f"<{skolem_iri_prefix(self.mapping.base_iri)}{encode_template_value(text, PercentEncoding.IRI)}>"
        elif term.language is not None:
            for tag in self.texts(term.language):
                if not _TAG.fullmatch(tag):
                    raise RowRejected(RowRejectionReason.BAD_LANGUAGE_TAG)
                yield f'"{escape_literal(text)}"@{tag}'
        else:
            datatypes = [datatype]
            if term.datatype is not None:
                expression = ConstantTerm(term.datatype) if isinstance(term.datatype, str) else term.datatype
                datatypes = [self.iri(found, term.base_iri) for found in self.texts(expression, PercentEncoding.IRI)]
            for iri in datatypes:
                yield f'"{escape_literal(text)}"' + ("" if iri in (None, f"{XSD}string") else f"^^<{iri}>")

    def iri(self, text: str, base: str | None) -> str:
        full = text if _SCHEME.match(text) else (base or self.mapping.base_iri) + text
        try:
            return NamedNode(full).value
        except ValueError:
            raise RowRejected(RowRejectionReason.BAD_IRI) from None

    def typed(self, term: plan.TermMap) -> list[tuple[str, str | None]]:
        """Evaluate a term map's expression into texts, each with the datatype from the source or the conversion."""
        if not isinstance(term.expression, SourceFieldReference):
            encoding = term.percent_encoding if term.type is TermType.IRI else PercentEncoding.NONE
            return [(text, None) for text in self.texts(term.expression, encoding)]
        datatype = term.datatype if isinstance(term.datatype, str) else None
        return self.read(term.expression, term.value_format or term.expression.value_format, datatype)

    def texts(self, expression: plan.MappingExpression, encoding: PercentEncoding = PercentEncoding.NONE) -> list[str]:
        """Evaluate an expression into one text for each combination of its values."""
        if isinstance(expression, ConstantTerm):
            return [expression.value]
        if isinstance(expression, SourceFieldReference):
            return [text for text, _ in self.read(expression, expression.value_format, None)]
        if isinstance(expression, LookupTableExpression):
            table = dict(expression.table)
            names = self.texts(expression.key)
            if any(name not in table for name in names):
                self.reasons.add(RowRejectionReason.UNKNOWN_NAME)
            return [table[name] for name in names if name in table]
        parts = [
            [part] if isinstance(part, str) else [encode_template_value(text, encoding) for text in self.texts(part)]
            for part in expression.parts
        ]
        return ["".join(chosen) for chosen in itertools.product(*parts)]

    def read(
        self, reference: SourceFieldReference, reading: plan.ValueFormat | None, datatype: str | None
    ) -> list[tuple[str, str | None]]:
        found: list[tuple[str, str | None]] = []
        for value in self.values(reference):
            try:
                if reading is None:
                    found.append(natural(value))
                elif isinstance(reading, NumberFormat):
                    found.append(number(value, reading, datatype))
                else:
                    found.append((moment(value, self.apply_row_zone(reading)), datatype or f"{XSD}dateTime"))
            except RowRejected as broken:
                self.reasons.add(broken.args[0])
        return found

    def apply_row_zone(self, reading: plan.TimeFormat) -> plan.TimeFormat:
        if reading.zone_field is None:
            return reading
        (name,) = self.texts(reading.zone_field)
        return replace(reading, zone=dict(reading.zone_names).get(name, name))

    def values(self, reference: SourceFieldReference) -> list[Any]:
        """Return the non-null values that a reference selects."""
        if reference.concatenated_parts:
            parts = [[part] if isinstance(part, str) else self.texts(part) for part in reference.concatenated_parts]
            return ["".join(chosen) for chosen in itertools.product(*parts)]
        if not reference.json_path_steps:
            if reference.name not in self.row:
                raise SourceError(f"there is no column {reference.name!r}")
            value = self.row[reference.name]
            return [] if value is None or _is_missing(value, reference.missing_value_markers) else [value]
        values: list[Any] = [self.row]
        for step in reference.json_path_steps:
            values = [found for value in values for found in _apply_path_step(value, step)]
        return [
            value for value in values if value is not None and not _is_missing(value, reference.missing_value_markers)
        ]


def _is_missing(value: Any, missing: tuple[str, ...]) -> bool:
    """Return whether a value marks missing data: a marker word in any case, an equal number, or the source's NaN."""
    if not missing or isinstance(value, bool | dict | list):
        return False
    text = str(value).strip(" \t\r\n\u00a0").lower()
    if value != value or text in [code.lower() for code in missing]:  # noqa: PLR0124 - NaN differs from itself
        return True
    try:
        number = Decimal(text.replace(",", "."))
        return any(number == Decimal(code) for code in missing if re.fullmatch(r"[+-]?[0-9.]*[0-9][0-9.]*", code))
    except InvalidOperation:
        return False


def _apply_path_step(value: Any, step: str | int | None) -> list[Any]:
    if step is None:
        return value if isinstance(value, list) else list(value.values()) if isinstance(value, dict) else []
    if isinstance(step, int):
        return value[step : step + 1] if isinstance(value, list) else []
    return [value[step]] if isinstance(value, dict) and step in value else []


__all__ = ["StringTemplate", "map_sources", "plain_mapping"]
