"""The JavaScript client as one module."""

from __future__ import annotations

from support.node_client import MODULE, run_in_node

from triplewire.gates.web.client_module import build_client_module


def test_joined_module_loads_alone_and_exports_the_same_names_as_the_package(tmp_path):
    copy = tmp_path / "triplewire.mjs"
    copy.write_bytes(build_client_module())
    source = "assert.deepEqual(Object.keys(await import(copy)), Object.keys(await import(original)));"
    run_in_node(source, copy=copy.as_uri(), original=MODULE.as_uri())
