"""The path /import/preview, at which the web interface has a small data file read by the importer's own code.

Each file is read in a separate process (`clients/historic/upload.py`). Parsing in a thread would hold the GIL, and
could not be stopped when the client leaves. The dataset is not touched: the page sends the resulting updates itself.

A client with the scope `update` posts a CSV, XLSX, JSON or Parquet file of up to 5 MiB as application/octet-stream. The
broker reads up to four files at a time, each for up to 90 seconds. A file without a table or records gets 400 and
`unreadable_file`. The URL has these parameters:

- `name`: The file's name, by default data.csv. Its suffix determines the format, unless the content is JSON or Parquet.
- `corrections`: A JSON object whose `kind` is `readings` or `register`. Both kinds take `sheets` (a list of names, or
  of `*`), `sensor_columns`, `date_order` and `zone`. Readings also take `time_columns`, `time_format`, `sensor_name`,
  `sensor_per_column` (the quantity of all columns), `units` (by column), `series_units` (by property or entity),
  `value_columns` (any columns, in place of the guessed ones) and `ignored_columns`. A register also takes
  `register_name`, `class_name`, `iri_prefix` and `column_roles`. All members are optional.
- `updates`: With `true`, the response includes the updates that import the file.

The response has these members:

- `kind`: `readings` or `register`.
- `sheets`: The names of a workbook's sheets.
- `mapping`, `settings`, `guesses`: The draft as TOML, its choices, and the choices that are not certain.
- `problem`: The reason why the draft cannot be used. There are then no readings and no updates.
- `table`, `readings`: The sensor, property, time, value and unit of some readings, and the number of all.
- `rejected`, `rejections`: The number of rows with invalid values, and the first explanations.
- `warning`: A sentence if different rows give one observation different values or the draft merges sensors, or null.
- `is_too_large`: Whether the file has over 50,000 readings, or over 100,000 cells for values. It then gets no updates.
- `replacement_queries`: Queries whose values of `count` add up to the stored readings that would get another value.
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

import asyncio
import json
import os
import re
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path
from typing import Any, Final

from triplewire.broker.errors import (
    DeadlineExceeded,
    EngineError,
    MalformedRequest,
    MethodNotAllowed,
    RequestTooLarge,
    TooManyRequests,
    UnsupportedMediaType,
)
from triplewire.gates.http.request import ClientDisconnected, HttpRequest
from triplewire.gates.http.response import HttpResponse

PREVIEW_URL_PATH: Final = "/import/preview"
METHODS: Final = ("POST", "OPTIONS")
FILE_MEDIA_TYPE: Final = "application/octet-stream"
MAX_FILE_BYTES: Final = 5 << 20
_MAX_PROCESSES: Final = 4
_TIMEOUT_S: Final = 90.0
_POLL_INTERVAL_S: Final = 0.05
_MAX_FILE_NAME_BYTES: Final = 240
_INVALID_FILE_NAME_REGEX: Final = re.compile(r"[/\\\x00-\x1f\x7f]|^\.*$|^[A-Za-z]:")


class FilePreviewGate:
    """The HTTP handler that drafts a mapping for an uploaded file, and responds with its readings."""

    def __init__(self) -> None:
        self._process_count = 0

    async def serve(self, request: HttpRequest, response: HttpResponse) -> None:
        """Respond with the preview as JSON.

        Raises:
            BrokerError: The request is invalid or too large, the file has no table of readings, or too many files
                are being read.
        """
        name, options = _parse_request_head(request)
        content = await request.read_body()
        _check_size(len(content))
        if self._process_count >= _MAX_PROCESSES:
            raise TooManyRequests(f"the broker is already reading {_MAX_PROCESSES} files: try again")
        with request.reserve_client_quota("queries"):
            preview = await self._read_unless_disconnected(request, name, content, options)
        await response.send(200, "application/json", preview)

    async def _read_unless_disconnected(
        self, request: HttpRequest, name: str, content: bytes, options: dict[str, Any]
    ) -> bytes:
        is_canceled = threading.Event()
        reading = asyncio.ensure_future(asyncio.to_thread(_read_in_process, name, content, options, is_canceled))
        self._process_count += 1
        reading.add_done_callback(self._release_process)
        disconnect = asyncio.ensure_future(request.wait_for_disconnect())
        try:
            await asyncio.wait((reading, disconnect), return_when=asyncio.FIRST_COMPLETED)
        finally:
            is_canceled.set()
            disconnect.cancel()
        if not reading.done():
            raise ClientDisconnected
        return reading.result()

    def _release_process(self, reading: asyncio.Future[bytes]) -> None:
        self._process_count -= 1
        if not reading.cancelled():
            reading.exception()  # Otherwise asyncio logs the error of a client that has left.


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


def _read_in_process(name: str, content: bytes, options: dict[str, Any], is_canceled: threading.Event) -> bytes:
    try:
        with tempfile.TemporaryDirectory(prefix="triplewire-upload-") as folder_name:
            folder = Path(folder_name)
            (folder / "upload").mkdir()
            (folder / "upload" / name).write_bytes(content)
            (folder / "request.json").write_text(json.dumps(options), encoding="ascii")
            _run_process(folder, is_canceled)
            if (folder / "error.json").exists():
                raise MalformedRequest(
                    json.loads((folder / "error.json").read_bytes())["error"], code="unreadable_file"
                )
            return (folder / "response.json").read_bytes()
    except OSError as error:
        raise EngineError(f"the broker can't read uploaded files: {error.strerror}") from error


def _run_process(folder: Path, is_canceled: threading.Event) -> None:
    deadline = time.monotonic() + _TIMEOUT_S
    with subprocess.Popen(
        [sys.executable, "-P", "-m", "triplewire.clients.historic.upload"],
        cwd=folder,
        # TMPDIR has the unpacked files of a killed process removed too. openpyxl imports NumPy if it is installed,
        # whose threads would use up the process's address space.
        env={**os.environ, "TMPDIR": str(folder), "OPENBLAS_NUM_THREADS": "1"},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
    ) as process:
        while process.poll() is None:
            if is_canceled.wait(_POLL_INTERVAL_S) or time.monotonic() > deadline:
                process.kill()
                raise DeadlineExceeded(f"reading the file took over {_TIMEOUT_S:.0f} s: use `triplewire import`")
    if process.returncode:
        raise EngineError(f"the process that read the file ended with status {process.returncode}; see the log")
