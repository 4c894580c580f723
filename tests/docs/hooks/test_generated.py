"""The source folders are linked into a package layout for mkdocstrings."""

from __future__ import annotations

from docs.conftest import ROOT


def test_package_links_are_created_idempotently():
    from generated import on_startup

    for _ in range(2):
        on_startup(command="build", dirty=False)
    assert (ROOT / "build" / "typing" / "triplewire" / "clients" / "sparql.py").samefile(
        ROOT / "clients" / "sparql.py"
    )
