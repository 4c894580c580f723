"""The advice of `triplewire load` about the prefixes of its files, which a store does not keep."""

from __future__ import annotations

import sys
from collections.abc import Mapping
from typing import Final

from triplewire.broker.errors import ClientError
from triplewire.broker.sparql.prologue import is_valid_prefix_name
from triplewire.broker.values.graph_names import is_absolute_iri
from triplewire.broker.values.namespaces import STANDARD_PREFIXES
from triplewire.clients.sparql import SparqlClient

_MAX_PRINTED_PREFIXES: Final = 20
_MAX_LINE_CHARS: Final = 500


def print_missing_prefixes(prefixes: Mapping[str, str], client: SparqlClient | None) -> None:
    """Print the prefixes whose names the broker lacks on standard error, as lines for its settings.

    `client` is None for a stopped broker, whose settings are unknown. Nothing is printed for a server that does not
    publish its prefixes.
    """
    lines = {
        name: line
        for name, iri in prefixes.items()
        if name not in STANDARD_PREFIXES and (line := _format_setting(name, iri))
    }
    if not lines:
        return
    try:
        known_prefixes = STANDARD_PREFIXES if client is None else client.prefixes()
    except ClientError:  # The load has succeeded, so the command must not fail.
        return
    if known_prefixes is None:
        return
    missing_lines = [line for name, line in lines.items() if name not in known_prefixes]
    if not missing_lines:
        return
    print("note: to use these prefixes without declaring them, put them in the broker's settings:", file=sys.stderr)
    print("[sparql.prefixes]", *missing_lines[:_MAX_PRINTED_PREFIXES], sep="\n", file=sys.stderr)
    if len(missing_lines) > _MAX_PRINTED_PREFIXES:
        print(f"# and {len(missing_lines) - _MAX_PRINTED_PREFIXES:,} more", file=sys.stderr)


def _format_setting(name: str, iri: str) -> str | None:
    """Return a prefix as a line of TOML, or None if a broker would refuse it. A valid prefix needs no escapes."""
    if not is_valid_prefix_name(name) or not is_absolute_iri(iri) or len(name) + len(iri) > _MAX_LINE_CHARS:
        return None
    key = name if name.isascii() and name.isidentifier() else f'"{name}"'
    return f'{key} = "{iri}"'
