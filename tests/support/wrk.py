"""Load generation with wrk, whose low overhead ensures that the server is what is measured."""

from __future__ import annotations

import re
import shutil
import subprocess
import tempfile
from typing import NamedTuple

from support.requirements import missing

PROGRAM = shutil.which("wrk")
DURATION_S = 2
_FIGURES = re.compile(r"FIGURES (\S+) (\S+) (\S+) (\d+)")
_SCRIPT = """
n = 0
function init(args) math.randomseed({seed}) end
local function text() {text} end
function request()
  return wrk.format("POST", "{path}", {{["Content-Type"] = "application/sparql-{form}"}}, text())
end
function done(summary, latency, requests)
  local e = summary.errors
  io.write(string.format("FIGURES %f %f %f %d\\n", summary.requests / summary.duration * 1e6,
    latency:percentile(50), latency:percentile(99), e.status + e.connect + e.read + e.write + e.timeout))
end
"""


class WrkResult(NamedTuple):
    """Throughput in requests per second, and latencies in microseconds."""

    rate: float
    median_us: float
    p99_us: float


def load(url: str, form: str, text: str, connections: int, seed: int = 1) -> WrkResult:
    """POST queries or updates to the path named by `form`.

    `text` is the body of a Lua function that returns the next one.
    """
    if PROGRAM is None:
        missing("the program wrk")
    with tempfile.NamedTemporaryFile("w", suffix=".lua") as script:
        script.write(_SCRIPT.format(seed=seed, text=text, path=f"/{form}", form=form))
        script.flush()
        command = [PROGRAM, "-t1", f"-c{connections}", f"-d{DURATION_S}s", "-s", script.name, url]
        output = subprocess.run(command, capture_output=True, text=True, check=True).stdout
    found = _FIGURES.search(output)
    assert found is not None and not int(found[4]), output
    return WrkResult(*map(float, found.groups()[:3]))
