"""The MCP tools, which validate their arguments, call the broker for the caller, and return a JSON object."""

from __future__ import annotations

import asyncio
import contextlib
import json
import logging
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import asdict
from functools import partial
from typing import Any

import jsonschema  # type: ignore[import-untyped]
from mcp.types import Tool

from triplewire.broker.config import SparqlConfig
from triplewire.broker.errors import ProfileError
from triplewire.broker.model import Query, Update
from triplewire.clients.application import OperationWithEndpoint
from triplewire.clients.prefixes import needs_broker_prefixes
from triplewire.spu.analysis.analysis import analyze_query
from triplewire.spu.explanation import explain_query

from .broker_client import BrokerRequestBuilder
from .callers import McpCaller
from .errors import ToolRefused
from .limits import McpLimits
from .schemas import JsapOperationTool, define_built_in_tools, define_jsap_operation_tools
from .subscription import McpSubscription

logger = logging.getLogger("triplewire.clients.mcp")

ToolHandler = Callable[[McpCaller, dict[str, Any]], Awaitable[dict[str, Any]]]
_MAX_VALIDATION_ERROR_CHARS = 300
# These give way to the tools of a profile, so that a profile which fits without them is not refused.
_OPTIONAL_TOOLS = ("list_histories", "read_history")


def explain_query_as_dict(query: Query, prefixes: dict[str, str] | None = None) -> dict[str, Any]:
    """Return how a subscription is evaluated (`followed`), and which quad patterns affect it (`touched_by`)."""
    config = SparqlConfig()
    analyze = partial(analyze_query, base_iri=config.base_iri, prefixes=prefixes or config.prefixes)
    return asdict(explain_query(query, analyze))


class McpTools:
    """The MCP tools and their handlers: the built-in ones, and those for an application profile's named operations."""

    def __init__(self, request_builder: BrokerRequestBuilder, limits: McpLimits, *, read_only: bool) -> None:
        self._request_builder = request_builder
        self._limits = limits
        base = define_built_in_tools(limits, read_only=read_only)
        profile = (
            request_builder.jsap_request_builder.profile if request_builder.jsap_request_builder is not None else None
        )
        names = [tool.name for tool in base]
        generated = (
            define_jsap_operation_tools(profile, limits, names, read_only=read_only) if profile is not None else []
        )
        if len(base) + len(generated) > limits.tools:
            base = [tool for tool in base if tool.name not in _OPTIONAL_TOOLS]
            logger.warning(
                "%s are left out, because the limit is %d tools: --set tools=%d includes them",
                " and ".join(_OPTIONAL_TOOLS),
                limits.tools,
                len(names) + len(generated),
            )
        self.definitions: list[Tool] = [
            *base,
            *(generated_tool.tool_definition for generated_tool in generated),
        ]
        self._jsap_tools_by_name = {generated_tool.tool_definition.name: generated_tool for generated_tool in generated}
        self._argument_validators_by_tool = {
            tool.name: jsonschema.Draft202012Validator(tool.input_schema) for tool in self.definitions
        }
        self._handlers_by_tool_name: dict[str, ToolHandler] = {
            "query": self._run_query_tool,
            "update": self._run_update_tool,
            "subscribe": self._run_subscribe_tool,
            "read_subscription": self._read_subscription,
            "unsubscribe": self._unsubscribe,
            "explain": self._run_explain_query_tool,
            "list_streams": self._list_streams,
            "read_stream": self._read_stream,
            "list_histories": self._list_histories,
            "read_history": self._read_history,
        }

    async def call_tool(self, caller: McpCaller, name: str, arguments: Mapping[str, Any]) -> dict[str, Any]:
        """Validate the arguments, run the MCP tool `name` on behalf of `caller`, and return its JSON result.

        Raises:
            ToolRefused: The tool is unknown, or the arguments are invalid.
            ClientError: The broker refused the request, or is unreachable.
            ProfileError: A value does not fit its variable.
            TimeoutError: The call took too long.
        """
        if name not in self._argument_validators_by_tool:
            raise ToolRefused(
                f"there is no tool {name[:100]!r}; choose from {', '.join(self._argument_validators_by_tool)}"
            )
        values = dict(arguments)
        self._validate_arguments(name, values)
        # The time that the caller asked to wait for a change does not count against the limit.
        async with asyncio.timeout(self._limits.time_s + values.get("wait_s", 0)):
            profile_tool = self._jsap_tools_by_name.get(name)
            return await (
                self._handlers_by_tool_name[name](caller, values)
                if profile_tool is None
                else self._run_jsap_operation_tool(caller, profile_tool, values)
            )

    def _validate_arguments(self, name: str, arguments: dict[str, Any]) -> None:
        error = jsonschema.exceptions.best_match(self._argument_validators_by_tool[name].iter_errors(arguments))
        if error is not None:
            path = ".".join(map(str, error.absolute_path))
            raise ToolRefused(f"{name}: {path and f'{path}: '}{error.message[:_MAX_VALIDATION_ERROR_CHARS]}")
        for argument, value in arguments.items():
            length = len(value.encode("utf-8", "replace")) if isinstance(value, str) else 0
            if length > self._limits.sparql_bytes:
                raise ToolRefused(
                    f"{name}: {argument} has {length} bytes, more than the {self._limits.sparql_bytes} allowed"
                )

    async def _run_query_tool(self, caller: McpCaller, arguments: dict[str, Any]) -> dict[str, Any]:
        return await caller.broker_client.query(
            self._request_builder.build_query(arguments["sparql"]), self._get_requested_row_limit(arguments)
        )

    async def _run_update_tool(self, caller: McpCaller, arguments: dict[str, Any]) -> dict[str, Any]:
        return await self._send_update(caller, self._request_builder.build_update(arguments["sparql"]))

    async def _run_subscribe_tool(self, caller: McpCaller, arguments: dict[str, Any]) -> dict[str, Any]:
        subscription = await self._subscribe(caller, arguments["sparql"])
        return subscription.read_initial_results(self._get_requested_row_limit(arguments))

    async def _subscribe(
        self, caller: McpCaller, text: str, values: Mapping[str, object] | None = None
    ) -> McpSubscription:
        request = self._request_builder.build_subscription(text, values)
        plain_query = None
        with contextlib.suppress(ProfileError):  # a profile need not have an endpoint for queries
            plain_query = self._request_builder.build_query(text, values)
        return await caller.subscribe(request, plain_query)

    async def _read_subscription(self, caller: McpCaller, arguments: dict[str, Any]) -> dict[str, Any]:
        subscription = caller.get_subscription(arguments["subscription"])
        since = arguments.get("since")
        if arguments.get("wait_s"):
            with caller.count_as_listener(subscription.id):
                await subscription.wait_for_change(since, arguments["wait_s"])
        return subscription.read_changes_and_results(since, self._get_requested_row_limit(arguments))

    async def _unsubscribe(self, caller: McpCaller, arguments: dict[str, Any]) -> dict[str, Any]:
        await caller.unsubscribe(arguments["subscription"])
        return {"unsubscribed": True}

    async def _run_explain_query_tool(self, caller: McpCaller, arguments: dict[str, Any]) -> dict[str, Any]:
        # This adds the profile's prefixes, if there is a profile.
        request = self._request_builder.build_query(arguments["sparql"])
        sparql = request.operation.sparql
        prefixes = await caller.broker_client.fetch_prefixes(request.url) if needs_broker_prefixes(sparql) else None
        return await asyncio.to_thread(explain_query_as_dict, Query(sparql), prefixes)

    async def _list_streams(self, caller: McpCaller, _: dict[str, Any]) -> dict[str, Any]:
        return {"streams": await caller.broker_client.list_streams(self._request_builder.streams_url)}

    async def _read_stream(self, caller: McpCaller, arguments: dict[str, Any]) -> dict[str, Any]:
        count = arguments.get("limit", min(10, self._limits.items))
        return await caller.broker_client.read_stream_events(
            self._request_builder.streams_url, arguments["stream"], count, arguments.get("last_seen")
        )

    async def _list_histories(self, caller: McpCaller, _: dict[str, Any]) -> dict[str, Any]:
        return {"histories": await caller.broker_client.list_histories(self._request_builder.histories_url)}

    async def _read_history(self, caller: McpCaller, arguments: dict[str, Any]) -> dict[str, Any]:
        parameters = {name: str(value) for name, value in arguments.items() if name not in {"history", "limit"}}
        if "aggregates" in arguments:
            parameters["aggregates"] = ",".join(arguments["aggregates"])
        if "restarts" in arguments:
            parameters["restarts"] = parameters["restarts"].lower()
        if "keys" in arguments:  # this adds the profile's prefixes, if there is a profile
            parameters["keys"] = self._request_builder.build_query(arguments["keys"]).operation.sparql
        url = f"{self._request_builder.histories_url}/{arguments['history']}"
        max_rows = self._get_requested_row_limit(arguments)
        return await caller.broker_client.read_history(url, tuple(parameters.items()), max_rows)

    async def _run_jsap_operation_tool(
        self, caller: McpCaller, profile_tool: JsapOperationTool, arguments: dict[str, Any]
    ) -> dict[str, Any]:
        values = {name: arguments[name] for name in profile_tool.jsap_entry.forced_bindings if name in arguments}
        limit = (
            self._limits.rows
            if "limit" in profile_tool.jsap_entry.forced_bindings
            else self._get_requested_row_limit(arguments)
        )
        match profile_tool.operation_kind:
            case "query":
                return await caller.broker_client.query(
                    self._request_builder.build_query(profile_tool.jsap_entry.id, values), limit
                )
            case "subscribe":
                subscription = await self._subscribe(caller, profile_tool.jsap_entry.id, values)
                return subscription.read_initial_results(limit)
            case "update":
                return await self._send_update(
                    caller, self._request_builder.build_update(profile_tool.jsap_entry.id, values)
                )

    async def _send_update(self, caller: McpCaller, request: OperationWithEndpoint[Update]) -> dict[str, Any]:
        await caller.broker_client.update(request)
        return {"updated": True}

    def _get_requested_row_limit(self, arguments: dict[str, Any]) -> int:
        rows: int = arguments.get("limit", self._limits.rows)
        return rows


def to_json_text(document: dict[str, Any]) -> str:
    """Serialize a result as compact JSON, for clients that do not support structured content."""
    return json.dumps(document, ensure_ascii=False, separators=(",", ":"))
