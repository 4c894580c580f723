"""The RDF files that `triplewire serve FILE...` serves from memory.

The files are loaded into a store before the broker starts, so no client sees partly loaded data. At startup, the broker
runs inference and validation as it does for a data directory that `triplewire load --data` has filled.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from contextlib import closing
from pathlib import Path

import click
from pyoxigraph import RdfFormat, parse

from triplewire.broker.config import Config
from triplewire.broker.rdf_files import RdfFile
from triplewire.broker.rdf_files.dumps import DumpMarkers
from triplewire.broker.rdf_files.parse_errors import describe_parse_error
from triplewire.broker.rdf_files.prefixes import read_prefixes
from triplewire.broker.rdf_files.relative_iris import find_base_warnings
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.sparql.oxigraph.texts import is_plain_document
from triplewire.broker.sparql.prologue import is_valid_prefix_name
from triplewire.broker.values.graph_names import is_absolute_iri
from triplewire.clients.commands.dump_files import may_be_dump
from triplewire.clients.commands.historic.terminal import print_warning
from triplewire.clients.commands.load_files import READ_ERRORS, FilePreparer, UnknownFormat, suggest_skipping


class ServedFiles:
    """The quads and the prefixes of some files, read for a broker with the settings `config`.

    Attributes:
        prefixes: The prefixes that the files declare and the settings do not. If several files declare a prefix, the
            first declaration is used.

    Raises:
        click.UsageError: The broker's dataset is not only in its own memory, or a file is not RDF.
        click.ClickException: A file is unreadable or invalid.
    """

    def __init__(self, paths: Iterable[Path], config: Config) -> None:
        _check_is_in_memory(config)
        self.prefixes: dict[str, str] = {}
        self._store = OxigraphStore()
        with closing(FilePreparer()) as preparer:
            try:
                formats = preparer.prepare(paths)
            except UnknownFormat as error:
                raise click.UsageError(f"{error.message}. Only `triplewire load` has --format") from error
            for file, format_ in formats.items():
                self._load(file, format_)
                self._add_prefixes(file, format_, config.sparql.prefixes)
            for warning in find_base_warnings(formats):
                print_warning(f"{warning}; declare a base in the file, or use `triplewire load --base`")

    def take_store(self) -> OxigraphStore:
        """Return the filled store and drop the reference to it, so that it is freed when a compaction replaces it."""
        store = self._store
        self._store = OxigraphStore()
        return store

    def _load(self, file: RdfFile, format_: RdfFormat) -> None:
        try:
            is_dump = may_be_dump(file, format_)
            is_plain = is_plain_document(file.open, format_)
            with file.open_for_parser(format_) as source:
                if is_dump:
                    # The same label means different blank nodes in different files.
                    quads = list(parse(source, format_, base_iri=file.base_iri, rename_blank_nodes=True))
                    self._store.bulk_extend(DumpMarkers(quads).select_asserted(quads))
                else:
                    self._store.bulk_load(source, format_, base_iri=file.base_iri, is_plain=is_plain)
        except READ_ERRORS as error:
            reason = describe_parse_error(error) + suggest_skipping(error, file, format_)
            raise click.ClickException(f"{file.name}: {reason}") from error

    def _add_prefixes(self, file: RdfFile, format_: RdfFormat, configured_prefixes: Mapping[str, str]) -> None:
        for name, namespace in read_prefixes(file, format_).items():
            if not (is_valid_prefix_name(name) and is_absolute_iri(namespace)):
                continue  # XML and JSON-LD allow more than SPARQL does
            namespace_in_force = configured_prefixes.get(name) or self.prefixes.setdefault(name, namespace)
            if namespace_in_force != namespace:
                print_warning(
                    f"the prefix {name}: means <{namespace_in_force}> in queries, not <{namespace}> as in {file.name}"
                )


def _check_is_in_memory(config: Config) -> None:
    other_places = {
        "a data directory (--data, store.data)": config.store.data,
        "a remote store (store.query_endpoint)": config.store.query_endpoint,
        "a leader (--follow, follow.url)": config.follow.url,
        "a journal on Kafka (journal.kafka)": config.journal.kafka,
    }
    for place, setting in other_places.items():
        if setting:
            raise click.UsageError(
                f"files are served only from memory, but this broker has {place}: "
                "start it without the files, and add them with `triplewire load`"
            )
