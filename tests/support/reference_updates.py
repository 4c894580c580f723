"""Updates of a bare Oxigraph store that serves as the reference for the broker."""

import re

from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.sparql.shapes import read_leading_declarations

_GRAPH = r"(?:GRAPH )?([^\s;]+)"
_TRANSFER = re.compile(rf"\b(COPY|MOVE) (SILENT )?{_GRAPH} TO {_GRAPH}")


def clone_store(store):
    """Return a store with the same quads and graphs."""
    copy = OxigraphStore()
    copy.extend(store)
    for graph in store.named_graphs():
        copy.add_graph(graph)
    return copy


def apply_reference_update(store, text, **options):
    """Apply an update like `Store.update`, except that COPY and MOVE need a source and never drop their target."""
    while match := _TRANSFER.search(text):
        keyword, silent, source, target = match.groups("")
        source, target = [name if name == "DEFAULT" else f"GRAPH {name}" for name in (source, target)]
        earlier, before = text[: match.start()], clone_store(store)
        before.update(f"{earlier} INSERT DATA {{ }}", **options)
        if source == target:
            steps = "INSERT DATA { }"
        elif source == "DEFAULT" or before.query(
            f"{read_leading_declarations(text)} ASK {{ {source} {{ }} }}", **options
        ):
            steps = f"CLEAR SILENT {target} ; ADD {source} TO {target}" + f" ; DROP {source}" * (keyword == "MOVE")
        else:
            steps = f"DROP {silent} {source}"
        text = earlier + steps + text[match.end() :]
    store.update(text, **options)
