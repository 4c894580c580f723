"""Coverage-guided fuzzing of a check in `support.fuzzing`: `coverage_guided.py CHECK [-max_total_time=600]`.

This is not part of the test suite, and needs `pip install atheris`. It stops at the first failing input and saves it.
"""

from __future__ import annotations

import sys
from pathlib import Path

import atheris

sys.path.insert(0, str(Path(__file__).parents[1]))
with atheris.instrument_imports(include=["triplewire"]):
    from support import fuzzing

SEPARATOR = " "


def main() -> None:
    """Fuzz the check that the command line names."""
    checks_by_name = {check.__name__: check for check in (*fuzzing.TEXT_CHECKS, *fuzzing.MESSAGE_CHECKS)}
    check = checks_by_name[sys.argv.pop(1)]

    def run_check(data: bytes) -> None:
        # The first byte selects the mode: bytes index SPARQL keywords, or are the text itself.
        if data[:1] == b"\1":
            check(SEPARATOR.join(fuzzing.WORDS[byte % len(fuzzing.WORDS)] for byte in data[1:]))
        else:
            check(data[1:].decode("utf-8", "replace"))

    atheris.Setup(sys.argv, run_check)
    atheris.Fuzz()


if __name__ == "__main__":
    main()
