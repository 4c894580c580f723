"""The picture in ARCHITECTURE.md as a test: who may import whom."""

from __future__ import annotations

import ast
import re
from functools import cache
from itertools import chain
from pathlib import Path

ROOT = Path(__file__).parents[2]
FOLDERS = ("broker", "clients", "conf", "gates", "jsap", "spu")

# The nouns, and what knows nothing but them: everybody may use these.
COMMON = (
    "broker.composition",
    "broker.config",
    "broker.errors",
    "broker.model",
    "broker.rights",
    "broker.runtime",
    "broker.sparql",
    "broker.telemetry",
    "broker.wire",
)
# What each may use besides itself and `COMMON`; the longest name that fits counts.
PICTURE: dict[str, tuple[str, ...]] = {
    **dict.fromkeys(COMMON, ()),
    "broker.security": (),
    "spu": (),
    "jsap": (),
    # Exact changes, kept
    "broker.journal": (),
    "broker.readers": ("broker.journal",),
    "broker.dataset": ("broker.journal", "broker.readers"),
    # From a text to its answer or its change
    "broker.update": ("broker.journal", "broker.readers"),
    "broker.store": ("broker.dataset", "broker.journal", "broker.readers", "broker.update"),
    "broker.remote_store": ("broker.readers", "broker.store", "broker.update", "spu"),
    "broker.engine": ("broker.readers", "broker.store", "spu"),
    # Ways in and out
    "gates": ("broker.engine", "broker.security", "clients", "jsap"),
    "gates.journal_feed": ("broker.dataset", "broker.journal", "broker.security", "gates"),
    "broker.replication": (
        "broker.dataset",
        "broker.engine",
        "broker.journal",
        "broker.security",
        "broker.store",
        "clients",
        "gates",
    ),
    "clients": ("jsap",),
    "clients.kafka": ("broker.journal", "clients"),
    "clients.mcp": ("clients", "jsap", "spu"),
    "clients.historic": ("broker.dataset", "broker.journal", "clients"),
    # Programs: nobody imports `broker.server` but who starts it
    "broker.server": ("broker", "gates", "spu"),
    "broker.server.commands": ("broker", "clients.commands"),
    "clients.testing": ("broker.server", "clients", "jsap"),
    "clients.commands": ("broker.dataset", "broker.journal", "broker.server", "clients", "jsap", "spu"),
    "conf": ("broker.server", "clients", "jsap"),
}
ASYNCIO = (
    "broker.engine.alarm",
    "broker.engine.answer",
    "broker.engine.resumable",
    "broker.engine.scheduler",
    "broker.replication",
    "broker.runtime.kafka",
    "broker.runtime.tasks",
    "broker.security",
    "broker.server",
    "clients",
    "conf",
    "gates",
)
BARE = re.compile(rf"\s*(from|import) ({'|'.join(FOLDERS)})[ .]")
SOURCES = sorted(path for folder in FOLDERS for path in (ROOT / folder).rglob("*.py"))


def name_of(path: Path) -> str:
    parts = path.relative_to(ROOT).with_suffix("").parts
    return ".".join(part for part in parts if part != "__init__")


def is_module(name: str) -> bool:
    return (ROOT / name.replace(".", "/")).with_suffix(".py").exists()


def is_folder(name: str) -> bool:
    return (ROOT / name.replace(".", "/") / "__init__.py").exists()


@cache
def import_statements(path: Path) -> list[tuple[ast.Import | ast.ImportFrom, bool]]:
    """Each with whether it is only for the type checker."""
    return [
        (node, isinstance(block, ast.If) and ast.unparse(block.test) == "TYPE_CHECKING")
        for block in ast.parse(path.read_text(encoding="utf-8")).body
        for node in ast.walk(block)
        if isinstance(node, ast.Import | ast.ImportFrom)
    ]


def imports_of(path: Path, *, at_run_time: bool = False) -> set[str]:
    """Absolute names, without the leading `triplewire.`; foreign modules by their first name."""
    package = name_of(path).split(".")
    if path.name != "__init__.py":
        package = package[:-1]
    found: set[str] = set()
    for node, for_types in import_statements(path):
        if at_run_time and for_types:
            continue
        if isinstance(node, ast.Import):
            found.update(alias.name.removeprefix("triplewire.") for alias in node.names)
        else:
            above = package[: len(package) - node.level + 1] if node.level else []
            module = ".".join([*above, *([node.module] if node.module else [])]).removeprefix("triplewire.")
            names = [f"{module}.{alias.name}" for alias in node.names]
            found.update(name if is_module(name) or is_folder(name) else module for name in names)
    return found


def allowed_for(name: str) -> tuple[str, ...]:
    prefix = max((part for part in PICTURE if is_in(name, part)), key=len, default=None)
    assert prefix is not None, f"{name} has no place in the picture: give it one"
    return (prefix, *COMMON, *PICTURE[prefix])


def is_in(name: str, folder: str) -> bool:
    return name == folder or name.startswith(f"{folder}.")


@cache
def imports_of_all() -> dict[str, tuple[Path, set[str]]]:
    return {name_of(path): (path, imports_of(path)) for path in SOURCES}


def test_imports_point_down():
    """No file imports what the picture does not let it."""
    wrong = {}
    for name, (path, imports) in imports_of_all().items():
        if path.name == "__init__.py" and path.parent.parent == ROOT:
            continue
        allowed = allowed_for(name)
        ours = {found for found in imports if found.split(".")[0] in FOLDERS}
        forbidden = {found for found in ours if not any(is_in(found, part) for part in allowed)}
        if forbidden:
            wrong[name] = forbidden
    assert not wrong


def test_no_folders_import_each_other_in_a_circle():
    """A folder that has folders in it counts by its modules."""
    folders = {path.parent for path in SOURCES}
    parents = {folder.parent for folder in folders}

    def place(name: str) -> str:
        path = ROOT / name.replace(".", "/")
        return (
            name if path in parents or (path.parent in parents and is_module(name)) else name_of(path.parent)
        )

    below: dict[str, set[str]] = {}
    for path in SOURCES:
        here = place(name_of(path)) if path.name != "__init__.py" else name_of(path)
        found = {place(name) if is_module(name) else name for name in imports_of(path, at_run_time=True)}
        below.setdefault(here, set()).update(
            name for name in found if name.split(".")[0] in FOLDERS and name != here
        )
    # Whoever needs nobody any more goes, until only circles are left
    while lowest := {name for name, needs in below.items() if not needs & below.keys()}:
        below = {name: needs for name, needs in below.items() if name not in lowest}
    while highest := below.keys() - set(chain.from_iterable(below.values())):
        below = {name: needs for name, needs in below.items() if name not in highest}
    cycles = {name: needs & below.keys() for name, needs in below.items() if not is_module(name)}
    assert not cycles, str(cycles)


def test_the_bare_folder_names_are_never_imported():
    """`import broker` would make second copies of every class: only `triplewire.broker` is right."""
    found = [
        f"{path}:{number}"
        for path in SOURCES
        for number, line in enumerate(path.read_text(encoding="utf-8").splitlines(), 1)
        if BARE.match(line)
    ]
    assert not found


def test_asyncio_stays_above_the_core():
    """Above the scheduler everything is asyncio, below it nothing is."""
    users = [name for name, (_, imports) in imports_of_all().items() if "asyncio" in imports]
    assert users
    assert not [name for name in users if not any(is_in(name, folder) for folder in ASYNCIO)]


def test_pyspark_stays_in_the_historic_clients():
    """A sensor that imports the clients must not load Spark."""
    users = [
        name
        for name, (_, imports) in imports_of_all().items()
        if any(imported.split(".")[0] == "pyspark" for imported in imports)
    ]
    assert users
    assert not [name for name in users if not is_in(name, "clients.historic")]


def test_a_forbidden_import_is_seen():
    """The check can fail: a unit that imports a gate is caught."""
    allowed = allowed_for("spu.units.naive")
    assert not any(is_in("gates.subscribers.outbox", part) for part in allowed)
    assert any(is_in("broker.model", part) for part in allowed)
