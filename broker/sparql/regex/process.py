"""Matching in a subprocess that can be killed, because neither RE2 nor Oxigraph can be interrupted."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import threading
from collections.abc import Callable

from .pattern import Pattern

_POLL_INTERVAL_S = 0.01
_VERDICTS = {b"1": True, b"0": False}


def search_in_process(pattern: Pattern, text: str, pause: Callable[[], None]) -> bool:
    """Return whether a text has a match. `pause` is called while the process works, and may raise to kill it.

    Raises:
        OSError: The process could not start, or ended without an answer.
    """
    request = json.dumps([pattern.expression, pattern.flags]).encode() + b"\n" + text.encode()
    answers: list[bytes] = []
    command = [sys.executable, "-P", "-m", __name__]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:  # noqa: S603
        exchange = threading.Thread(target=lambda: answers.append(process.communicate(request)[0]), daemon=True)
        exchange.start()
        try:
            while exchange.is_alive():
                pause()
                exchange.join(_POLL_INTERVAL_S)
        finally:
            process.kill()
            exchange.join()
    if not answers or answers[0] not in _VERDICTS:
        raise OSError(f"the process that matches a pattern ended with status {process.returncode}")
    return _VERDICTS[answers[0]]


def _answer_request() -> None:
    pattern = Pattern(*json.loads(sys.stdin.buffer.readline()))
    has_match = pattern.search(sys.stdin.buffer.read().decode())
    os.write(sys.stdout.fileno(), b"1" if has_match else b"0")


def _main() -> None:
    """Answer one request, unless the parent ends first."""
    parent = os.getppid()
    worker = threading.Thread(target=_answer_request, daemon=True)
    worker.start()
    while worker.is_alive() and os.getppid() == parent:
        worker.join(0.1)
    os._exit(0)


if __name__ == "__main__":
    _main()
