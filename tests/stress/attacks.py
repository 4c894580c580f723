"""Helper that runs attackers.py against the broker of a test."""

from __future__ import annotations

import json
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING

from stress.peers import raise_open_file_limit

if TYPE_CHECKING:
    from collections.abc import Iterator

    from support.running import RunningBroker

# The number of attackers of each kind.
ATTACKS = {"slowloris": 500, "drip": 500, "idle": 1000, "bombs": 4, "deep": 6, "long": 6}
# No timeout rescues the broker: the attackers keep their connections until they leave.
SETTINGS = (
    "limits.sockets=20000",
    "http.header_timeout_s=600",
    "http.body_timeout_s=600",
    "security.attempts_per_minute=0",
)


@contextmanager
def attacking(broker: RunningBroker, kind: str, count: int) -> Iterator[dict[str, int]]:
    """Keep `count` attackers active during the block. Afterwards, the yielded dict counts the responses they got."""
    raise_open_file_limit(count + 500)
    program = Path(__file__).with_name("attackers.py")
    command = [sys.executable, "-P", str(program), kind, broker.http, broker.ws, str(count)]
    responses: dict[str, int] = {}
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout is not None
            assert process.stdout.readline() == "ready\n"
            yield responses
            output, _ = process.communicate("", timeout=60)
            assert process.returncode == 0
            responses.update(json.loads(output))
        finally:
            process.kill()
