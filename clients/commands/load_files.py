"""Preparing the files of `triplewire load`, so that most mistakes are reported before anything is loaded."""

from __future__ import annotations

import sys
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import click
from pyoxigraph import RdfFormat

from triplewire.broker.rdf_files import RDF_FORMATS, RdfFile, RdfFileOpener, UnreadableFile, detect_format
from triplewire.broker.rdf_files.compression import remove_compression_extension
from triplewire.broker.rdf_files.formats import SUPPORTED_EXTENSIONS, has_triples, is_plain_json_file
from triplewire.broker.rdf_files.linked_contexts import ContextError
from triplewire.broker.rdf_files.local_contexts import LocalContexts
from triplewire.broker.rdf_files.parse_errors import describe_parse_error
from triplewire.broker.rdf_files.plain_json import JSON_LD_FORMATS, NO_RDF_IN_JSON
from triplewire.broker.rdf_files.skipping import (
    LINE_FORMATS,
    InvalidStatement,
    can_skip_first_error,
    skip_invalid_statements,
)
from triplewire.clients.prefixes import escape_control_characters

STANDARD_INPUT = Path("-")
READ_ERRORS = (SyntaxError, UnreadableFile, ContextError, MemoryError)
_TABLE_EXTENSIONS = (".csv", ".tsv", ".xlsx", ".xlsm", ".parquet", ".orc")
_CONTEXT_REMEDY = "download it, and give `triplewire load` the option --context '{url}=FILE'"
_MAX_SHOWN_STATEMENT_CHARS = 500


class UnknownFormat(click.UsageError):
    """The error for a file whose RDF format cannot be detected from its extension or its content."""


class FilePreparer:
    """A converter of paths to files that Oxigraph can parse. They can be read until it is closed.

    Args:
        format_name: The format of all files, or None to detect each file's format.
        context_files: The local copies of JSON-LD contexts, by their URLs.
        skip_invalid: Whether to leave out invalid statements, and list each on standard error.
        base_iri: The base of relative IRIs in a file that sets none, or None for the file's location.

    Attributes:
        source_formats: The original format of each document. Skipping invalid statements can convert it to N-Quads.
        skipped_count: The number of statements that were left out.
    """

    def __init__(
        self,
        format_name: str | None = None,
        context_files: Mapping[str, Path] | None = None,
        *,
        skip_invalid: bool = False,
        base_iri: str | None = None,
    ) -> None:
        self.source_formats: dict[RdfFile, RdfFormat] = {}
        self.skipped_count = 0
        self._format = None if format_name is None else RDF_FORMATS[format_name]
        self._skip_invalid = skip_invalid
        self._base_iri = base_iri
        self._opener = RdfFileOpener(_warn)
        self._contexts = LocalContexts(self._opener, context_files or {}, _CONTEXT_REMEDY)

    def prepare(self, paths: Iterable[Path]) -> dict[RdfFile, RdfFormat]:
        """Return the documents in some files, pipes or archives, with their formats. Warn of each empty graph.

        Raises:
            UnknownFormat: A file's format cannot be detected.
            click.UsageError: A file has data that is not RDF.
            click.ClickException: A file cannot be read.
        """
        prepared = []
        for path in dict.fromkeys(paths):
            self._refuse_table(str(path))
            with _name_file_in_errors(str(path)):
                files = self._opener.open_standard_input() if path == STANDARD_INPUT else self._opener.open_path(path)
            for file in files:
                with _name_file_in_errors(file.name):
                    prepared.append(self._prepare_file(file))
        return dict(prepared)

    def _refuse_table(self, name: str) -> None:
        if self._format is None and remove_compression_extension(name).lower().endswith(_TABLE_EXTENSIONS):
            raise click.UsageError(
                f"{name} is a table, not RDF: map it with `triplewire import`, or import it in the web interface"
            )

    def _prepare_file(self, file: RdfFile) -> tuple[RdfFile, RdfFormat]:
        self._refuse_table(file.name)
        format_ = self._format or detect_format(file)
        if format_ is None:
            raise UnknownFormat(
                f"{file.name}: cannot detect the format from the extension or the content: give --format; "
                f"extensions are {SUPPORTED_EXTENSIONS}. For data that is not RDF, use `triplewire import`"
            )
        original = file
        if format_ in JSON_LD_FORMATS:
            file = self._contexts.inline(file)
        # The base is replaced after inlining, because a relative link to a context refers to the file's location.
        if self._base_iri is not None:
            file = replace(file, base_iri=self._base_iri)
        self.source_formats[file] = format_
        if self._skip_invalid:
            file, format_ = self._skip_invalid_statements(file, format_)
        if not (finds_triples := has_triples(file, format_)):
            is_valid = finds_triples is not None
            if is_plain_json_file(original, format_, is_valid=is_valid):
                raise click.UsageError(f"{file.name}: {NO_RDF_IN_JSON}")
            if is_valid:
                _warn(f"{file.name} has no triples")
        return file, format_

    def _skip_invalid_statements(self, file: RdfFile, format_: RdfFormat) -> tuple[RdfFile, RdfFormat]:
        def report(statement: InvalidStatement) -> None:
            self.skipped_count += statement.statement_count
            text = statement.text[:_MAX_SHOWN_STATEMENT_CHARS]
            place = file.name if statement.line_number is None else f"{file.name}:{statement.line_number}"
            line = f"{place}: skipped: {statement.reason}: {text}"
            print(escape_control_characters(line), file=sys.stderr)

        earlier_count = self.skipped_count
        try:
            valid_part = skip_invalid_statements(file, format_, self._opener, report)
        except SyntaxError as error:
            remedy = "correct it"
            if format_ not in (RdfFormat.RDF_XML, *JSON_LD_FORMATS):
                remedy += ", or give --format ntriples or nquads if each line of the file is one statement"
            raise click.ClickException(
                f"{file.name}: {describe_parse_error(error)}; nothing was loaded. In {format_.name}, only invalid "
                f"IRIs and language tags can be skipped: {remedy}"
            ) from error
        if self.skipped_count > earlier_count and not has_triples(*valid_part):
            raise click.ClickException(f"{file.name} has no statement that is valid {format_.name}: check --format")
        return valid_part

    def close(self) -> None:
        """Delete the temporary copies. The files cannot be read afterwards."""
        self._opener.close()


def suggest_skipping(error: Exception, file: RdfFile, format_: RdfFormat) -> str:
    """Return a sentence about `--skip-invalid` to append to the message of an error, or "" if it cannot help."""
    if not isinstance(error, SyntaxError) or not can_skip_first_error(file, format_):
        return ""
    statements = "invalid lines" if format_ in LINE_FORMATS else "triples with an invalid IRI or language tag"
    return f". `triplewire load --skip-invalid` leaves out {statements}, and lists them"


@contextmanager
def _name_file_in_errors(name: str) -> Iterator[None]:
    try:
        yield
    except READ_ERRORS as error:
        raise click.ClickException(f"{name}: {describe_parse_error(error)}") from error


def _warn(message: str) -> None:
    print(f"warning: {escape_control_characters(message)}", file=sys.stderr)
