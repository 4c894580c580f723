"""The files of the building tutorial, and Soda Hall, a real building that is described with Brick."""

from __future__ import annotations

import re
from pathlib import Path

from foreign.installs import python_packages

from .book_blocks import parse_fenced_blocks
from .requirements import BRICK_DATA, require_data

SODA = "https://brickschema.org/schema/1.0.2/building_example#"
TUTORIAL = Path(__file__).parents[2] / "docs" / "building.md"


def read_tutorial_file(name: str) -> str:
    """Return the text that the tutorial tells its reader to save under this name, with all later additions."""
    blocks = parse_fenced_blocks(TUTORIAL.read_text(encoding="utf-8"))
    parts = [block.text for block in blocks if block.title == name]
    assert parts, f"the tutorial has no file {name}"
    return "\n".join(parts)


def install_brick_tools() -> Path:
    """Return an interpreter that has the Brick schema and the reasoner `reasonable`."""
    return python_packages("brick", "--no-deps", "brickschema==0.8.0", "reasonable==0.4.4", "rdflib", "pyparsing")


def find_soda_hall_files() -> list[Path]:
    """Return the Turtle files of Brick 1.4 and of the building."""
    require_data("brick")
    (schema,) = install_brick_tools().parents[1].glob("lib/*/site-packages/brickschema/ontologies/1.4/Brick.ttl")
    return [schema, BRICK_DATA / "soda_brick.ttl"]


def copy_soda_hall_files(folder: Path) -> list[Path]:
    """Copy Brick and the building into a folder, without the `owl:imports` of other hosts, and return the copies."""
    copies = []
    for source in find_soda_hall_files():
        copy = folder / source.name
        copy.write_bytes(re.sub(rb"owl:imports [^;]*;", b"", source.read_bytes()))
        copies.append(copy)
    return copies
