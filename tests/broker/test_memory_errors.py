"""A `MemoryError` is reported as a term that is too long only if that is its cause."""

from __future__ import annotations

import pytest
from pyoxigraph import RdfFormat

from triplewire.broker.errors import NotEnoughMemory, TermTooLong
from triplewire.broker.rdf_files import documents
from triplewire.broker.rdf_files.parse_errors import describe_parse_error
from triplewire.broker.readers.engine_errors import translate_oxigraph_errors
from triplewire.broker.update import canonical

LONG_LINE = b'<urn:s> <urn:p> "%b"' % (b"x" * TermTooLong.MAX_BYTES)


def run_out_of_memory(*_arguments, **_options):
    raise MemoryError


def parse_document(line):
    list(documents.parse_quads(documents.RdfDocument.decode(line + b" .\n", RdfFormat.N_TRIPLES, None), "urn:", 10))


def canonicalize(line):
    canonical.canonicalize_lines([line])


@pytest.mark.parametrize(
    ("read", "module", "parser"), [(parse_document, documents, "open_parser"), (canonicalize, canonical, "parse_lines")]
)
def test_parser_tells_a_long_term_from_a_lack_of_memory(monkeypatch, read, module, parser):
    with pytest.raises(TermTooLong):
        read(LONG_LINE)
    monkeypatch.setattr(module, parser, run_out_of_memory)
    with pytest.raises(NotEnoughMemory):
        read(LONG_LINE)


def test_update_that_runs_out_of_memory_says_so():
    with pytest.raises(NotEnoughMemory), translate_oxigraph_errors("CLEAR ALL", None, {}, update=True):
        run_out_of_memory()


def test_file_that_does_not_fit_is_not_said_to_have_a_long_term():
    assert "memory" in describe_parse_error(MemoryError())
