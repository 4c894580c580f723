"""Bulk import of sensor files with Spark, and the Parquet archive of a broker's journal.

A mapping is compiled to a plan (`plan.py`). `execution/` runs the plan on Spark, and `plain/` without it. Both write
the same files (`parts/`), which `loading/` sends to a broker. For a history, those files have points in place of quads.
A register becomes ordinary updates (`register.py`), so the broker has no code for registers.

No other package imports pyspark, and here only the modules that run on Spark do. Those need the extra `spark`.

Spark executes a plan in its own expressions, with all rules for one source in a single pass. `plain/` evaluates the
same plan row by row, and is tested against Spark. The manifest of the files is written last, so an unfinished run
cannot be loaded. The files have no blank nodes, so loading one twice changes nothing. Each import keeps a copy in the
user's state directory, with what it needs to be undone (`loading/import_log.py`).
"""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING

from .spark.versions import check_installed_spark

if TYPE_CHECKING:
    from .dataframes import MappedQuads, load_quads, map_to_quads, read_archive
    from .journal.source import register_spark_data_sources
    from .point_frames import write_points
    from .points import read_points

__all__ = [
    "MappedQuads",
    "load_quads",
    "map_to_quads",
    "read_archive",
    "read_points",
    "register_spark_data_sources",
    "write_points",
]
_MODULE_BY_NAME = {
    "read_points": ".points",
    "register_spark_data_sources": ".journal.source",
    "write_points": ".point_frames",
}


def __getattr__(name: str) -> object:
    """Import the DataFrame functions on first use, because the rest of the package must load without Spark."""
    if name not in __all__:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    if name not in ("read_points", "write_points"):  # These two need nothing of Spark 4.
        check_installed_spark()
    return getattr(import_module(_MODULE_BY_NAME.get(name, ".dataframes"), __name__), name)
