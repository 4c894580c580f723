"""The files of the building tutorial, and Soda Hall, a real building that is described with Brick."""

from __future__ import annotations

import re
from pathlib import Path

from foreign.installs import python_packages

from .requirements import BRICK_DATA, require_data

SODA = "https://brickschema.org/schema/1.0.2/building_example#"
_TUTORIAL = Path(__file__).parents[2] / "docs" / "building.md"


def read_tutorial_file(name: str) -> str:
    """Return the text that the tutorial tells its reader to save under this name."""
    return re.search(rf'title="{name}" }}\n(.*?)```', _TUTORIAL.read_text(encoding="utf-8"), re.DOTALL)[1]


def install_brick_tools() -> Path:
    """Return an interpreter that has the Brick schema and the reasoner `reasonable`."""
    return python_packages("brick", "--no-deps", "brickschema==0.8.0", "reasonable==0.4.4", "rdflib", "pyparsing")


def find_soda_hall_files() -> list[Path]:
    """Return the Turtle files of Brick 1.4 and of the building."""
    require_data("brick")
    (schema,) = install_brick_tools().parents[1].glob("lib/*/site-packages/brickschema/ontologies/1.4/Brick.ttl")
    return [schema, BRICK_DATA / "soda_brick.ttl"]
