"""Notices that an import replaces the readings of another series, whose observations only happen to have its IRIs."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from pyoxigraph import NamedNode

from triplewire.clients.historic.lexical import SOSA

from .corrections import Correction
from .stored_readings import ImportedQuads, QuadLookup, batch_readings, fetch_subjects, parse_lines, read_with_results

_NOUN_BY_PREDICATE: Final = {
    NamedNode(f"{SOSA}usedProcedure"): "procedure",
    NamedNode(f"{SOSA}hasFeatureOfInterest"): "feature",
}


def describe_other_series(quads: ImportedQuads, corrections: Sequence[Correction], lookup: QuadLookup) -> str | None:
    """Return a warning if a corrected observation has a procedure or a feature that the import does not give it.

    Raises:
        ClientError: The broker did not answer a query.
    """
    if not corrections:
        return None
    observations = {correction.observation for correction in corrections}
    subjects = {str(subject).encode() for subject, _ in observations}
    for batch in batch_readings(read_with_results(quads, subjects)):
        imported = set(parse_lines(batch).values())
        for quad in fetch_subjects(batch, lookup) or ():
            noun = _NOUN_BY_PREDICATE.get(quad.predicate)
            if noun and quad not in imported and (quad.subject, quad.graph_name) in observations:
                return (
                    f"the import replaces readings of another {noun}: the stored observation {quad.subject} has the "
                    f"{noun} {quad.object}. To keep both series, give each a `sensor` or a `property` of its own"
                )
    return None
