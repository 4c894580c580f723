"""The commands `triplewire query`, `update` and `explain`, which each take one SPARQL text."""

from __future__ import annotations

import json
import shutil
import sys
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import IO

import click

from triplewire.broker.errors import ClientError, ConnectionLost, RequestError
from triplewire.broker.model import Bindings, QuadCounts, Query
from triplewire.broker.wire import media
from triplewire.clients.prefixes import TermFormatter, needs_broker_prefixes
from triplewire.clients.protocol.flows import (
    HttpReply,
    QueryResults,
    build_update_request,
    parse_update_receipt,
)

from .broker_requests import BrokerRequests
from .common import (
    BROKER_OR_ENDPOINT_HELP,
    CredentialAndTlsOptions,
    broker_options,
    is_terminal,
    query_dataset_options,
    read_sparql,
    sparql_arguments,
)
from .format_choice import FormatChoice
from .graph_options import GraphResolver
from .help import SectionedCommand, format_examples
from .operations import BrokerUpdate, ProfileEntry, SparqlText, operation_options, override_query_dataset
from .sparql_client import CommandClient, create_client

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
_MIN_TABLE_WIDTH = 40
_MIN_COLUMN_WIDTH = 5  # a border, the padding, and one wide character


@click.command(
    cls=SectionedCommand,
    epilog=format_examples(
        "triplewire query 'SELECT ?room ?t { ?room <http://example.org/temperature> ?t }'",
        "triplewire query --jsap rooms.jsap --id TEMPERATURES",
    ),
)
@broker_options(BROKER_OR_ENDPOINT_HELP)
@operation_options("query")
@click.option("--format", "format_", type=FormatChoice(list(RESULT_FORMATS)), help="Format of the results.")
@query_dataset_options
def query(  # noqa: PLR0917 - one for each option
    url: str,
    format_: str | None,
    default_graphs: tuple[str, ...],
    named_graphs: tuple[str, ...],
    source: SparqlText | ProfileEntry,
    access: CredentialAndTlsOptions,
) -> None:
    """Evaluate a SPARQL query.

    A terminal shows a table. A pipe or file gets TSV (true or false for ASK), or N-Triples for CONSTRUCT and DESCRIBE;
    --format chooses another format.
    """
    request = source.build_query(url)
    with CommandClient(request.url, access.timeout_s, **source.resolve_client_options(url, access)) as client:
        operation = override_query_dataset(request.operation, default_graphs, named_graphs, GraphResolver(client))
        if format_ is None and is_terminal():
            results = client.query(operation, request.http_method, endpoint=request.url)
            prefixes = None
            with suppress(ClientError):  # The results are also right with full IRIs.
                prefixes = client.prefixes()
            _print_results(results, TermFormatter.from_query(operation.sparql, prefixes))
            return
        accept = RESULT_FORMATS[format_].media_type if format_ is not None else PIPED_OUTPUT_ACCEPT_HEADER
        last_chunk = b""
        with client.download(operation, accept, request.http_method, endpoint=request.url) as chunks:
            for chunk in chunks:
                sys.stdout.buffer.write(chunk)
                last_chunk = chunk or last_chunk
        if format_ is None and not last_chunk.endswith(b"\n"):
            sys.stdout.buffer.write(b"\n")  # The result of ASK has no newline.


def _print_results(results: QueryResults, prefixes: TermFormatter) -> None:
    if isinstance(results, Bindings):
        names, rows = results.vars, results.rows
    else:
        names = ("subject", "predicate", "object")
        rows = tuple((triple.subject, triple.predicate, triple.object) for triple in results)
    if names == ("boolean",):
        print("true" if "true" in str(rows[0][0]) else "false")
        return
    print_table(names, [[prefixes.format(term) if term is not None else "" for term in row] for row in rows])


def print_table(names: Sequence[str], rows: Sequence[Sequence[str]]) -> None:
    """Print rows of text as a table that fits the terminal, and their number. Long cells take several lines."""
    from rich.console import Console
    from rich.table import Column, Table
    from rich.text import Text

    table = Table(*(Column(name, overflow="fold") for name in names))
    for row in rows:
        table.add_row(*map(Text, row))
    # Rich would leave out the content of columns for which there is no room.
    min_width = max(_MIN_TABLE_WIDTH, _MIN_COLUMN_WIDTH * len(names) + 1)
    console = Console(width=max(shutil.get_terminal_size().columns, min_width))
    console.print(table)
    console.print(f"{len(rows)} row{'' if len(rows) == 1 else 's'}")


@click.command(
    cls=SectionedCommand,
    epilog=format_examples(
        "triplewire update 'INSERT DATA { <http://example.org/kitchen> <http://example.org/temperature> 21.5 }'",
        "triplewire update --jsap rooms.jsap --id SET_TEMPERATURE --bind room=ex:kitchen --bind t=21.5",
        "triplewire update --run move --bind card=ex:card1 --bind to=2",
    ),
)
@broker_options(BROKER_OR_ENDPOINT_HELP)
@operation_options("update")
@click.option("--using-graph", "using", metavar="IRI", multiple=True, help="Like USING in each operation.")
@click.option(
    "--using-named-graph",
    "using_named",
    metavar="IRI",
    multiple=True,
    help="Like USING NAMED in each operation.",
)
def update(
    url: str,
    using: tuple[str, ...],
    using_named: tuple[str, ...],
    source: SparqlText | ProfileEntry | BrokerUpdate,
    access: CredentialAndTlsOptions,
) -> None:
    """Execute a SPARQL update.

    Exit code 0 means that the update is applied and its notifications are on their way to the subscribers.
    A terminal also shows how many quads the broker added and removed.
    """
    request = source.build_update(url)
    operation = request.operation
    options = source.resolve_client_options(url, access)
    if using or using_named:
        if isinstance(source, BrokerUpdate) or operation.call is not None:
            raise click.UsageError("a named update has its own graphs, so --run excludes --using-graph")
        with CommandClient(source.locate_queries(url), access.timeout_s, **options) as client:
            resolver = GraphResolver(client)
            using, using_named = resolver.resolve_all(using), resolver.resolve_all(using_named)
        operation = replace(operation, using_graphs=using, using_named_graphs=using_named)
    http_request = build_update_request(request.url, operation, request.http_method)
    # If --url is itself the endpoint, it may belong to another SPARQL server, which does not know `quads`.
    shows_counts = is_terminal() and request.url != url
    # A named update often checks its caller or its values, and then refuses by matching nothing.
    warns_if_unchanged = isinstance(source, BrokerUpdate)
    if shows_counts or warns_if_unchanged:
        http_request = replace(http_request, query_params=(*http_request.query_params, ("quads", "count")))
    with BrokerRequests(request.url, timeout_s=access.timeout_s, **options) as requests:
        reply = requests.driver.run_flow(requests.flows.write(http_request))
    if shows_counts:
        counts = _read_quad_counts(reply)
        print("update applied" if counts is None else f"{counts.added:,} added, {counts.removed:,} removed")
    elif warns_if_unchanged and _read_quad_counts(reply) == QuadCounts(0, 0):
        print("note: the update ran, but has changed nothing in the graphs that this client may read", file=sys.stderr)


def _read_quad_counts(reply: HttpReply) -> QuadCounts | None:
    """Return the counts in the response to an update. Not every broker knows how many quads have changed."""
    if (receipt_counts := parse_update_receipt(reply).counts) is not None:  # only these are right after a retry
        return receipt_counts
    try:
        counts = json.loads(reply.body)["quads"]
        return QuadCounts(int(counts["added"]), int(counts["removed"]))
    except (ValueError, LookupError, TypeError):
        return None


@click.command(
    cls=SectionedCommand,
    epilog=format_examples("triplewire explain 'SELECT ?room ?t { ?room <http://example.org/temperature> ?t }'"),
)
@broker_options("The broker whose prefixes the query uses.")
@sparql_arguments
def explain(url: str, sparql: str | None, file: IO[bytes] | None, access: CredentialAndTlsOptions) -> None:
    """Show what a subscription to a query would cost: which changes affect it, and what the broker then evaluates.

    The command contacts the broker only for prefixes that the query does not declare.
    """
    from triplewire.broker.config import SparqlConfig
    from triplewire.spu.analysis.analysis import analyze_query
    from triplewire.spu.explanation import explain_query

    text = read_sparql(sparql, file)
    config = SparqlConfig()
    prefixes = _fetch_prefixes_for(text, url, access) if needs_broker_prefixes(text) else config.prefixes
    analyzer = partial(analyze_query, base_iri=config.base_iri, prefixes=prefixes)
    report = explain_query(Query(text), analyzer)
    reason = report.followed.removeprefix(_FULL_EVALUATION_EXPLAIN_PREFIX)
    print(f"{'re-evaluated' if reason != report.followed else 'incremental'}: {reason}")
    for pattern in report.touched_by:
        print(f"affected by {pattern}")
    for line in report.plan:
        print(line)
    for warning in report.warnings:
        print(f"warning: {warning.message}")


def _fetch_prefixes_for(sparql: str, url: str, access: CredentialAndTlsOptions) -> dict[str, str]:
    """Return the broker's prefixes. Fail if the query cannot be parsed with them."""
    from triplewire.broker.sparql.parser import parse_query
    from triplewire.broker.sparql.prologue import Prologue

    advice = "declare the query's prefixes, or name their broker with --url"
    try:
        with create_client(url, access) as client:
            prefixes = client.prefixes()
    except ConnectionLost as error:
        raise click.ClickException(f"{advice}: {error}") from error
    if prefixes is None:
        raise click.ClickException(f"{advice}: {url} does not publish its prefixes")
    try:
        parse_query(sparql, Prologue(prefixes=prefixes))
    except RequestError as error:
        raise click.ClickException(error.description) from error
    return prefixes
