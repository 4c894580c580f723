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
from pyoxigraph import DefaultGraph, NamedNode, RdfFormat

from triplewire.broker.errors import ConfigError
from triplewire.broker.rdf_files import RDF_FORMATS
from triplewire.broker.rdf_files.compression import compress_by_name
from triplewire.broker.rdf_files.formats import SUPPORTED_EXTENSIONS, find_format_by_name
from triplewire.broker.rdf_files.line_spool import LineSpool
from triplewire.broker.rdf_files.parse_errors import describe_parse_error
from triplewire.broker.runtime.files import atomic_writer
from triplewire.broker.runtime.privacy import find_umask_like, tighten_umask
from triplewire.broker.values.graph_names import expand_graph_name, is_absolute_iri
from triplewire.broker.values.namespaces import STANDARD_PREFIXES
from triplewire.broker.wire.serializers import PREFIXED_FORMATS

from .common import (
    CredentialAndTlsOptions,
    choose_broker,
    credential_and_tls_options,
    find_owner_access,
    format_count,
    timeout_option,
    url_option,
)
from .default_directory import find_default_directory
from .export_content import ExportContent
from .export_sources import Selection, download_quads, has_journal, read_directory
from .format_choice import FormatChoice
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
@timeout_option
@click.option(
    "--data",
    type=click.Path(exists=True, file_okay=False, path_type=Path),
    help="A data directory or a backup, instead of --url and a login. The broker may be running or stopped.",
)
@click.option(
    "--config",
    "config_path",
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    help="The settings of a stopped broker, for their prefixes.",
)
@click.option("--graph", metavar="IRI", help='Export only this graph, or "default" for the default graph.')
@click.option(
    "--format",
    "format_name",
    type=FormatChoice(list(RDF_FORMATS)),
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
    source = _find_source(url, access, data or find_default_directory(may_be_stopped=True))
    needs_prefixes = format_ in PREFIXED_FORMATS or source.url is None
    prefixes = source.read_prefixes(config_path) if needs_prefixes else {}
    selection = _parse_selection(graph, source, prefixes)
    with closing(LineSpool()) as spool, ExitStack() as stack:
        if source.directory is not None:
            stack.enter_context(tighten_umask(find_umask_like(source.directory)))
        output = stack.enter_context(_open_output(file))
        content = ExportContent(source.read(selection), selection, spool)
        try:
            content.check(format_)
            with compress_by_name(output, file.name) as compressed:
                content.write(compressed, format_, prefixes)
        except SyntaxError as error:
            raise click.ClickException(f"the broker's data is not N-Quads: {describe_parse_error(error)}") from error
    note = f", without {format_count(content.inferred_count, 'inferred triple')}" if content.inferred_count else ""
    print(f"{format_count(content.triple_count, 'triple')} exported{note}", file=sys.stderr)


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
            from triplewire.broker.backup.settings import BackupSettings

            return STANDARD_PREFIXES | BackupSettings.load(config_path, (), None).config.sparql.prefixes
        from .sparql_client import create_client  # slow to import, and N-Quads need no prefixes

        with create_client(self.url, self.access) as client:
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
        return _Source(*find_owner_access(data, access), directory)
    if directory is None:
        raise ConfigError(f"{data} has no journal, and no broker is running on it")
    return _Source(None, access, directory)


def _parse_selection(name: str | None, source: _Source, prefixes: Mapping[str, str]) -> Selection:
    if name is None:
        return None
    if name == "default":
        return DefaultGraph()
    from .graph_options import resolve_graph_option  # imports `SparqlClient`, see `read_prefixes`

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
