"""Runs programs that use the JavaScript client in Node."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path
from typing import Any

from .requirements import program

MODULE = Path(__file__).parents[2] / "gates" / "web" / "client" / "triplewire.js"
_PRELUDE = f"""
import assert from "node:assert/strict";
import {{ ConnectionLost, HistoryIncomplete, Iri, Literal, TokenError, Triplewire, sparql, termsOf }}
  from {json.dumps(MODULE.as_uri())};
async function until(condition) {{
  for (const deadline = Date.now() + 30_000; !condition(); ) {{
    assert(Date.now() < deadline, `timed out waiting for ${{condition}}`);
    await new Promise(resolve => setTimeout(resolve, 10));
  }}
}}
"""


def run_in_node(source: str, **constants: Any) -> None:
    """Run a module with the client's exports, `assert`, `until` and the constants; fail unless it exits by itself."""
    declarations = "".join(f"const {name} = {json.dumps(value)};\n" for name, value in constants.items())
    result = subprocess.run(
        [program("node"), "--experimental-websocket", "--input-type=module"],
        input=_PRELUDE + declarations + source,
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )
    assert result.returncode == 0, result.stdout + result.stderr
