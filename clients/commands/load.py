"""The command `triplewire load`, which loads RDF files into a running broker or into a data directory."""

from __future__ import annotations

import gzip
import sys
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import TypeAlias

import click
from pyoxigraph import BlankNode, DefaultGraph, NamedNode, Quad, RdfFormat, Triple, parse
from rich.console import Console
from rich.progress import Progress

from triplewire.broker.errors import ClientError
from triplewire.broker.model import Term
from triplewire.clients.protocol.addresses import Addresses
from triplewire.clients.settings import ClientSettings
from triplewire.clients.sparql import SparqlClient

from .common import Access, access_options, url_option
from .help import example
from .rdf_files import EXTENSIONS, FORMATS, format_of, rdf_bytes

_LOAD_URGENCY = 6  # Lets other clients' updates go first.
Graph: TypeAlias = str | None  # None is the default graph

# About 10,000 triples, which is below a broker's default limit on a SPARQL text. Other updates run between batches.
BATCH_BYTES = 1_000_000


@click.command(epilog=example("triplewire load rooms.ttl --graph http://example.org/rooms"))
@url_option
@access_options
@click.option(
    "--data",
    type=click.Path(path_type=Path),
    help="Load into the data directory of a broker that is not running.",
)
@click.option(
    "--engine",
    type=click.Choice(["memory", "disk"]),
    help="With --data: store.engine of the broker.  [the directory's current engine; memory for a new one]",
)
@click.option(
    "--graph", metavar="IRI", help="Put triples that name no graph into this one, not the default graph."
)
@click.option(
    "--batch-bytes",
    default=BATCH_BYTES,
    show_default=True,
    metavar="N",
    help="Approximate size of one request.",
)
@click.option(
    "--format",
    "format_",
    type=click.Choice(list(FORMATS)),
    help="Format of all files.  [by extension or content]",
)
@click.argument(
    "files", nargs=-1, required=True, type=click.Path(exists=True, dir_okay=False, path_type=Path)
)
def load(  # noqa: PLR0913, PLR0917 - one for each option
    url: str,
    data: Path | None,
    engine: str | None,
    graph: str | None,
    batch_bytes: int,
    format_: str | None,
    files: tuple[Path, ...],
    access: Access,
) -> None:
    """Load RDF files: N-Triples, N-Quads, Turtle, TriG, RDF/XML and JSON-LD, also gzipped.

    A running broker receives a file in batches. Each batch is a separate update: subscribers are notified of
    each, and
    after an error the earlier batches stay. Triples that share a blank node are sent together, at the end of
    the file.

    --data is much faster, and loads each file completely or not at all.
    """
    formats = {file: _choose_format(file, format_) for file in files}
    with _progress(files) as advance:
        if data is not None:
            _load_into_directory(formats, data, engine, graph, advance)
        else:
            settings = access.settings(ClientSettings(urgency=_LOAD_URGENCY))
            authorization = access.authorization(Addresses.of(url))
            with SparqlClient(url, settings=settings, authorization=authorization) as client:
                _load_into_broker(formats, client, graph, batch_bytes, advance)


def _load_into_broker(
    formats: dict[Path, RdfFormat],
    client: SparqlClient,
    graph: str | None,
    size: int,
    advance: Callable[[int], None],
) -> None:
    loaded = 0
    for file, format_ in formats.items():
        try:
            with rdf_bytes(file, advance) as source:
                quads = parse(source, format_, base_iri=file.resolve().as_uri())
                for batch in batches(quads, graph, size):
                    _send(client, batch)
                    loaded += batch.count
        except (SyntaxError, Unaddressable, EOFError, gzip.BadGzipFile) as error:
            raise click.ClickException(
                f"{file}: {_describe_parse_error(error)}; {loaded} triples were loaded before"
            ) from error
        except (KeyboardInterrupt, ClientError):
            print(f"{file}: {loaded} triples were loaded before the interruption", file=sys.stderr)
            raise
    print(f"{loaded} triples loaded", file=sys.stderr)


def _send(client: SparqlClient, batch: Batch) -> None:
    if len(batch.lines) == 1:
        (graph,) = batch.lines
        client.add_to_graph(batch.triples(graph), graph)
    else:
        # Several graphs in one request, because a blank node may be in more than one of them.
        client.update(batch.insert_data())


def _load_into_directory(
    formats: dict[Path, RdfFormat],
    data: Path,
    engine: str | None,
    graph: str | None,
    advance: Callable[[int], None],
) -> None:
    # Imported here, so that loading into a running broker does not import the store.
    from triplewire.broker.dataset.offline import OfflineLoad  # noqa: PLC0415

    with OfflineLoad(data, engine) as loader:
        for file, format_ in formats.items():
            try:
                with rdf_bytes(file, advance) as source:
                    loader.load(source, format_, file.resolve().as_uri(), graph)
            except (SyntaxError, EOFError, gzip.BadGzipFile) as error:
                raise click.ClickException(f"{file}: {_describe_parse_error(error)}") from error
    print(f"loaded into {data}", file=sys.stderr)


def _choose_format(file: Path, format_name: str | None) -> RdfFormat:
    format_ = FORMATS[format_name] if format_name is not None else format_of(file)
    if format_ is None:
        raise click.UsageError(
            f"{file}: cannot detect the format from the extension or the content: give --format; extensions are {EXTENSIONS}"
        )
    return format_


def _describe_parse_error(error: Exception) -> str:
    """Return the parser's message. For a remote JSON-LD context, which the parser explains badly, return our own."""
    if "remote context" in str(error):
        return "its @context is a document on the Web, which is not fetched: write the context into the file"
    return str(error)


@contextmanager
def _progress(files: tuple[Path, ...]) -> Iterator[Callable[[int], None]]:
    if not sys.stderr.isatty():
        yield lambda _: None
        return
    with Progress(console=Console(stderr=True)) as progress:
        task = progress.add_task("loading", total=sum(file.stat().st_size for file in files))
        yield lambda size: progress.advance(task, size)


class Unaddressable(ValueError):
    """A graph is named by a blank node, so no request to a broker can address it."""


@dataclass(slots=True)
class Batch:
    """The N-Triples lines of one request, grouped by graph."""

    lines: dict[Graph, list[str]] = field(default_factory=lambda: defaultdict(list))
    size: int = 0
    count: int = 0

    def add(self, graph: Graph, line: str) -> None:
        """Add one N-Triples line to `graph`."""
        self.lines[graph].append(line)
        self.size += len(line) + 1
        self.count += 1

    def merge(self, other: Batch) -> None:
        """Add all lines of another batch."""
        for graph, lines in other.lines.items():
            self.lines[graph] += lines
        self.size += other.size
        self.count += other.count

    def triples(self, graph: Graph) -> bytes:
        """Return the lines of one graph as an N-Triples document."""
        return "\n".join([*self.lines[graph], ""]).encode()

    def insert_data(self) -> str:
        """Return the whole batch as an INSERT DATA update."""
        parts = []
        for graph, lines in self.lines.items():
            triples = "\n".join(lines)
            parts.append(triples if graph is None else f"GRAPH {NamedNode(graph)} {{\n{triples}\n}}")
        return "INSERT DATA {\n" + "\n".join(parts) + "\n}"


def batches(quads: Iterable[Quad], into: Graph = None, size: int = BATCH_BYTES) -> Iterator[Batch]:
    """Split quads into batches of about `size` characters. Triples of the default graph go into the graph `into`.

    A blank node label identifies a node only within one request, so quads that share a blank node must stay together.
    Quads without blank nodes are yielded as they arrive. The others are held until the document ends, and
    grouped into
    connected components with union-find. A component that is larger than `size` makes a larger batch.

    Raises:
        BlankGraphNameError: A graph is named by a blank node.
    """
    batch = Batch()
    components = _BlankNodeComponents()
    for quad in quads:
        graph, line = _target_graph(quad, into), f"{quad.triple} ."
        nodes = tuple(_find_blank_nodes(quad.subject, quad.object))
        if nodes:
            components.add(nodes, graph, line)
            continue
        batch.add(graph, line)
        if batch.size >= size:
            yield batch
            batch = Batch()
    for component in components:
        if batch.count and batch.size + component.size > size:
            yield batch
            batch = Batch()
        batch.merge(component)
    if batch.count:
        yield batch


class _BlankNodeComponents:
    """A union-find structure that groups the lines that are connected through blank nodes."""

    def __init__(self) -> None:
        self._parents: dict[BlankNode, BlankNode] = {}
        self._members: dict[BlankNode, Batch] = {}

    def add(self, nodes: tuple[BlankNode, ...], graph: Graph, line: str) -> None:
        """Add a line that contains the blank nodes `nodes`, of which there is at least one."""
        root = self._find_root(nodes[0])
        for node in nodes[1:]:
            root = self._union(root, self._find_root(node))
        self._members[root].add(graph, line)

    def __iter__(self) -> Iterator[Batch]:
        return iter(self._members.values())

    def _find_root(self, node: BlankNode) -> BlankNode:
        if node not in self._parents:
            self._parents[node] = node
            self._members[node] = Batch()
        while self._parents[node] != node:
            # Path halving, because a long RDF list forms an equally long chain.
            self._parents[node] = self._parents[self._parents[node]]
            node = self._parents[node]
        return node

    def _union(self, first: BlankNode, second: BlankNode) -> BlankNode:
        if first == second:
            return first
        small, large = sorted((first, second), key=lambda node: self._members[node].count)
        self._parents[small] = large
        self._members[large].merge(self._members.pop(small))
        return large


def _find_blank_nodes(*terms: Term) -> Iterator[BlankNode]:
    for term in terms:
        if isinstance(term, BlankNode):
            yield term
        elif isinstance(term, Triple):
            yield from _find_blank_nodes(term.subject, term.object)


def _target_graph(quad: Quad, into: Graph) -> Graph:
    name = quad.graph_name
    if isinstance(name, DefaultGraph):
        return into
    if isinstance(name, NamedNode):
        return name.value
    raise Unaddressable(
        f"the graph {name} has a blank node as its name, which no request to a broker can name"
    )
