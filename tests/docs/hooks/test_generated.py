"""The source folders are linked into a package layout for mkdocstrings."""

from __future__ import annotations

from docs.conftest import ROOT


def test_docs_startup_hook_links_sources_into_a_package_folder_and_can_run_twice():
    from generated import on_startup

    for _ in range(2):
        on_startup(command="build", dirty=False)
    assert (ROOT / "build" / "typing" / "triplewire" / "clients" / "sparql.py").samefile(
        ROOT / "clients" / "sparql.py"
    )
