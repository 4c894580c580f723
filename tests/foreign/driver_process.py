"""Third-party client in a separate process, controlled through JSON lines.

::

    command   {"n":1,"do":"subscribe","with":{"sparql":..}}
    reply     {"n":1,"value":..}   or   {"n":1,"raised":"KeyError","message":".."}
    event     {"of":"messages","event":"added","value":..}
"""

from __future__ import annotations

import json
import subprocess
import threading
import time
from collections import defaultdict
from contextlib import suppress
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Sequence

TIMEOUT_S = 60.0


class DriverError(Exception):
    """Exception that the third-party client raised. `kind` is the name of its class."""

    def __init__(self, kind: str, message: str) -> None:
        super().__init__(f"{kind}: {message}")
        self.kind = kind
        self.message = message


class DriverProcess:
    """A running driver program."""

    def __init__(self, command: Sequence[str], env: dict[str, str]) -> None:
        self._process = subprocess.Popen(
            command, env=env, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
        )
        self._condition = threading.Condition()
        self._replies: dict[int, dict[str, Any]] = {}
        self._events: defaultdict[tuple[str, str], list[Any]] = defaultdict(list)
        self._errors: list[str] = []
        self._count = 0
        self._readers = [threading.Thread(target=read) for read in (self._read, self._read_errors)]
        for reader in self._readers:
            reader.start()

    def do(self, verb: str, **arguments: Any) -> Any:
        """Send a command and return its result.

        Raises:
            DriverError: The third-party client raised an exception.
        """
        self._count += 1
        command = json.dumps({"n": self._count, "do": verb, "with": arguments})
        assert self._process.stdin is not None
        with suppress(BrokenPipeError):  # the process has exited; `_wait` reports its stderr
            self._process.stdin.write(command + "\n")
            self._process.stdin.flush()
        reply = self._wait(lambda: self._replies.pop(self._count, None), f"an answer to {verb}")
        if "raised" in reply:
            raise DriverError(reply["raised"], reply["message"])
        return reply.get("value")

    def event(self, of: str, name: str) -> Any:
        """Wait for the next event `name` of the object named `of`, and return its value."""
        queue = self._events[of, name]
        return self._wait(lambda: [queue.pop(0)] if queue else None, f"the event {name} of {of}")[0]

    def seen(self, of: str, name: str) -> int:
        """Return the number of such events that have arrived and were not yet consumed."""
        return len(self._events[of, name])

    def close(self) -> None:
        """Stop the driver by closing its standard input."""
        assert self._process.stdin is not None
        with suppress(BrokenPipeError):
            self._process.stdin.close()
        try:
            self._process.wait(10)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()
        for reader in self._readers:
            reader.join()

    def _wait(self, poll: Any, description: str) -> Any:
        deadline = time.monotonic() + TIMEOUT_S
        with self._condition:
            while (value := poll()) is None:
                remaining_s = deadline - time.monotonic()
                ended = self._process.poll() is not None and not self._readers[0].is_alive()
                assert remaining_s > 0 and not ended, f"no {description}; stderr: {''.join(self._errors)}"
                self._condition.wait(min(remaining_s, 0.5))
        return value

    def _read(self) -> None:
        assert self._process.stdout is not None
        with self._process.stdout as lines:
            for line in lines:
                message = json.loads(line)
                with self._condition:
                    if "n" in message:
                        self._replies[message["n"]] = message
                    else:
                        self._events[message["of"], message["event"]].append(message.get("value"))
                    self._condition.notify_all()

    def _read_errors(self) -> None:
        assert self._process.stderr is not None
        with self._process.stderr as lines:
            self._errors.extend(lines)
