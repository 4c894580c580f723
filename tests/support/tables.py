"""Helpers that read a whole source with Spark and return its rows with their positions."""

from __future__ import annotations

import json
from pathlib import PurePosixPath
from typing import NamedTuple

from pyspark.sql import functions as F

from triplewire.clients.historic.parts.quarantine import add_line_numbers
from triplewire.clients.historic.plan import (
    ConstantTerm,
    MappingPlan,
    MappingSource,
    QuadMappingRule,
    SourceFieldReference,
    StringTemplate,
    TermMap,
    TermType,
)
from triplewire.clients.historic.sources.sources import open_source_table


class SourceRow(NamedTuple):
    """Source row with its file name, line number, cells (None if the row is malformed), error and raw text."""

    file: str
    line: int
    row: object
    fault: str | None
    raw: str


def read_source_rows(spark, path, format_, **more):
    """Read all rows of a source except headers, ordered by file and line."""
    table = open_source_table(spark, MappingSource("s", str(path), format_, **more))
    frame = add_line_numbers(table.dataframe, table).withColumn(
        "cells", F.to_json("row", {"ignoreNullFields": "false"})
    )
    rows = [
        SourceRow(
            PurePosixPath(row.file).name,
            row.line,
            None if row.fault or row.cells is None else json.loads(row.cells),
            row.fault,
            row.raw,
        )
        for row in frame.select("file", "line", "cells", "fault", "raw").collect()
    ]
    return sorted(rows, key=lambda row: (row.file, row.line))


def read_source_cells(spark, path, format_, **more):
    """Read the cells of a valid source, without the further Spark jobs that number the lines."""
    rows = open_source_table(spark, MappingSource("s", str(path), format_, **more)).dataframe
    rows = rows.select("fault", F.to_json("row", {"ignoreNullFields": "false"})).collect()
    assert not any(fault for fault, _ in rows)
    return [json.loads(cells) for _, cells in rows]


BY_NUMBER = ("http://e/", SourceFieldReference("n"))


def literals(*names, subject=BY_NUMBER, source="s"):
    """Build one rule per column or path that emits the value as a naturally typed literal of `urn:NAME`."""
    made = TermMap(StringTemplate(subject), TermType.IRI)
    return tuple(
        QuadMappingRule(
            source,
            made,
            TermMap(
                ConstantTerm(f"urn:{name.name if isinstance(name, SourceFieldReference) else name}"),
                TermType.IRI,
            ),
            TermMap(
                name if isinstance(name, SourceFieldReference) else SourceFieldReference(name),
                TermType.LITERAL,
            ),
        )
        for name in names
    )


def mapping_of(path, format_, *rules, **more):
    """Build a mapping with a single source named `s`."""
    return MappingPlan((MappingSource("s", str(path), format_, **more),), rules, "http://base/")
