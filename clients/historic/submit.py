"""Script for spark-submit that runs `triplewire` with the arguments that follow the file name.

    spark-submit --master yarn .../submit.py import --mapping M.toml --out hdfs://.../parts 'hdfs://.../2015/*.csv'

The command uses spark-submit's master. `python -m triplewire.clients.historic.submit --path` prints this file's path.
"""

from __future__ import annotations

import sys
from pathlib import Path

PACKAGE_FOLDER = Path(__file__).resolve().parent


def main(arguments: list[str]) -> int:
    """Run `triplewire` with the arguments, and return its exit code."""
    if arguments == ["--path"]:
        print(Path(__file__).resolve())  # noqa: T201 - the command's output
        return 0
    from triplewire.clients.cli import run

    return run(arguments)


if __name__ == "__main__":
    # Python puts a script's folder first on sys.path, where this package's modules would shadow top-level packages.
    sys.path[:] = [folder for folder in sys.path if Path(folder or ".").resolve() != PACKAGE_FOLDER]
    sys.exit(main(sys.argv[1:]))
