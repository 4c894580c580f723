"""The path /import/preview, at which the web interface has a small data file read by the importer's own code.

Each file is read in a separate process (`clients/historic/upload.py`). The dataset is not touched: the page sends the
resulting updates itself.

A client with the scope `update` posts a CSV, XLSX, JSON or Parquet file of up to 5 MiB as application/octet-stream. The
broker reads up to four files at a time, each for up to 90 seconds. A file without a table or records gets 400 and
`unreadable_file`. The URL has these parameters:

- `name`: The file's name, by default data.csv. Its suffix determines the format, unless the content is JSON or Parquet.
- `corrections`: A JSON object whose `kind` is `readings` or `register`. Both kinds take `sheets` (a list of names, or
  of `*`), `records` (the JSONPath of a list), `sensor_columns`, `date_order` and `zone`. Readings also take
  `time_columns`, `time_format`, `zone_column`, `repeated_hour`, `sensor_name`,
  `sensor_per_column` (the quantity of all columns), `units` (by column), `series_units` (by property or entity),
  `value_columns` (any columns, in place of the guessed ones), `quantity_columns`, `unit_columns` and `ignored_columns`.
  A register also takes `register_name`, `class_name`, `iri_prefix` and `column_roles`. All members are optional.
- `updates`: With `true`, the response includes the updates that import the file.

The response has these members:

- `kind`: `readings` or `register`.
- `sheets`: The names of a workbook's sheets that have a table.
- `mapping`, `settings`, `guesses`: The draft as TOML, its choices, and the choices that are not certain.
- `doubts`: The open questions, each with `answers` whose `corrections` settle it. Until then there are no updates. The
  question about roles also has `columns`, each with its `name`, `examples` and `role`. It stays open while the
  correction `asks_roles` is true.
- `problem`: The reason why the draft cannot be used. There are then no readings and no updates.
- `table`, `readings`: The sensor, property, time, value and unit of some readings, and the number of all.
- `rejected`, `rejections`: The number of rows with invalid values, and the first explanations.
- `warning`: A sentence if different rows give one observation different values or the draft merges sensors, or null.
- `is_too_large`: Whether the file has over 50,000 readings, or over 100,000 cells for values. It then gets no updates.
- `replacement_queries`: Queries whose values of `count` add up to the stored readings that would get another value.
- `values`: The value of each observation, both as terms, by which the page compares two imports of one file.
- `sensor_queries`: If the sensor's name is a guess, such queries for its stored readings that the file does not have.
- `updates`: The requests to send to /update, in order. They only add triples.
- `removals`: For each update of readings, an operation that deletes other results of its observations. A client that
  may delete sends it in the same request, before the update.

The response for a register has some of its things in `headings` and `table`, and no `readings` or `warning`. Unless the
register has a `problem` or is too large, the response also has these members:

- `register`, `things`: The IRIs of the register and of the file's things.
- `members_query`: A query for each `thing` that the broker has in this `register`, or in another register with one of
  the same properties.
- `view_query`, `has_points`: A query for the things with their labels and geometries, and whether any is a point.
"""

from __future__ import annotations

import json
import re
from typing import Any, Final

from triplewire.broker.errors import MalformedRequest, MethodNotAllowed, RequestTooLarge, UnsupportedMediaType
from triplewire.gates.http.request import HttpRequest
from triplewire.gates.http.response import HttpResponse

from .upload_process import UploadReader

PREVIEW_URL_PATH: Final = "/import/preview"
METHODS: Final = ("POST", "OPTIONS")
FILE_MEDIA_TYPE: Final = "application/octet-stream"
MAX_FILE_BYTES: Final = 5 << 20
_TIMEOUT_S: Final = 90.0
_MAX_FILE_NAME_BYTES: Final = 240
_INVALID_FILE_NAME_REGEX: Final = re.compile(r"[/\\\x00-\x1f\x7f]|^\.*$|^[A-Za-z]:")


class FilePreviewGate:
    """The HTTP handler that drafts a mapping for an uploaded file, and responds with its readings."""

    def __init__(self) -> None:
        self._reader = UploadReader(
            "triplewire.clients.historic.upload", timeout_s=_TIMEOUT_S, command="triplewire import"
        )

    async def serve(self, request: HttpRequest, response: HttpResponse) -> None:
        """Respond with the preview as JSON.

        Raises:
            BrokerError: The request is invalid or too large, the file has no table of readings, or too many files
                are being read.
        """
        name, options = _parse_request_head(request)
        content = await request.read_body()
        _check_size(len(content))
        files = {f"upload/{name}": content, "request.json": json.dumps(options).encode()}
        await response.send(200, "application/json", await self._reader.read(request, files))


def _parse_request_head(request: HttpRequest) -> tuple[str, dict[str, Any]]:
    """Return the file's name, and the options for the process."""
    if request.method != "POST":
        raise MethodNotAllowed(f"{request.method} is not allowed for a file", allowed_methods=METHODS)
    if request.media_type != FILE_MEDIA_TYPE:
        raise UnsupportedMediaType(f"send the file as {FILE_MEDIA_TYPE}")
    if (length := request.header("content-length") or "").isdigit():
        _check_size(int(length))
    parameters = request.url_parameters()
    parameters.refuse_unknown("name", "corrections", "updates")
    name = parameters.get_single("name") or "data.csv"
    if _INVALID_FILE_NAME_REGEX.search(name) or len(name.encode()) > _MAX_FILE_NAME_BYTES:
        raise MalformedRequest(f"name must be the name of a file, without a folder, not {name!r:.100}")
    corrections = parameters.get_single("corrections") or "{}"
    return name, {"corrections": corrections, "updates": parameters.get_single("updates") == "true"}


def _check_size(size: int) -> None:
    if size > MAX_FILE_BYTES:
        raise RequestTooLarge(f"the file is over {MAX_FILE_BYTES >> 20} MiB: use `triplewire import`")
