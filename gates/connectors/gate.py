"""The HTTP handler of /connectors, behind `triplewire connectors`. It needs the scope `admin`."""

from __future__ import annotations

import base64
import json
import re
from dataclasses import asdict
from typing import Any

from triplewire.broker.errors import MalformedRequest, MethodNotAllowed, NotFound
from triplewire.gates.connectors.state.set_aside import ALL_NUMBERS, SetAsideMessage
from triplewire.gates.http.request import HttpRequest
from triplewire.gates.http.response import JSON_CONTENT_TYPE, HttpResponse

from .connectors import Connectors
from .fingerprints import compute_fingerprints
from .names import CONNECTORS_URL_PATH, ConnectorName

METHODS = ("GET", "POST", "DELETE", "OPTIONS")
_NUMBER_PATTERN = re.compile(r"[0-9]{1,18}")


class ConnectorsGate:
    """The handler for set-aside messages and orphaned state, and for a follower's question about the connectors."""

    def __init__(self, connectors: Connectors) -> None:
        self._connectors = connectors

    async def serve(self, request: HttpRequest, response: HttpResponse) -> None:
        """Respond with a JSON object. Raise `BrokerError` if the request is invalid, or cannot be served now."""
        document: dict[str, Any]
        match request.path.partition(CONNECTORS_URL_PATH)[2].strip("/").split("/"):
            case [""]:
                _require_method(request, "GET")
                connectors = self._connectors.configured.items()
                document = {"fingerprints": [each for item in connectors for each in compute_fingerprints(*item)]}
            case ["inputs", name, "set-aside"]:
                document = await self._serve_set_aside_messages(request, name)
            case ["inputs" | "outputs" as section, name]:
                _require_method(request, "DELETE")
                request.url_parameters().refuse_unknown()
                await self._connectors.forget_orphan(ConnectorName(section, name))
                document = {}
            case _:
                raise NotFound(f"there is nothing at {request.path!r:.200}")
        await response.send(200, JSON_CONTENT_TYPE, json.dumps(document).encode())

    async def _serve_set_aside_messages(self, request: HttpRequest, input_name: str) -> dict[str, Any]:
        _require_method(request, "GET", "POST", "DELETE")
        numbers = _read_numbers(request)
        retrier = self._connectors.get_retrier(input_name)
        if request.method == "DELETE":
            return {"discarded": await retrier.discard(numbers)}
        # `next` never leads past the current last message, so paging ends even while more messages are refused.
        numbers = range(numbers.start, min(numbers.stop, retrier.last_number + 1))
        if request.method == "GET":
            page = await retrier.read_page(numbers)
            document: dict[str, Any] = {"messages": [_describe_message(stored) for stored in page]}
            last_number = page[-1].number if page else 0
        else:
            document = asdict(await retrier.retry_page(numbers))
            last_number = document.pop("last_number")
        has_next = 0 < last_number < numbers.stop - 1
        return {**document, "next": {"first": last_number + 1, "last": numbers.stop - 1} if has_next else None}


def _require_method(request: HttpRequest, *methods: str) -> None:
    if request.method not in methods:
        raise MethodNotAllowed(f"{request.method} is not allowed here", allowed_methods=methods)


def _read_numbers(request: HttpRequest) -> range:
    """Return the numbers from the parameter `first` to `last`. Raise `MalformedRequest` if either is invalid."""
    bounds = {"first": ALL_NUMBERS[0], "last": ALL_NUMBERS[-1]}
    parameters = request.url_parameters()
    parameters.refuse_unknown(*bounds)
    for name in bounds:
        if (text := parameters.get_single(name)) is not None:
            if not _NUMBER_PATTERN.fullmatch(text):
                raise MalformedRequest(f"{name} must be the number of a message, not {text!r:.50}")
            bounds[name] = int(text)
    return range(bounds["first"], bounds["last"] + 1)


def _describe_message(stored: SetAsideMessage) -> dict[str, Any]:
    message = stored.message
    description: dict[str, Any] = {
        "number": stored.number,
        "time": None if message.timestamp is None else message.timestamp.isoformat(timespec="milliseconds"),
        "topic": message.topic,
        "key": message.kafka_record_key,
        "reason": stored.reason,
    }
    if stored.element_names is not None:
        description["elements"] = [*stored.element_names.values()]
    try:
        return {**description, "body": message.body.decode()}
    except UnicodeDecodeError:
        return {**description, "body_base64": base64.b64encode(message.body).decode()}
