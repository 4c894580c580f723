"""The text that identifies a mapping plan. Manifests and import logs store its hash, so the text must never change.

The text has the form of Python's `repr`, from which releases before 2.0 took it. Its names are spelled out here, so
that classes and fields can be renamed. A new field that changes the quads goes into `optional`, which is written only
if the field is set.
"""

from __future__ import annotations

from typing import Final

from . import plan

_TERM_TYPES: Final = {
    plan.TermType.IRI: "<TermType.IRI: 'iri'>",
    plan.TermType.BLANK: "<TermType.BLANK: 'blank'>",
    plan.TermType.LITERAL: "<TermType.LITERAL: 'literal'>",
}
_PERCENT_ENCODINGS: Final = {
    plan.PercentEncoding.IRI: "<PercentEncoding.IRI: 'iri'>",
    plan.PercentEncoding.URI: "<PercentEncoding.URI: 'uri'>",
    plan.PercentEncoding.NONE: "<PercentEncoding.NONE: 'none'>",
}


def serialize_plan(value: object) -> str:
    """Return the text of a plan, or of a part of a plan.

    Raises:
        TypeError: The value has a type for which no text is defined.
    """
    match value:
        case plan.TermType():
            return _TERM_TYPES[value]
        case plan.PercentEncoding():
            return _PERCENT_ENCODINGS[value]
        case None | str() | int():
            return repr(value)
        case tuple():
            return f"({', '.join(map(serialize_plan, value))}{',' if len(value) == 1 else ''})"
    text = _serialize_structure(value) or _serialize_expression(value) or _serialize_format(value)
    if not text:
        raise TypeError(f"{type(value).__name__} is not a part of a plan")
    return text


def _format_record(name: str, optional: dict[str, object] | None = None, /, **fields: object) -> str:
    fields |= {key: value for key, value in (optional or {}).items() if value}
    return f"{name}({', '.join(f'{key}={serialize_plan(value)}' for key, value in fields.items())})"


def _serialize_structure(value: object) -> str:
    match value:
        case plan.MappingPlan():
            return _format_record("MappingPlan", sources=value.sources, rules=value.rules, base_iri=value.base_iri)
        case plan.MappingSource():
            return _format_record(
                "MappingSource",
                {"sheets": value.sheets, "each": value.each},
                name=value.name,
                path=value.path,
                format=value.format,
                iterator=value.iterator,
                delimiter=value.delimiter,
                quote=value.quote,
                encoding=value.encoding,
                header=value.header,
                multiline=value.multiline,
                nulls=value.nulls,
                columns=value.columns,
                trim_cells=value.trim_cells,
                skip_lines=value.skip_lines,
                options=value.options,
                keep=value.keep,
                drop=value.drop,
            )
        case plan.QuadMappingRule():
            return _format_record(
                "QuadMappingRule",
                source_name=value.source_name,
                subject=value.subject,
                predicate=value.predicate,
                object=value.object,
                graph=value.graph,
                join=value.join,
                rejects_row_on_null_term=value.rejects_row_on_null_term,
                skip_if_null_fields=value.skip_if_null_fields,
            )
        case plan.SourceJoin():
            return _format_record(
                "SourceJoin",
                parent_source_name=value.parent_source_name,
                child_parent_key_pairs=value.child_parent_key_pairs,
            )
        case plan.TermMap():
            return _format_record(
                "TermMap",
                expression=value.expression,
                type=value.type,
                datatype=value.datatype,
                language=value.language,
                value_format=value.value_format,
                base_iri=value.base_iri,
                percent_encoding=value.percent_encoding,
            )
    return ""


def _serialize_expression(value: object) -> str:
    match value:
        case plan.ConstantTerm():
            return _format_record("ConstantTerm", value=value.value)
        case plan.StringTemplate():
            return _format_record("StringTemplate", parts=value.pieces)
        case plan.LookupTableExpression():
            return _format_record("LookupTableExpression", key=value.key, table=value.table)
        case plan.SourceFieldReference():
            name = "SourceFieldReference"
            fields: dict[str, object] = {
                "name": value.name,
                "json_path_steps": value.json_path_segments,
                "value_format": value.value_format,
                "concatenated_parts": value.concatenated_pieces,
                "missing_value_markers": value.missing_value_markers,
            }
            if isinstance(value, plan.FilteredField):
                name = "FilteredField"
                fields |= {"key": value.key, "names": value.names}
            return _format_record(name, {"is_trimmed": value.is_trimmed}, **fields)
    return ""


def _serialize_format(value: object) -> str:
    match value:
        case plan.NumberFormat():
            return _format_record(
                "MixedFormat" if isinstance(value, plan.MixedFormat) else "NumberFormat",
                {"offset": value.offset},
                decimal_separator=value.decimal_separator,
                thousands_separator=value.thousands_separator,
                scale_factor=value.scale_factor,
                suffix=value.suffix,
            )
        case plan.StateFormat():
            return _format_record("StateFormat", on=value.on, off=value.off)
        case plan.TimeFormat():
            return _format_record(
                "TimeFormat",
                {"is_second_hour": value.repeated_hour == "second"},
                formats=value.formats,
                zone=value.zone,
                zone_field=value.zone_field,
                zone_names=value.zone_names,
                first_year=value.first_year,
            )
        case plan.GeometryFormat():
            return _format_record("GeometryFormat", first_axis=value.first_axis)
    return ""
