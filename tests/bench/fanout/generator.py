"""Consumer process, controlled by JSON lines: `python -m bench.fanout.generator '<plan>'`.

The plan has host, port, protocol, path, source, consumers, rate (connections a second) and join_s. The process reports
when its consumers have connected. `{"count": true}` returns the current counts. `{"report": n}` returns the outcome for
events 1 to n and ends the process, as does the end of its input.
"""

from __future__ import annotations

import json
import sys
import time

from .crowd import Crowd
from .handshakes import HANDSHAKES
from .processes import emit, raise_open_file_limit

_EVICTION_INTERVAL_S = 0.5


def main() -> None:
    """Connect the consumers and serve commands."""
    plan = json.loads(sys.argv[1])
    raise_open_file_limit()
    handshake = HANDSHAKES[plan["protocol"]]
    crowd = Crowd((plan["host"], plan["port"]), lambda: handshake(plan["path"]), plan["source"])
    crowd.join(plan["consumers"], plan["rate"], time.monotonic() + plan["join_s"])
    emit(joined=len(crowd), refused=crowd.refused[:3])
    _serve(crowd)
    crowd.close()


def _serve(crowd: Crowd) -> None:
    commands = sys.stdin.buffer.raw  # unbuffered, so that epoll sees pending commands
    crowd.watch(commands.fileno())
    forget_at = 0.0
    while True:
        has_command = crowd.round(1.0)
        if (now := time.monotonic()) > forget_at:
            crowd.forget()
            forget_at = now + _EVICTION_INTERVAL_S
        if not has_command:
            continue
        line = commands.readline()
        command = json.loads(line) if line else {}
        if "count" not in command:
            if "report" in command:
                wanted = range(1, command["report"] + 1)
                emit(
                    **crowd.missing(wanted),
                    orders=crowd.list_orders(wanted),
                    delays=crowd.delays.encode(),
                    deliveries=len(crowd.delays),
                )
            return
        emit(items=crowd.items, bytes=crowd.bytes, consumers=len(crowd), cpu_s=time.process_time())


if __name__ == "__main__":
    main()
