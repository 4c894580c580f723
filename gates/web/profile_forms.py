"""The path /jsap, at which the web interface has an application profile read and bound by the clients' own code.

Each request is answered by a separate process (`clients/profile_upload.py`). The broker keeps nothing, and the dataset
is not touched: the page sends the resulting query or update itself.

A client with the scope `query` posts a JSON object of up to 4 MiB, with these members:

- `files`: The text of the profile and of each file that it includes, by the file's name. An `include` is looked up
  only here, and never on the broker's machine or on another host. One that is missing gets 400 and `missing_include`.
- `operation`: Optional. The `kind` (`query` or `update`) and the `name` of an entry, and its `values`, which have a
  list of texts for each variable.

Without `operation`, the response has the `name` of the file that includes the others, and its `updates` and `queries`.
Each has its `kind`, `name`, `sparql` and `bindings`. With `operation`, the response has the bound `sparql`, and the
protocol's dataset parameters in `graphs`. A mistake in the profile or in a value gets 400 and `invalid_profile`.
"""

from __future__ import annotations

from typing import Final

from triplewire.broker.errors import MethodNotAllowed, UnsupportedMediaType
from triplewire.gates.http.request import HttpRequest
from triplewire.gates.http.response import HttpResponse

from .upload_process import UploadReader

JSAP_URL_PATH: Final = "/jsap"
METHODS: Final = ("POST", "OPTIONS")
MAX_REQUEST_BYTES: Final = 4 << 20
_MEDIA_TYPE: Final = "application/json"
_TIMEOUT_S: Final = 30.0


class ProfileFormsGate:
    """The HTTP handler that describes an uploaded profile, or binds values in one of its queries or updates."""

    def __init__(self) -> None:
        self._reader = UploadReader(
            "triplewire.clients.profile_upload", timeout_s=_TIMEOUT_S, command="triplewire jsap check"
        )

    async def serve(self, request: HttpRequest, response: HttpResponse) -> None:
        """Respond with the description or the bound text as JSON.

        Raises:
            BrokerError: The request or its profile is invalid or too large, or too many profiles are being read.
        """
        if request.method != "POST":
            raise MethodNotAllowed(f"{request.method} is not allowed for {JSAP_URL_PATH}", allowed_methods=METHODS)
        if request.media_type != _MEDIA_TYPE:
            raise UnsupportedMediaType(f"send the profile's files as {_MEDIA_TYPE}")
        request.url_parameters().refuse_unknown()
        body = await request.read_body((MAX_REQUEST_BYTES, "the limit for a profile"))
        await response.send(200, _MEDIA_TYPE, await self._reader.read(request, {"request.json": body}))
