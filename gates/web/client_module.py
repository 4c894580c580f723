"""The JavaScript client as one module, which a page can import or copy without a build step.

The client's modules are joined in the order of their dependencies, without their import statements. That is correct
because they use only named imports without renaming, have no import cycles, and share no top-level name.
"""

from __future__ import annotations

import re
from graphlib import TopologicalSorter
from importlib.resources import files

_IMPORT = re.compile(
    r'^(?:import|export) \{(?P<names>[\w\s,]*)\} from "\./(?:src/)?(?P<file>\w+\.js)";\n+', re.MULTILINE
)
_EXPORT = re.compile(r"^export (?P<declaration>(?:async )?(?:class|const|function) (?P<name>\w+))", re.MULTILINE)


def build_client_module() -> bytes:
    """Join the client's modules into one that exports the same names as `client/triplewire.js`."""
    folder = files(__package__).joinpath("client")
    index = folder.joinpath("triplewire.js").read_text(encoding="utf-8")
    public_names = {name.strip() for match in _IMPORT.finditer(index) for name in match["names"].split(",")}
    sources = {
        file.name: file.read_text(encoding="utf-8")
        for file in folder.joinpath("src").iterdir()
        if file.name.endswith(".js")
    }
    imports = {name: [match["file"] for match in _IMPORT.finditer(sources[name])] for name in sorted(sources)}
    text = "\n".join([index, *(sources[name] for name in TopologicalSorter(imports).static_order())])
    text = _EXPORT.sub(lambda match: match[0] if match["name"] in public_names else match["declaration"], text)
    return _IMPORT.sub("", text).encode()
