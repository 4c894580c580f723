"""N-Triples and N-Quads as sources. No rules apply; each line is parsed, validated and serialized in canonical form.

A blank node becomes an IRI that consists of the file name and the node's label (RDF 1.1 Concepts 3.5), so
that loading twice changes nothing. The file name is relative to the source's directory.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final
from urllib.parse import quote

import pyarrow as pa
from pyoxigraph import BlankNode, NamedNode, Quad, RdfFormat, parse, serialize
from pyspark.sql import DataFrame, SparkSession
from pyspark.sql import functions as F  # noqa: N812

from triplewire.clients.historic.lexical import skolem_iri_prefix
from triplewire.clients.historic.plan import MappingSource, RejectionReason
from triplewire.clients.historic.sources.files import (
    estimate_total_bytes,
    find_base_path,
    list_files,
    read_text_lines,
    relative_file_path,
)
from triplewire.clients.historic.sources.table import BLOCK, FAULT, FILE, RAW, ROW, ROW_INDEX, SourceTable
from triplewire.clients.historic.spark.session import map_in_arrow

from .execution import build_rejection_json
from .records import LINE, records_from_lines

RDF_FORMATS: Final = frozenset(("ntriples", "nquads"))


def read_rdf_table(spark: SparkSession, source: MappingSource) -> SourceTable:
    """Return a table of the lines of all files of an RDF source, without blank lines and comments.

    Raises:
        SourceError: The source has no files.
    """
    files = list_files(spark, source.path)
    fault = F.when(~F.is_valid_utf8("value"), RejectionReason.BAD_ENCODING.value)
    frame = read_text_lines(spark, files, F.make_valid_utf8("value").alias(RAW), fault.alias(FAULT))
    text = F.btrim(F.col(RAW))
    rows = frame.where((text != "") & ~text.startswith("#"))
    rows = rows.withColumn(ROW, F.struct(RAW))
    return SourceTable(
        source, rows, frame.select(FILE, BLOCK, ROW_INDEX), estimated_bytes=estimate_total_bytes(spark, files)
    )


def build_rdf_records(table: SourceTable, base_iri: str) -> DataFrame:
    """Return one record for each line: the quad in canonical form, or a rejected row."""
    blank_node_prefix = skolem_iri_prefix(base_iri)
    base = find_base_path(table.frame.sparkSession, table.source.path)

    def parse_batches(batches: Iterator[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
        for batch in batches:
            columns = (batch[name].to_pylist() for name in (FILE, RAW, FAULT))
            quads = [
                None
                if fault
                else _canonicalize_line(
                    text, f"{blank_node_prefix}{quote(relative_file_path(base, uri), safe='')}-"
                )
                for uri, text, fault in zip(*columns, strict=True)
            ]
            yield batch.append_column("quad", pa.array(quads, pa.string()))

    rows = table.frame.select(FILE, BLOCK, ROW_INDEX, RAW, FAULT)
    schema = f"{FILE} string, {BLOCK} bigint, {ROW_INDEX} bigint, {RAW} string, {FAULT} string, quad string"
    parsed = map_in_arrow(rows, parse_batches, schema)
    rejection = build_rejection_json(
        table.source.name, F.array(F.coalesce(FAULT, F.lit(RejectionReason.BAD_LINE.value)))
    )
    return records_from_lines(parsed.select(F.coalesce("quad", rejection).alias(LINE)), rows=1)


def _canonicalize_line(text: str, blank_node_prefix: str) -> str | None:
    """Return a line's quad in canonical N-Quads, or None if the line is not exactly one valid quad."""
    try:
        quads = list(parse(text, RdfFormat.N_QUADS))
    except (SyntaxError, ValueError):
        return None
    if len(quads) != 1:
        return None
    quad = quads[0]
    terms = (quad.subject, quad.predicate, quad.object, quad.graph_name)
    if any(isinstance(term, BlankNode) for term in terms):
        skolemized_terms = [
            NamedNode(f"{blank_node_prefix}{term.value}") if isinstance(term, BlankNode) else term
            for term in terms
        ]
        quad = Quad(*skolemized_terms)
    serialized = serialize([quad], format=RdfFormat.N_QUADS)
    assert serialized is not None
    return serialized.decode().rstrip("\n")
