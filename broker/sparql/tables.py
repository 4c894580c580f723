"""The tables that take the place of a query's history clauses (see `gates/history/sparql/`).

A table can have 100,000 rows, which only Oxigraph should parse. So the query is translated and cached with a
placeholder, and the rows are filled in last. The placeholder is itself a SERVICE clause, because the translation
assumes nothing about the rows of such a clause, and never passes values into one.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence

from . import placeholders, tree

TABLE_IRI_PREFIX = f"{placeholders.IRI_NAMESPACE}table:"
_BLANK_NODE_DATATYPE = f"<{placeholders.IRI_NAMESPACE}blank>"
_PLACEHOLDER_PATTERN = re.compile(rf"SERVICE <{TABLE_IRI_PREFIX}([0-9]+)> \{{ VALUES \(([^)]*)\) \{{ \}} \}}")


def format_placeholder(index: int, variables: Iterable[str]) -> str:
    """Write the pattern that stands for the table with this index."""
    header = " ".join(f"?{name}" for name in variables)
    return f"SERVICE <{TABLE_IRI_PREFIX}{index}> {{ VALUES ( {header} ) {{ }} }}"


def is_placeholder(service: tree.Service) -> bool:
    """Return whether a SERVICE clause has the form of a placeholder. The shape of a query hides the clause's IRI."""
    return [type(element) for element in service.group_pattern.elements] == [tree.Values]


def format_rows(tsv: str, columns: Iterable[str]) -> list[str]:
    """Convert some columns of TSV results to the rows of a VALUES block."""
    header, *lines, _ = tsv.split("\n")
    indexes = [header.split("\t").index(f"?{column}") for column in columns]
    may_have_blank_nodes = "_:" in tsv
    rows = []
    for line in lines:
        cells = line.split("\t")
        if may_have_blank_nodes:  # VALUES cannot hold them
            cells = [f'"{cell[2:]}"^^{_BLANK_NODE_DATATYPE}' if cell.startswith("_:") else cell for cell in cells]
        terms = " ".join([cells[index] or "UNDEF" for index in indexes])
        rows.append(f"({terms})")
    return rows


def fill_in_tables(text: str, tables: Sequence[str]) -> str:
    """Replace the placeholders of a translated query with their rows, in one pass so that no row is searched."""
    return _PLACEHOLDER_PATTERN.sub(lambda match: _format_table(match[2].split(), tables[int(match[1])]), text)


def _format_table(variables: list[str], rows: str) -> str:
    if _BLANK_NODE_DATATYPE not in rows:
        # Oxigraph would scan a bare VALUES block once for each row that it is joined with, but it hashes a sub-SELECT.
        return f"{{ SELECT * {{ VALUES ( {' '.join(variables)} ) {{ {rows} }} }} }}"
    cells = [f"{max(variables, key=len)}_{index}" for index in range(len(variables))]  # longer, so no name clashes
    columns = []
    for variable, cell in zip(variables, cells, strict=True):
        is_blank = f"ISLITERAL({cell}) && DATATYPE({cell}) = {_BLANK_NODE_DATATYPE}"
        # Oxigraph's own BNODE returns the node with the given label.
        columns.append(f"(IF({is_blank}, BNODE(STR({cell})), {cell}) AS {variable})")
    return f"{{ SELECT {' '.join(columns)} {{ VALUES ( {' '.join(cells)} ) {{ {rows} }} }} }}"
