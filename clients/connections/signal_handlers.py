"""Detects the programs whose blocking calls must not do any of a connection's work on the calling thread.

Python runs a signal handler on the main thread, in the middle of any call. If the handler uses or closes the
connection, it would wait for a lock or a response that only the interrupted call can release.
"""

from __future__ import annotations

import signal
import threading

# Asking for every signal would take longer than queuing an update.
_SIGNAL_NAMES = "SIGTERM", "SIGINT", "SIGHUP", "SIGQUIT", "SIGALRM", "SIGUSR1", "SIGUSR2", "SIGBREAK"
COMMON_SIGNALS = frozenset(getattr(signal, name) for name in _SIGNAL_NAMES if hasattr(signal, name))


def may_run_signal_handler() -> bool:
    """Return whether a signal could make the current thread run a function of the program."""
    if threading.current_thread() is not threading.main_thread():
        return False
    for handler in map(signal.getsignal, COMMON_SIGNALS):
        if callable(handler) and handler is not signal.default_int_handler:
            return True
    return False
