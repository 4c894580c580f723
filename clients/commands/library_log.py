"""What the commands show of the client library's log."""

from __future__ import annotations

import logging
import sys


class _WarningPrinter(logging.Handler):
    def emit(self, record: logging.LogRecord) -> None:
        from triplewire.clients.prefixes import escape_control_characters

        print(escape_control_characters(f"warning: {record.getMessage()}"), file=sys.stderr)


_WARNING_PRINTER = _WarningPrinter()


def configure_library_log() -> None:
    """Print the broker's warnings to standard error, and hide the rest, which would repeat the commands' errors."""
    logging.getLogger("triplewire.clients").addHandler(logging.NullHandler())
    logging.getLogger("triplewire.clients.warnings").addHandler(_WARNING_PRINTER)
