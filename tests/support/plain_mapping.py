"""Shortcuts for drafting a mapping, and for applying one to rows without Spark."""

from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.plain.evaluation import SourceMapper, format_quad
from triplewire.clients.historic.short_mapping.drafting import draft_mapping


def map_rows(rows, mapping):
    """Apply a mapping with one source. Return the N-Quads lines, and the index and reason of each rejection."""
    (source,) = mapping.sources
    lines, rejections = map_sources({source.name: rows}, mapping)
    return lines, [(index, reason) for _, index, reason in rejections]


def map_sources(rows, mapping):
    """Apply a mapping to the rows of several sources. A rejected row is listed once for each reason."""
    lines = set()
    rejections = []
    for source in mapping.sources:
        mapper = SourceMapper(mapping, source, rows)
        for index, row in enumerate(rows[source.name]):
            if mapper.accepts(row):
                mapped = mapper.map_row(row)
                lines.update(map(format_quad, mapped.quads))
                rejections += [(source.name, index, reason) for reason in sorted(mapped.reasons)]
    return lines, rejections


def draft_mapping_from_csv(path):
    """Return the text of a file's drafted mapping. Raise `SourceError` if the file has no column of numbers."""
    draft = draft_mapping(path)
    if not draft.value_columns:
        raise SourceError(f"{path}: {draft.failure}")
    return draft.text
