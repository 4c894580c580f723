"""The type of the options `--format` that choose a format for RDF or for SPARQL results."""

from __future__ import annotations

from typing import Any, Final

import click

_FORMAT_NAMES_BY_EXTENSION: Final = {
    "nt": "ntriples",
    "nq": "nquads",
    "ttl": "turtle",
    "rdf": "rdfxml",
    "owl": "rdfxml",
    "xml": "rdfxml",
    "json": "jsonld",
    "srj": "json",
    "srx": "xml",
}


class FormatChoice(click.Choice):  # type: ignore[type-arg]  # not generic before click 8.2
    """A choice among the names of formats. It also accepts their file extensions, which the help does not list."""

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        """Return the name of the format. A name wins over an extension, so `xml` can mean SPARQL results."""
        extension = str(value).lower().removeprefix(".")
        for name in (extension, _FORMAT_NAMES_BY_EXTENSION.get(extension)):
            if name in self.choices:
                return name
        return super().convert(value, param, ctx)
