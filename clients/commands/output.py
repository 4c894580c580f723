"""The standard output of a command whose reader has gone."""

import os
import sys


def discard_output() -> None:
    """Send all further output nowhere, so that Python does not fail again when it flushes a closed pipe."""
    os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
