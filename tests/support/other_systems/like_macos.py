"""Run `triplewire` with the Linux facilities that macOS lacks switched off."""

import os
import resource
from pathlib import Path

from triplewire.broker.readers import forking, memory
from triplewire.clients.cli import main

get_limit, set_limit, close_range = resource.getrlimit, resource.setrlimit, os.closerange
HARD_FILE_LIMIT = get_limit(resource.RLIMIT_NOFILE)[1]


def get_limit_with_infinite_files(kind):
    soft, hard = get_limit(kind)
    return soft, resource.RLIM_INFINITY if kind == resource.RLIMIT_NOFILE else hard


def set_limit_like_macos(kind, limits):
    if kind == resource.RLIMIT_AS or (kind == resource.RLIMIT_NOFILE and not 0 < limits[0] <= 10_240):
        raise ValueError("current limit exceeds maximum limit")
    if kind == resource.RLIMIT_NOFILE:
        limits = min(limits[0], HARD_FILE_LIMIT), HARD_FILE_LIMIT
    set_limit(kind, limits)


def close_short_range(first, end):
    assert end - first < 1000, "macOS makes one system call for each number"
    close_range(first, end)


set_limit(resource.RLIMIT_NOFILE, (256, HARD_FILE_LIMIT))
resource.getrlimit, resource.setrlimit = get_limit_with_infinite_files, set_limit_like_macos
os.closerange = close_short_range
forking._prctl = None
memory._PROC = Path("/nonexistent")
main()
