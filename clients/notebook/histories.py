"""The points of a history as a DataFrame."""

from __future__ import annotations

from typing import Any, Unpack

import pandas as pd

from triplewire.clients.client_credentials import resolve_authorization
from triplewire.clients.point_columns import ColumnType, PointColumn, iter_column_pages
from triplewire.clients.protocol.authorization import Authorization
from triplewire.clients.protocol.histories import PointOptions
from triplewire.clients.settings import ClientSettings
from triplewire.clients.sparql import SparqlClient

_DTYPE_BY_COLUMN_TYPE = {ColumnType.TEXT: "string", ColumnType.COUNT: "Int64", ColumnType.NUMBER: "Float64"}


def points(
    url: str,
    name: str,
    *,
    identity: str | None = None,
    authorization: Authorization | None = None,
    settings: ClientSettings | None = None,
    **options: Unpack[PointOptions],
) -> pd.DataFrame:
    """Read points of a history into a DataFrame.

    Args:
        url: The broker's base URL.
        name: The name of the history.
        identity: For a secure broker, an identity that `triplewire register` has registered.
        authorization: A source of tokens, instead of `identity`.
        settings: Timeouts, retries and TLS options.
        **options: The keyword arguments of `SparqlClient.points`, whose exceptions also apply.

    Returns:
        The keys as text, `time` in `timezone` or else in UTC, `value` for numbers, and `text` for other values. Labels
            are text, and aggregates replace `value` and `text`.
    """
    tokens = resolve_authorization(url, identity, authorization, settings)
    with SparqlClient(url, authorization=tokens, settings=settings) as client:
        pages = [
            pd.DataFrame({column.name: _build_array(column) for column in columns})
            for columns in iter_column_pages(client, name, options)
        ]
    frame = pd.concat(pages, ignore_index=True)
    frame["time"] = frame["time"].dt.tz_convert(options.get("timezone") or "UTC")
    return frame


def _build_array(column: PointColumn) -> Any:
    if column.type is ColumnType.TIME:
        return pd.DatetimeIndex(column.cells.view("datetime64[us]")).tz_localize("UTC").array
    return pd.array(column.cells, dtype=_DTYPE_BY_COLUMN_TYPE[column.type])
