"""Run `triplewire` without the POSIX modules, forks and event loop signal handlers that Windows lacks."""

import asyncio
import os
import signal
import sys

sys.modules.update(dict.fromkeys(("fcntl", "resource", "termios", "uvloop")))
del os.fork, signal.SIGHUP, signal.SIGKILL
asyncio.SelectorEventLoop.add_signal_handler = asyncio.AbstractEventLoop.add_signal_handler

from triplewire import clients  # noqa: E402
from triplewire.clients import cli  # noqa: E402

if sys.argv[1:]:
    cli.main()
for name in clients.__all__:
    getattr(clients, name)
for commands in cli.COMMANDS_BY_HELP_SECTION.values():
    for name in commands.keys() - {"journal"}:
        assert cli.run([name, "--help"]) == 0, name
