"""The command `triplewire export`, which writes the dataset or one graph as RDF.

The source is first copied to a temporary file. A slow reader or compressor then cannot keep the broker's query open
beyond its time limit, and nothing is written before the copy is known to be complete and to fit the format.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import IO

import click
from pyoxigraph import DefaultGraph, NamedNode, Quad, RdfFormat, parse

from triplewire.broker.derived_graphs import DERIVED_NAME_PREFIXES, is_derived_graph
from triplewire.broker.errors import ConfigError
from triplewire.broker.rdf_files import RDF_FORMATS, RdfFile, RdfFileOpener
from triplewire.broker.rdf_files.chunks import CHUNK_BYTES
from triplewire.broker.rdf_files.compression import compress_by_name
from triplewire.broker.rdf_files.formats import SUPPORTED_EXTENSIONS, find_format_by_name
from triplewire.broker.rdf_files.writing import find_inexpressible_part, write_quads
from triplewire.broker.runtime.files import atomic_writer
from triplewire.broker.runtime.privacy import find_umask_like, tighten_umask
from triplewire.broker.values.graph_names import expand_graph_name, is_absolute_iri
from triplewire.broker.values.namespaces import STANDARD_PREFIXES
from triplewire.broker.wire.dumps import DumpMarkers
from triplewire.broker.wire.parse_errors import describe_parse_error
from triplewire.broker.wire.serializers import select_prefixes_for_lines
from triplewire.clients.sparql import SparqlClient

from .common import (
    CredentialAndTlsOptions,
    choose_broker,
    credential_and_tls_options,
    find_owner_access,
    format_count,
    url_option,
)
from .export_sources import Selection, download_quads, has_journal, read_directory
from .graph_options import resolve_graph_option
from .help import SectionedCommand, format_examples

_STANDARD_OUTPUT_NAMES = (Path("-"), Path("/dev/stdout"))


@click.command(
    cls=SectionedCommand,
    epilog=format_examples(
        "triplewire export all.nq.gz", "triplewire export rooms.ttl --graph http://example.org/rooms"
    ),
)
@url_option
@credential_and_tls_options
@click.option(
    "--data",
    type=click.Path(exists=True, file_okay=False, path_type=Path),
    help="A data directory or a backup, instead of --url and a login. The broker may be running or stopped.",
)
@click.option(
    "--config",
    "config_path",
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    help="With --data: the settings of a stopped broker, for their prefixes.",
)
@click.option("--graph", metavar="IRI", help='Export only this graph, or "default" for the default graph.')
@click.option(
    "--format",
    "format_name",
    type=click.Choice(list(RDF_FORMATS)),
    help="The format.  [by FILE's extension, or nquads]",
)
@click.argument("file", default="-", type=click.Path(dir_okay=False, allow_dash=True, path_type=Path))
def export(  # noqa: PLR0917 - one for each option
    url: str,
    data: Path | None,
    config_path: Path | None,
    graph: str | None,
    format_name: str | None,
    file: Path,
    access: CredentialAndTlsOptions,
) -> None:
    """Write the dataset or one graph to FILE, or to standard output.

    A name that ends in .gz, .bz2, .xz or .zip is compressed. The file appears only when it is complete.

    The export has one state of the graphs that you may read. It leaves out inferred triples and validation reports,
    which a broker with the same settings derives again after `triplewire load`.

    N-Quads, TriG and JSON-LD keep the names of graphs. For other formats, choose one graph with --graph.
    """
    format_ = _choose_format(file, format_name)
    source = _find_source(url, access, data)
    prefixes = source.read_prefixes(config_path)
    selection = _parse_selection(graph, source, prefixes)
    with closing(RdfFileOpener()) as opener, ExitStack() as stack:
        if source.directory is not None:
            stack.enter_context(tighten_umask(find_umask_like(source.directory)))
        output = stack.enter_context(_open_output(file))
        copy = opener.create_temporary_file("the export", source.read(selection))
        content = _Content(copy, selection)
        try:
            used_prefixes = content.scan(prefixes)
            triple_count = content.check(format_)
        except SyntaxError as error:
            raise click.ClickException(f"the broker's data is not N-Quads: {describe_parse_error(error)}") from error
        with compress_by_name(output, file.name) as compressed:
            write_quads(content.read_quads(), compressed, format_, used_prefixes)
    note = f", without {format_count(content.inferred_count, 'inferred triple')}" if content.inferred_count else ""
    print(f"{format_count(triple_count, 'triple')} exported{note}", file=sys.stderr)


def _choose_format(file: Path, format_name: str | None) -> RdfFormat:
    if format_name is not None:
        return RDF_FORMATS[format_name]
    if file in _STANDARD_OUTPUT_NAMES:
        return RdfFormat.N_QUADS
    format_ = RdfFormat.RDF_XML if ".owl" in file.suffixes[-2:] else find_format_by_name(file.name)
    if format_ is None:
        raise click.UsageError(f"{file}: give --format, or one of the extensions {SUPPORTED_EXTENSIONS}")
    return format_


@dataclass(frozen=True, slots=True)
class _Source:
    """A running broker, a directory with a journal, or both. The data comes from the directory if there is one."""

    url: str | None
    access: CredentialAndTlsOptions
    directory: Path | None

    def read_prefixes(self, config_path: Path | None) -> Mapping[str, str]:
        if self.url is None:
            from triplewire.broker.server.backup.settings import BackupSettings

            return STANDARD_PREFIXES | BackupSettings.load(config_path, (), None).config.sparql.prefixes
        settings = self.access.apply_tls_options()
        with SparqlClient(
            self.url, settings=settings, authorization=self.access.create_token_source(self.url)
        ) as client:
            return client.prefixes() or STANDARD_PREFIXES

    def read(self, selection: Selection) -> Iterator[bytes]:
        if self.directory is not None:
            return read_directory(self.directory, selection)
        assert self.url is not None
        return download_quads(self.url, self.access, selection)


def _find_source(url: str, access: CredentialAndTlsOptions, data: Path | None) -> _Source:
    if data is None:
        return _Source(*choose_broker(url, access), None)
    directory = data if has_journal(data) else None
    with suppress(ConfigError):
        return _Source(*find_owner_access(data), directory)
    if directory is None:
        raise ConfigError(f"{data} has no journal, and no broker is running on it")
    return _Source(None, access, directory)


def _parse_selection(name: str | None, source: _Source, prefixes: Mapping[str, str]) -> Selection:
    if name is None:
        return None
    if name == "default":
        return DefaultGraph()
    if source.url is None and (expanded := expand_graph_name(name, prefixes)) != name:
        name = f"<{expanded}>"
    iri = resolve_graph_option(name, source.url, source.access)
    if iri is None or not is_absolute_iri(iri):
        raise click.BadParameter(f'{name!r} is neither an absolute IRI nor "default"', param_hint="--graph")
    return NamedNode(iri)


@contextmanager
def _open_output(file: Path) -> Iterator[IO[bytes]]:
    if file in _STANDARD_OUTPUT_NAMES:
        yield sys.stdout.buffer
    elif file.exists() and not file.is_file():  # a pipe or a device cannot be replaced
        with file.open("wb") as device:
            yield device
    else:
        with atomic_writer(file.resolve(), in_user_folder=True) as draft:
            yield draft


class _Content:
    """The quads to export: the asserted ones of the dump `copy`, or of its graph `selection`."""

    def __init__(self, copy: RdfFile, selection: Selection) -> None:
        self.inferred_count = 0
        self._copy = copy
        self._selection = selection
        self._markers = DumpMarkers()

    def scan(self, prefixes: Mapping[str, str]) -> dict[str, str]:
        """Find the inferred triples, and return the prefixes that the source uses. Call this first."""
        used_prefixes: dict[str, str] = {}
        may_have_markers = False
        with self._copy.open() as source:
            while lines := source.read(CHUNK_BYTES) + source.readline():
                unused_prefixes = {name: iri for name, iri in prefixes.items() if name not in used_prefixes}
                used_prefixes |= select_prefixes_for_lines(unused_prefixes, lines)
                may_have_markers |= any(prefix.encode() in lines for prefix in DERIVED_NAME_PREFIXES)
        if may_have_markers:
            self._markers = DumpMarkers(self._parse_copy())
        return used_prefixes

    def check(self, format_: RdfFormat) -> int:
        """Return the number of quads, or raise `click.ClickException` if a format would lose a part of them."""
        allows_named_graphs = format_.supports_datasets or self._selection is not None
        count = 0
        for quad in self.read_quads():
            count += 1
            if not allows_named_graphs and not isinstance(quad.graph_name, DefaultGraph):
                raise click.ClickException(
                    f"{format_.name} cannot express named graphs, such as {quad.graph_name}: export TriG or N-Quads, "
                    "or one graph with --graph IRI or --graph default"
                )
            if (part := find_inexpressible_part(quad, format_)) is not None:
                raise click.ClickException(f"{format_.name} cannot express {part}: export Turtle, TriG or N-Quads")
        return count

    def read_quads(self) -> Iterator[Quad]:
        """Iterate over the selected quads, and count the inferred ones, which are left out."""
        quads = self._parse_copy()
        selection = self._selection
        if selection is not None:
            quads = (quad for quad in quads if quad.graph_name == selection)
        if self._markers.has_derived_graphs and not is_derived_graph(selection):
            return self._select_asserted(quads)
        return quads

    def _select_asserted(self, quads: Iterator[Quad]) -> Iterator[Quad]:
        self.inferred_count = 0
        for quad in quads:
            if self._markers.is_inferred(quad):
                self.inferred_count += 1
            elif not is_derived_graph(quad.graph_name):
                yield quad

    def _parse_copy(self) -> Iterator[Quad]:
        with self._copy.open() as source:
            yield from parse(source, RdfFormat.N_QUADS, lenient=True)  # the broker has validated the terms
