"""Resolving a relative IRI as Oxigraph's parsers do. `urljoin` knows only some schemes."""

from __future__ import annotations

from pyoxigraph import RdfFormat, parse


def resolve_iri(reference: str, base_iri: str | None) -> str:
    """Return the absolute IRI for a reference. Raise `ValueError` if the result is not a valid IRI."""
    escaped = "".join(f"\\U{ord(character):08X}" for character in reference)
    try:
        (quad,) = parse(f"<{escaped}> a 0 .", RdfFormat.TURTLE, base_iri=base_iri)
    except (SyntaxError, MemoryError) as error:
        raise ValueError(f"{reference!r:.100} is not a valid IRI") from error
    return str(quad.subject)[1:-1]
