"""An update that Oxigraph carries out and takes back, to learn the solutions of its patterns (`broker/update/plan.py`).

Its text calls `NOTE` with each solution, and `BLANK` for a new blank node.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

import pyoxigraph
from pyoxigraph import BlankNode, Literal, NamedNode

from triplewire.broker.model import Row, Term

NOTE = NamedNode("urn:x-triplewire:note")
BLANK = NamedNode("urn:x-triplewire:blank")
_END = "urn:x-triplewire:end-of-rehearsal"
_TRUE = Literal(True)


def rehearsed(store: pyoxigraph.Store, sparql: str, options: Mapping[str, Any]) -> list[Row]:
    """The arguments of each call of `NOTE`; the store stays as it is.

    Raises:
        SyntaxError, RuntimeError: the update is none, or fails.
        OSError: the store failed, or was opened for reading only.
    """
    noted: list[Row] = []

    def note(*terms: Term) -> Literal:
        noted.append(terms)
        return _TRUE

    functions: dict[NamedNode, Callable[..., Any]] = {NOTE: note, BLANK: lambda *_: BlankNode()}
    try:
        store.update(
            f"{sparql} ; CREATE GRAPH <{_END}> ; CREATE GRAPH <{_END}>", custom_functions=functions, **options
        )
    except RuntimeError as error:
        if "read-write instances" in str(error):
            raise OSError("there is no room on the disk to work out the update") from error
        if _END not in str(error):
            raise
    return noted
