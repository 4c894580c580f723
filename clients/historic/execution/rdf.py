"""N-Triples and N-Quads as sources. No rules apply; each line is parsed, validated and serialized in canonical form.

A blank node becomes an IRI that consists of the file name and the node's label (RDF 1.1 Concepts 3.5), so
that loading twice changes nothing. The file name is relative to the source's directory.
"""

from __future__ import annotations

from collections.abc import Iterator
from urllib.parse import quote

import pyarrow as pa
from pyoxigraph import BlankNode, NamedNode, Quad, RdfFormat, parse, serialize
from pyspark.sql import DataFrame, SparkSession
from pyspark.sql import functions as F

from triplewire.clients.historic.lexical import skolem_iri_prefix
from triplewire.clients.historic.plan import MappingSource, RowRejectionReason
from triplewire.clients.historic.sources.files import (
    estimate_total_bytes,
    find_common_path_prefix,
    list_files,
    read_text_lines,
    relative_file_path,
)
from triplewire.clients.historic.sources.table import (
    FILE_SPLIT_OFFSET_COLUMN,
    FILE_URI_COLUMN,
    PARSE_ERROR_COLUMN,
    PARSED_ROW_COLUMN,
    RAW_TEXT_COLUMN,
    ROW_INDEX_COLUMN,
    SourceTable,
)
from triplewire.clients.historic.spark.session import map_in_arrow

from .execution import build_rejection_json
from .records import NQUADS_LINE_COLUMN, records_from_nquads_lines


def read_rdf_table(spark: SparkSession, source: MappingSource) -> SourceTable:
    """Return a table of the lines of all files of an RDF source, without blank lines and comments.

    Raises:
        SourceError: The source has no files.
    """
    files = list_files(spark, source.path)
    fault = F.when(~F.is_valid_utf8("value"), RowRejectionReason.BAD_ENCODING.value)
    frame = read_text_lines(
        spark, files, F.make_valid_utf8("value").alias(RAW_TEXT_COLUMN), fault.alias(PARSE_ERROR_COLUMN)
    )
    text = F.btrim(F.col(RAW_TEXT_COLUMN))
    rows = frame.where((text != "") & ~text.startswith("#"))
    rows = rows.withColumn(PARSED_ROW_COLUMN, F.struct(RAW_TEXT_COLUMN))
    return SourceTable(
        source,
        rows,
        frame.select(FILE_URI_COLUMN, FILE_SPLIT_OFFSET_COLUMN, ROW_INDEX_COLUMN),
        estimated_bytes=estimate_total_bytes(spark, files),
    )


def parse_lines_to_quad_records(table: SourceTable, base_iri: str) -> DataFrame:
    """Parse each line of an N-Triples or N-Quads source into a row with its quad, or with why it was rejected.

    The quads are written in canonical N-Quads.
    """
    blank_node_prefix = skolem_iri_prefix(base_iri)
    base = find_common_path_prefix(table.dataframe.sparkSession, table.mapping_source.path)

    def parse_batches(batches: Iterator[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
        for batch in batches:
            columns = (batch[name].to_pylist() for name in (FILE_URI_COLUMN, RAW_TEXT_COLUMN, PARSE_ERROR_COLUMN))
            quads = [
                None
                if fault
                else _canonicalize_nquads_line(
                    text, f"{blank_node_prefix}{quote(relative_file_path(base, uri), safe='')}-"
                )
                for uri, text, fault in zip(*columns, strict=True)
            ]
            yield batch.append_column("quad", pa.array(quads, pa.string()))

    rows = table.dataframe.select(
        FILE_URI_COLUMN, FILE_SPLIT_OFFSET_COLUMN, ROW_INDEX_COLUMN, RAW_TEXT_COLUMN, PARSE_ERROR_COLUMN
    )
    schema = (
        f"{FILE_URI_COLUMN} string, {FILE_SPLIT_OFFSET_COLUMN} bigint, {ROW_INDEX_COLUMN} bigint, {RAW_TEXT_COLUMN} "
        f"string, {PARSE_ERROR_COLUMN} string, quad string"
    )
    parsed = map_in_arrow(rows, parse_batches, schema)
    rejection = build_rejection_json(
        table.mapping_source,
        F.array(F.coalesce(PARSE_ERROR_COLUMN, F.lit(RowRejectionReason.BAD_LINE.value))),
    )
    return records_from_nquads_lines(parsed.select(F.coalesce("quad", rejection).alias(NQUADS_LINE_COLUMN)), rows=1)


def _canonicalize_nquads_line(text: str, blank_node_prefix: str) -> str | None:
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
            NamedNode(f"{blank_node_prefix}{term.value}") if isinstance(term, BlankNode) else term for term in terms
        ]
        quad = Quad(*skolemized_terms)
    serialized = serialize([quad], format=RdfFormat.N_QUADS)
    assert serialized is not None
    return serialized.decode().rstrip("\n")
