"""Helper that runs a `triplewire` command as a subprocess."""

from __future__ import annotations

import signal
import subprocess
import sys
from contextlib import contextmanager

from . import preloaded


@contextmanager
def run_cli_process(*arguments):
    """Run `triplewire` with the given arguments during the block, and stop it with SIGINT."""
    command = [sys.executable, "-P", "-m", "triplewire.clients", *arguments]
    with preloaded.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
        try:
            yield process
        finally:
            process.send_signal(signal.SIGINT)
            process.errors = process.communicate(timeout=30)[1].decode()
