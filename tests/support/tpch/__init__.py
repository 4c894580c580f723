"""A wholesaler's orders and 22 questions about them, derived from the benchmark TPC-H.

The tables, the proportions and the questions follow that specification, but the data comes from a generator of our
own. So no figure that is measured with it is a TPC-H result, or comparable to one.
"""

import tomllib
from pathlib import Path
from typing import NamedTuple

PROLOGUE = "PREFIX : <urn:tpch:> PREFIX xsd: <http://www.w3.org/2001/XMLSchema#> "


class Question(NamedTuple):
    """One question in both languages, with the same columns in the same order."""

    sparql: str
    sql: str


_TEXTS = tomllib.loads(Path(__file__).with_name("questions.toml").read_text(encoding="utf-8"))
QUESTIONS = {name: Question(PROLOGUE + texts["sparql"], texts["sql"]) for name, texts in _TEXTS.items()}
