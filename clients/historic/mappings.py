"""Reads a mapping file in any supported language."""

from __future__ import annotations

from pathlib import Path

from triplewire.clients.historic.rml.mapping import read_rml
from triplewire.clients.historic.short_mapping.mapping_file import read_toml_mapping

from .plan import MappingPlan


def read_mapping(path: Path, base_iri: str = "http://localhost/") -> MappingPlan:
    """Parse a file that describes how source rows become quads, in the language that its suffix implies.

    `.toml` is a short mapping, `.yml` is YARRRML, and any other file is RML or R2RML.

    `base_iri` does not apply to a short mapping, which declares its own base.

    Raises:
        MappingError: The file cannot be read or is invalid.
    """
    return read_toml_mapping(path) if path.suffix.lower() == ".toml" else read_rml(path, base_iri)
