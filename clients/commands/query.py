"""The commands `triplewire query`, `update` and `explain`, which each take one SPARQL text."""

from __future__ import annotations

import shutil
import sys
from functools import partial
from typing import IO

import click

from triplewire.broker.model import Bindings, Query, Update
from triplewire.broker.wire import media
from triplewire.clients.prefixes import TermFormatter
from triplewire.clients.protocol.addresses import EndpointUrls
from triplewire.clients.protocol.flows import QueryResults
from triplewire.clients.sparql import SparqlClient

from .common import (
    CredentialAndTlsOptions,
    credential_and_tls_options,
    is_terminal,
    query_dataset_options,
    read_sparql,
    sparql_arguments,
    url_option,
)
from .help import format_examples

RESULT_FORMATS = {
    "json": media.JSON_RESULTS_FORMAT,
    "xml": media.XML_RESULTS_FORMAT,
    "csv": media.CSV_RESULTS_FORMAT,
    "tsv": media.TSV_RESULTS_FORMAT,
    "turtle": media.TURTLE,
    "ntriples": media.N_TRIPLES,
    "rdfxml": media.RDF_XML,
    "jsonld": media.JSON_LD,
    "nquads": media.N_QUADS,
    "trig": media.TRIG,
}
# For pipes: TSV for rows, N-Triples for graphs.
PIPED_OUTPUT_ACCEPT_HEADER = f"{media.TSV_RESULTS_FORMAT.media_type}, {media.N_TRIPLES.media_type};q=0.9"
_FULL_EVALUATION_EXPLAIN_PREFIX = "full: "  # Starts the explanation of a query that needs full evaluation.


@click.command(
    epilog=format_examples("triplewire query 'SELECT ?room ?t { ?room <http://example.org/temperature> ?t }'")
)
@url_option
@credential_and_tls_options
@click.option("--format", "format_", type=click.Choice(list(RESULT_FORMATS)), help="Format of the results.")
@query_dataset_options
@sparql_arguments
def query(  # noqa: PLR0913, PLR0917 - one for each option
    url: str,
    format_: str | None,
    default_graphs: tuple[str, ...],
    named_graphs: tuple[str, ...],
    sparql: str | None,
    file: IO[bytes] | None,
    access: CredentialAndTlsOptions,
) -> None:
    """Evaluate a SPARQL query.

    A terminal shows a table. A pipe or file gets TSV (true or false for ASK), or N-Triples for CONSTRUCT and DESCRIBE;
    --format chooses another format.
    """
    text = read_sparql(sparql, file)
    request = Query(text, default_graphs, named_graphs)
    authorization = access.create_token_source(EndpointUrls.from_url(url))
    with SparqlClient(url, settings=access.apply_tls_options(), authorization=authorization) as client:
        if format_ is None and is_terminal():
            _print_table(client.query(request), TermFormatter.from_query(text))
            return
        accept = RESULT_FORMATS[format_].media_type if format_ is not None else PIPED_OUTPUT_ACCEPT_HEADER
        last_chunk = b""
        with client.download(request, accept) as chunks:
            for chunk in chunks:
                sys.stdout.buffer.write(chunk)
                last_chunk = chunk or last_chunk
        if format_ is None and not last_chunk.endswith(b"\n"):
            sys.stdout.buffer.write(b"\n")  # The result of ASK has no newline.


def _print_table(results: QueryResults, prefixes: TermFormatter) -> None:
    from rich.console import Console  # noqa: PLC0415 - for terminals only
    from rich.table import Table  # noqa: PLC0415 - for terminals only
    from rich.text import Text  # noqa: PLC0415 - for terminals only

    if isinstance(results, Bindings):
        names, rows = results.vars, results.rows
    else:
        names = ("subject", "predicate", "object")
        rows = tuple((triple.subject, triple.predicate, triple.object) for triple in results)
    if names == ("boolean",):
        print("true" if "true" in str(rows[0][0]) else "false")
        return
    table = Table(*names)
    for row in rows:
        table.add_row(*(Text(prefixes.format(term) if term is not None else "") for term in row))
    console = Console(width=max(shutil.get_terminal_size().columns, 40))
    console.print(table)
    console.print(f"{len(rows)} row{'' if len(rows) == 1 else 's'}")


@click.command(
    epilog=format_examples(
        "triplewire update 'INSERT DATA { <http://example.org/kitchen> <http://example.org/temperature> 21.5 }'"
    )
)
@url_option
@credential_and_tls_options
@click.option("--using-graph", "using", metavar="IRI", multiple=True, help="Like USING in each operation.")
@click.option(
    "--using-named-graph",
    "using_named",
    metavar="IRI",
    multiple=True,
    help="Like USING NAMED in each operation.",
)
@sparql_arguments
def update(  # noqa: PLR0913, PLR0917 - one for each option
    url: str,
    using: tuple[str, ...],
    using_named: tuple[str, ...],
    sparql: str | None,
    file: IO[bytes] | None,
    access: CredentialAndTlsOptions,
) -> None:
    """Execute a SPARQL update.

    Exit code 0 means that the update is applied and its notifications are on their way to the subscribers.
    """
    request = Update(read_sparql(sparql, file), using, using_named)
    authorization = access.create_token_source(EndpointUrls.from_url(url))
    with SparqlClient(url, settings=access.apply_tls_options(), authorization=authorization) as client:
        client.update(request)


@click.command(
    epilog=format_examples(
        "triplewire explain 'SELECT ?room ?t { ?room <http://example.org/temperature> ?t }'"
    )
)
@sparql_arguments
def explain(sparql: str | None, file: IO[bytes] | None) -> None:
    """Show what a subscription to a query would cost: which changes affect it, and what the broker then evaluates.

    The command does not contact a broker. It knows the query's own prefixes and the default ones.
    """
    from triplewire.broker.config import SparqlConfig  # noqa: PLC0415 - the other commands load no engine
    from triplewire.spu.analysis.analysis import analyze_query  # noqa: PLC0415 - the other commands load no engine
    from triplewire.spu.explanation import explain_query  # noqa: PLC0415 - the other commands load no engine

    config = SparqlConfig()
    analyzer = partial(analyze_query, base_iri=config.base_iri, prefixes=config.prefixes)
    report = explain_query(Query(read_sparql(sparql, file)), analyzer)
    reason = report.followed.removeprefix(_FULL_EVALUATION_EXPLAIN_PREFIX)
    print(f"{'re-evaluated' if reason != report.followed else 'incremental'}: {reason}")
    for pattern in report.touched_by:
        print(f"affected by {pattern}")
