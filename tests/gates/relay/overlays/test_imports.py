"""The modules that arrange an overlay do no I/O and read no clock."""

from __future__ import annotations

import ast
import inspect
import sys

import pytest

from triplewire.gates.relay.overlays import delays, exchanges, graph, paths, topology


@pytest.mark.parametrize("module", [delays, exchanges, graph, paths, topology])
def test_module_imports_nothing_that_does_io(module):
    names = set()
    for node in ast.walk(ast.parse(inspect.getsource(module))):
        if isinstance(node, ast.Import):
            names.update(alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom) and not node.level:
            names.add(node.module)
    packages = {name.partition(".")[0] for name in names}
    assert packages <= {*sys.stdlib_module_names, "triplewire"}
    assert packages.isdisjoint({"asyncio", "socket", "time", "threading", "os", "pathlib"})
