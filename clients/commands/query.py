"""`triplewire query`, `update` and `explain`: the commands that take one SPARQL text and end."""

from __future__ import annotations

import shutil
import sys
from functools import partial
from typing import IO

import click

from triplewire.broker.model import Bindings, Query, Update
from triplewire.broker.wire import media
from triplewire.clients.prefixes import Prefixes
from triplewire.clients.protocol.addresses import Addresses
from triplewire.clients.protocol.flows import Answer
from triplewire.clients.sparql import SparqlClient

from .common import (
    Access,
    access_options,
    dataset_options,
    is_terminal,
    sparql_arguments,
    sparql_text,
    url_option,
)
from .help import example

FORMATS = {
    "json": media.JSON,
    "xml": media.XML,
    "csv": media.CSV,
    "tsv": media.TSV,
    "turtle": media.TURTLE,
    "ntriples": media.N_TRIPLES,
    "rdfxml": media.RDF_XML,
    "jsonld": media.JSON_LD,
    "nquads": media.N_QUADS,
    "trig": media.TRIG,
}
# For programs that read our output: whichever of the two can be made of the answer.
PIPED = f"{media.TSV.media_type}, {media.N_TRIPLES.media_type};q=0.9"
_WHOLE = "full: "  # how the broker says that a query is evaluated again


@click.command(
    epilog=example("triplewire query 'SELECT ?room ?t { ?room <http://example.org/temperature> ?t }'")
)
@url_option
@access_options
@click.option("--format", "format_", type=click.Choice(list(FORMATS)), help="Format of the results.")
@dataset_options
@sparql_arguments
def query(  # noqa: PLR0913, PLR0917 - one for each option
    url: str,
    format_: str | None,
    default_graphs: tuple[str, ...],
    named_graphs: tuple[str, ...],
    sparql: str | None,
    file: IO[bytes] | None,
    access: Access,
) -> None:
    """Evaluate a SPARQL query.

    A terminal shows a table.  A pipe or file gets TSV (true or false for ASK), or N-Triples for CONSTRUCT and DESCRIBE;
    --format chooses another format.
    """
    text = sparql_text(sparql, file)
    asked = Query(text, default_graphs, named_graphs)
    authorization = access.authorization(Addresses.of(url))
    with SparqlClient(url, settings=access.settings(), authorization=authorization) as client:
        if format_ is None and is_terminal():
            _show(client.query(asked), Prefixes.of(text))
            return
        accept = FORMATS[format_].media_type if format_ is not None else PIPED
        last = b""
        with client.download(asked, accept) as chunks:
            for chunk in chunks:
                sys.stdout.buffer.write(chunk)
                last = chunk or last
        if format_ is None and not last.endswith(b"\n"):
            sys.stdout.buffer.write(b"\n")  # a lone true or false


def _show(answer: Answer, prefixes: Prefixes) -> None:
    from rich.console import Console  # noqa: PLC0415 - for terminals only
    from rich.table import Table  # noqa: PLC0415 - for terminals only
    from rich.text import Text  # noqa: PLC0415 - for terminals only

    if isinstance(answer, Bindings):
        names, rows = answer.vars, answer.rows
    else:
        names = ("subject", "predicate", "object")
        rows = tuple((triple.subject, triple.predicate, triple.object) for triple in answer)
    if names == ("boolean",):
        print("true" if "true" in str(rows[0][0]) else "false")
        return
    table = Table(*names)
    for row in rows:
        table.add_row(*(Text(prefixes.short(term) if term is not None else "") for term in row))
    console = Console(width=max(shutil.get_terminal_size().columns, 40))
    console.print(table)
    console.print(f"{len(rows)} row{'' if len(rows) == 1 else 's'}")


@click.command(
    epilog=example(
        "triplewire update 'INSERT DATA { <http://example.org/kitchen> <http://example.org/temperature> 21.5 }'"
    )
)
@url_option
@access_options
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
    access: Access,
) -> None:
    """Make a SPARQL update.

    When the command ends with 0, the change is made and the notifications are on their way to the subscribers.
    """
    made = Update(sparql_text(sparql, file), using, using_named)
    authorization = access.authorization(Addresses.of(url))
    with SparqlClient(url, settings=access.settings(), authorization=authorization) as client:
        client.update(made)


@click.command(
    epilog=example("triplewire explain 'SELECT ?room ?t { ?room <http://example.org/temperature> ?t }'")
)
@sparql_arguments
def explain(sparql: str | None, file: IO[bytes] | None) -> None:
    """Tell what a subscription to a query would cost: which changes affect it, and what the broker evaluates then.

    No broker is asked.  The prefixes are those of the query and the default ones.
    """
    from triplewire.broker.config import SparqlConfig  # noqa: PLC0415 - the other commands load no engine
    from triplewire.spu.analysis.analysis import analyse  # noqa: PLC0415 - the other commands load no engine
    from triplewire.spu.explanation import explanation  # noqa: PLC0415 - the other commands load no engine

    config = SparqlConfig()
    known = partial(analyse, base_iri=config.base_iri, prefixes=config.prefixes)
    found = explanation(Query(sparql_text(sparql, file)), known)
    reason = found.followed.removeprefix(_WHOLE)
    print(f"{'re-evaluated' if reason != found.followed else 'incremental'}: {reason}")
    for pattern in found.touched_by:
        print(f"affected by {pattern}")
