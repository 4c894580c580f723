"""A mapping from a file, by its ending: `.toml` is the form for observations, `.yml` YARRRML, all else RML or R2RML in Turtle."""

from __future__ import annotations

from pathlib import Path

from triplewire.clients.historic.rml.mapping import read_rml
from triplewire.clients.historic.short_mapping.mapping_file import read_observation_form

from .plan import Mapping


def read_mapping(path: Path, base_iri: str = "http://localhost/") -> Mapping:
    """The plan of a mapping's file; a form has its base in it, and `base_iri` is for RML.

    Raises:
        MappingError: it can't be read, or something in it is wrong.
    """
    return read_observation_form(path) if path.suffix.lower() == ".toml" else read_rml(path, base_iri)
