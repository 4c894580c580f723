"""Query results and subscriptions as pandas DataFrames, with charts that update. For notebooks and for scripts.

`query` runs a query once, `Live` stays up to date, and `chart` redraws a `Live` when it changes. `points`
reads a history, `write_points` adds to one, and `frame` converts the results of the other clients to a DataFrame.
Requires the `notebook` extra.
"""

from triplewire.broker.runtime.extras import describe_missing_extra

try:
    import matplotlib as _matplotlib  # noqa: F401, ICN001 - report a missing extra here
    import pandas as _pandas  # noqa: F401, ICN001
except ModuleNotFoundError as error:
    raise ModuleNotFoundError(
        describe_missing_extra(__name__, "notebook"),
        name=error.name,
    ) from error

from triplewire.clients.historic.point_frames import write_points

from .charts import Chart, chart
from .frames import frame, query
from .histories import points
from .live import Live

__all__ = ["Chart", "Live", "chart", "frame", "points", "query", "write_points"]
