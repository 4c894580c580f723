"""The command `triplewire load`, which loads RDF files into a running broker or into a data directory."""

from __future__ import annotations

import sys
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing, contextmanager, nullcontext
from dataclasses import dataclass, field
from pathlib import Path
from typing import TypeAlias

import click
from pyoxigraph import BlankNode, DefaultGraph, NamedNode, Quad, RdfFormat, Triple

from triplewire.broker.errors import BrokerRefused, ClientError, MalformedRequest
from triplewire.broker.model import Term
from triplewire.broker.model.derived_graphs import is_derived_graph
from triplewire.broker.rdf_files import RDF_FORMATS, RdfFile
from triplewire.broker.rdf_files.parse_errors import describe_parse_error
from triplewire.broker.rdf_files.prefixes import read_prefixes
from triplewire.broker.rdf_files.relative_iris import find_base_warnings
from triplewire.broker.runtime.progress import print_progress
from triplewire.broker.values.graph_names import is_absolute_iri
from triplewire.clients.prefixes import escape_control_characters
from triplewire.clients.settings import ClientSettings
from triplewire.clients.sparql import SparqlClient

from .broker_requests import may_be_applied
from .common import (
    CredentialAndTlsOptions,
    choose_load_target,
    credential_and_tls_options,
    format_count,
    timeout_option,
    url_option,
    warn_of_expired_times,
)
from .default_directory import find_default_directory
from .dump_files import may_be_dump, read_asserted_quads
from .format_choice import FormatChoice
from .graph_options import resolve_graph_option
from .help import SectionedCommand, format_examples
from .load_files import READ_ERRORS, FilePreparer, suggest_skipping
from .load_prefixes import print_missing_prefixes
from .sparql_client import create_client

_BULK_LOAD_HTTP_URGENCY = 6  # Lets other clients' updates go first.
_NO_GRAPH_STORE_STATUSES = (404, 405, 415, 501)
GraphIri: TypeAlias = str | None  # None is the default graph

# About 10,000 triples, which is below a broker's default limit on a SPARQL text. Other updates run between batches.
DEFAULT_BATCH_BYTES = 1_000_000


def _parse_context_options(_: click.Context, __: click.Parameter, values: tuple[str, ...]) -> dict[str, Path]:
    files_by_url = {}
    for value in values:
        url, _separator, name = value.rpartition("=")
        if not url or not Path(name).is_file():
            raise click.BadParameter(f"{value!r} is not URL=FILE with an existing file")
        files_by_url[url] = Path(name)
    return files_by_url


def _check_base_option(_: click.Context, __: click.Parameter, iri: str | None) -> str | None:
    if iri is not None and not is_absolute_iri(iri):
        raise click.BadParameter(f"{iri!r} is not an absolute IRI, such as http://example.org/")
    return iri


@click.command(
    cls=SectionedCommand,
    epilog=format_examples(
        "triplewire load rooms.ttl --graph http://example.org/rooms", "triplewire load museum.nt.bz2 --skip-invalid"
    ),
)
@url_option
@credential_and_tls_options
@timeout_option
@click.option(
    "--data",
    type=click.Path(path_type=Path),
    help="The broker's data directory, instead of --url and a login. The broker may be running or stopped.",
)
@click.option(
    "--engine",
    type=click.Choice(["memory", "disk"]),
    help="The engine of a stopped broker.  [the directory's current engine; memory for a new one]",
)
@click.option("--graph", metavar="IRI", help="Put triples that name no graph into this one, not the default graph.")
@click.option(
    "--base",
    "base_iri",
    metavar="IRI",
    callback=_check_base_option,
    help="Base of the relative IRIs in a file that sets no base itself.  [the file's location]",
)
@click.option(
    "--batch-bytes",
    default=DEFAULT_BATCH_BYTES,
    show_default=True,
    metavar="N",
    help="Approximate size of one request.",
)
@click.option(
    "--format",
    "format_",
    type=FormatChoice(list(RDF_FORMATS)),
    help="Format of all files.  [by extension or content]",
)
@click.option(
    "--skip-invalid",
    is_flag=True,
    help="Leave out and list invalid lines of N-Triples and N-Quads, and triples with an invalid IRI or language tag "
    "in the other formats.",
)
@click.option(
    "--context",
    "context_files",
    multiple=True,
    metavar="URL=FILE",
    callback=_parse_context_options,
    help="Read the JSON-LD context with this URL from a local file. Can be repeated.",
)
@click.argument(
    "files", nargs=-1, required=True, type=click.Path(exists=True, dir_okay=False, allow_dash=True, path_type=Path)
)
def load(  # noqa: PLR0917 - one for each option
    url: str,
    data: Path | None,
    engine: str | None,
    graph: str | None,
    batch_bytes: int,
    format_: str | None,
    files: tuple[Path, ...],
    access: CredentialAndTlsOptions,
    *,
    base_iri: str | None,
    skip_invalid: bool,
    context_files: dict[str, Path],
) -> None:
    """Load RDF files: N-Triples, N-Quads, Turtle, TriG, N3, RDF/XML and JSON-LD.

    A file can be compressed with gzip, bzip2, xz or zip, and - is standard input.

    A running broker receives a file in batches. Each batch is a separate update: subscribers are notified of
    each, and after an error the earlier batches stay. Triples that share a blank node are sent together, at the end
    of the file.

    A dump of a broker with inference keeps its asserted and inferred triples apart, if it is one file.

    With --data and a stopped broker, the load is much faster, and takes each file completely or not at all.

    For CSV, plain JSON and other data that is not RDF, use `triplewire import`: such a file is an error here. A file
    with only prefixes or comments gets a warning.

    A broker does not keep the prefixes of a file. The command prints the prefixes that the broker lacks, as
    lines to add to the broker's settings.
    """
    with closing(FilePreparer(format_, context_files, skip_invalid=skip_invalid, base_iri=base_iri)) as preparer:
        formats = preparer.prepare(files)
        data = data or find_default_directory(may_be_stopped=True)
        url, access, data = choose_load_target(url, access, data, engine)
        graph = resolve_graph_option(graph, url if data is None else None, access)
        if data is not None and graph is not None and not is_absolute_iri(graph):
            raise click.BadParameter(f"{graph!r} is not an absolute IRI", param_hint="--graph")
        if base_iri is None:
            for warning in find_base_warnings(preparer.source_formats):
                print(
                    f"warning: {escape_control_characters(warning)}; use --base to set another base IRI",
                    file=sys.stderr,
                )
        with _progress_bar(formats) as advance:
            if data is not None:
                quad_count = load_into_directory(formats, data, engine, graph, advance)
                print(f"loaded into {data}, which now has {format_count(quad_count, 'triple')}", file=sys.stderr)
            else:
                with create_client(url, access, ClientSettings(urgency=_BULK_LOAD_HTTP_URGENCY)) as client:
                    loaded = load_into_broker(formats, client, graph, batch_bytes, advance)
                print(f"{loaded} triples loaded", file=sys.stderr)
                warn_of_expired_times(client.expired_time_count)
        if skip_invalid:
            print(f"{format_count(preparer.skipped_count, 'invalid statement')} skipped", file=sys.stderr)
        prefixes: dict[str, str] = {}
        for file, source_format in preparer.source_formats.items():
            prefixes = read_prefixes(file, source_format) | prefixes  # as in `serve`, the first file decides
    with create_client(url, access) if data is None else nullcontext() as prefix_client:
        print_missing_prefixes(prefixes, prefix_client)


def load_into_broker(
    formats: dict[RdfFile, RdfFormat],
    client: SparqlClient,
    graph: str | None,
    size: int = DEFAULT_BATCH_BYTES,
    advance: Callable[[int], None] = lambda _: None,
) -> int:
    """Send files, each in its format, to a broker in batches of about `size` bytes. Return the triple count."""
    loaded = 0
    sender = _BatchSender(client)
    for file, format_ in formats.items():
        try:
            with closing(read_asserted_quads(file, format_, advance)) as quads:
                for batch in split_into_batches(quads, graph, size):
                    sender.send(batch)
                    loaded += batch.triple_count
        except (*READ_ERRORS, BlankGraphNameError) as error:
            raise click.ClickException(
                f"{file.name}: {describe_parse_error(error)}; {loaded} triples were loaded before"
                + suggest_skipping(error, file, format_)
            ) from error
        except (KeyboardInterrupt, ClientError) as error:
            doubtful = f", and perhaps the next {batch.triple_count}" if may_be_applied(error) else ""
            print(f"{file.name}: {loaded} triples were loaded before the load stopped{doubtful}", file=sys.stderr)
            raise
    return loaded


class _BatchSender:
    """A sender of batches, each in one request, because a blank node may be in several of a batch's graphs.

    A broker parses a document much faster than an INSERT DATA, so an update is only the fallback.
    """

    def __init__(self, client: SparqlClient) -> None:
        self._client = client
        self._server_accepts_datasets = True

    def send(self, batch: LoadBatch) -> None:
        if len(batch.lines_by_graph) == 1:
            (graph,) = batch.lines_by_graph
            self._client.add_to_graph(batch.to_ntriples(graph), graph)
        elif not self._try_send_as_dataset(batch):
            self._client.update(batch.to_insert_data())

    def _try_send_as_dataset(self, batch: LoadBatch) -> bool:
        """Send a batch as TriG, or return False if nothing was written and the batch must be sent as an update."""
        # A broker would take the document for a dump, and silently leave out the graph that it refuses in an update.
        has_derived_graph = any(is_derived_graph(NamedNode(graph)) for graph in batch.lines_by_graph if graph)
        if has_derived_graph or not self._server_accepts_datasets:
            return False
        try:
            self._client.add_to_dataset(batch.to_trig())
        except BrokerRefused as error:
            # Other servers may have no Graph Store at that URL, and early brokers expect only one graph there.
            if error.status not in _NO_GRAPH_STORE_STATUSES and error.code != MalformedRequest.code:
                raise
            self._server_accepts_datasets = False
        return self._server_accepts_datasets


def load_into_directory(
    formats: dict[RdfFile, RdfFormat],
    data: Path,
    engine: str | None = None,
    graph: str | None = None,
    advance: Callable[[int], None] = lambda _: None,
) -> int:
    """Load files, each in its format, into a data directory that no broker uses. Return the dataset's size in quads."""
    # Imported here, so that loading into a running broker does not import the store.
    from triplewire.broker.dataset.offline import OfflineRdfLoader
    from triplewire.broker.sparql.oxigraph.texts import is_plain_document

    with OfflineRdfLoader(data, engine) as loader:
        for file, format_ in formats.items():
            try:
                # The loader needs no hint for a single file, unless its triples go into another graph.
                may_have_markers = (len(formats) == 1 and graph is None) or may_be_dump(file, format_)
                is_plain = is_plain_document(file.open, format_)
                with file.open_for_parser(format_, advance) as source:
                    loader.load(
                        source, format_, file.base_iri, graph, may_have_markers=may_have_markers, is_plain=is_plain
                    )
            except READ_ERRORS as error:
                reason = describe_parse_error(error) + suggest_skipping(error, file, format_)
                raise click.ClickException(f"{file.name}: {reason}") from error
        return loader.quad_count


@contextmanager
def _progress_bar(files: Iterable[RdfFile]) -> Iterator[Callable[[int], None]]:
    total_bytes = sum(file.size_bytes for file in files)
    if not sys.stderr.isatty():
        with print_progress("loading", "bytes", total_bytes) as lines:
            yield lines.add
        return
    from rich.console import Console
    from rich.progress import Progress

    from .progress_columns import RunningTimeColumn

    with Progress(*Progress.get_default_columns(), RunningTimeColumn(), console=Console(stderr=True)) as progress:
        task = progress.add_task("loading", total=total_bytes)
        yield lambda size: progress.advance(task, size)


class BlankGraphNameError(ValueError):
    """A graph is named by a blank node, so no request to a broker can address it."""


@dataclass(slots=True)
class LoadBatch:
    """The N-Triples lines of one request, grouped by graph."""

    lines_by_graph: dict[GraphIri, list[str]] = field(default_factory=lambda: defaultdict(list))
    size_chars: int = 0
    triple_count: int = 0

    def add(self, graph: GraphIri, line: str) -> None:
        """Add one N-Triples line to `graph`."""
        self.lines_by_graph[graph].append(line)
        self.size_chars += len(line) + 1
        self.triple_count += 1

    def merge(self, other: LoadBatch) -> None:
        """Add all lines of another batch."""
        for graph, lines in other.lines_by_graph.items():
            self.lines_by_graph[graph] += lines
        self.size_chars += other.size_chars
        self.triple_count += other.triple_count

    def to_ntriples(self, graph: GraphIri) -> bytes:
        """Return the lines of one graph as an N-Triples document."""
        return "\n".join([*self.lines_by_graph[graph], ""]).encode()

    def to_trig(self) -> bytes:
        """Return the whole batch as a TriG document."""
        return self._join_graphs().encode()

    def to_insert_data(self) -> str:
        """Return the whole batch as an INSERT DATA update."""
        return f"INSERT DATA {{\n{self._join_graphs()}\n}}"

    def _join_graphs(self) -> str:
        """Return the lines in the syntax that TriG and INSERT DATA have in common."""
        parts = []
        for graph, lines in self.lines_by_graph.items():
            triples = "\n".join(lines)
            parts.append(triples if graph is None else f"GRAPH {NamedNode(graph)} {{\n{triples}\n}}")
        return "\n".join(parts)


def split_into_batches(
    quads: Iterable[Quad], into: GraphIri = None, size: int = DEFAULT_BATCH_BYTES
) -> Iterator[LoadBatch]:
    """Split quads into batches of about `size` characters. Triples of the default graph go into the graph `into`.

    A blank node label identifies a node only within one request, so quads that share a blank node must stay together.
    Quads without blank nodes are yielded as they arrive. The others are held until the document ends, and
    grouped into connected components with union-find. A component that is larger than `size` makes a larger batch.

    Raises:
        BlankGraphNameError: A graph is named by a blank node.
    """
    batch = LoadBatch()
    components = _BlankNodeUnionFind()
    for quad in quads:
        graph = _target_graph(quad, into)
        line = f"{quad.triple} ."
        if "_:" in line and (nodes := tuple(_find_blank_nodes(quad.subject, quad.object))):
            components.add(nodes, graph, line)
            continue
        batch.add(graph, line)
        if batch.size_chars >= size:
            yield batch
            batch = LoadBatch()
    for component in components:
        if batch.triple_count and batch.size_chars + component.size_chars > size:
            yield batch
            batch = LoadBatch()
        batch.merge(component)
    if batch.triple_count:
        yield batch


class _BlankNodeUnionFind:
    """A union-find structure that groups the lines that are connected through blank nodes."""

    def __init__(self) -> None:
        self._parents: dict[BlankNode, BlankNode] = {}
        self._batches_by_root: dict[BlankNode, LoadBatch] = {}

    def add(self, nodes: tuple[BlankNode, ...], graph: GraphIri, line: str) -> None:
        """Add a line that contains the blank nodes `nodes`, of which there is at least one."""
        root = self._find_root(nodes[0])
        for node in nodes[1:]:
            root = self._union(root, self._find_root(node))
        self._batches_by_root[root].add(graph, line)

    def __iter__(self) -> Iterator[LoadBatch]:
        return iter(self._batches_by_root.values())

    def _find_root(self, node: BlankNode) -> BlankNode:
        if node not in self._parents:
            self._parents[node] = node
            self._batches_by_root[node] = LoadBatch()
        while self._parents[node] != node:
            # Path halving, because a long RDF list forms an equally long chain.
            self._parents[node] = self._parents[self._parents[node]]
            node = self._parents[node]
        return node

    def _union(self, first: BlankNode, second: BlankNode) -> BlankNode:
        if first == second:
            return first
        small, large = sorted((first, second), key=lambda node: self._batches_by_root[node].triple_count)
        self._parents[small] = large
        self._batches_by_root[large].merge(self._batches_by_root.pop(small))
        return large


def _find_blank_nodes(*terms: Term) -> Iterator[BlankNode]:
    for term in terms:
        if isinstance(term, BlankNode):
            yield term
        elif isinstance(term, Triple):
            yield from _find_blank_nodes(term.subject, term.object)


def _target_graph(quad: Quad, into: GraphIri) -> GraphIri:
    name = quad.graph_name
    if isinstance(name, DefaultGraph):
        return into
    if isinstance(name, NamedNode):
        return name.value
    raise BlankGraphNameError(f"the graph {name} has a blank node as its name, which no request to a broker can name")
