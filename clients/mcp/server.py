"""The MCP server: it turns requests into tool calls and reads of subscriptions, on behalf of each request's caller."""

from __future__ import annotations

import logging
from collections.abc import AsyncIterator
from contextlib import ExitStack, asynccontextmanager
from importlib.metadata import version
from typing import Any
from urllib.parse import parse_qsl, urlsplit

import anyio
from mcp.server.context import ServerRequestContext
from mcp.server.lowlevel import Server
from mcp.server.session import ServerSession
from mcp.server.subscriptions import InMemorySubscriptionBus, ListenHandler, ResourceUpdated
from mcp.shared.exceptions import MCPError
from mcp.types import (
    INVALID_PARAMS,
    CallToolRequestParams,
    CallToolResult,
    EmptyResult,
    ListResourcesResult,
    ListResourceTemplatesResult,
    ListToolsResult,
    PaginatedRequestParams,
    ReadResourceRequestParams,
    ReadResourceResult,
    Resource,
    ResourceTemplate,
    SubscribeRequestParams,
    SubscriptionsListenRequestParams,
    SubscriptionsListenResult,
    TextContent,
    TextResourceContents,
    UnsubscribeRequestParams,
)

from triplewire.clients.protocol.authorization import Authorization
from triplewire.clients.settings import ClientSettings

from .broker_client import BrokerRequestBuilder
from .callers import McpCaller, McpCallerRegistry
from .errors import ToolRefused, describe_error
from .limits import McpLimits
from .subscription import RESOURCE_URI_PREFIX
from .tools import McpTools, to_json_text

McpRequestContext = ServerRequestContext[Any]

logger = logging.getLogger("triplewire.clients.mcp")
_JSON_MEDIA_TYPE = "application/json"


def _build_instructions_for_model(*, read_only: bool) -> str:
    updating = "" if read_only else "change it with `update`, "
    return (
        f"A SPARQL event broker with an RDF dataset. Read it with `query`, {updating}and watch it with `subscribe`, "
        "which reports exactly which rows each change adds to and removes from a query's results. Explore the data "
        "before you write a query, and use LIMIT."
    )


class BrokerMcpServer:
    """A Model Context Protocol server that lets language models query, update and subscribe to one broker."""

    def __init__(
        self,
        addressing: BrokerRequestBuilder,
        settings: ClientSettings,
        authorization: Authorization | None,
        limits: McpLimits,
        *,
        read_only: bool = False,
    ) -> None:
        self.limits = limits
        self.has_default_credentials = authorization is not None  # used for callers that send no token
        self.tools = McpTools(addressing, limits, read_only=read_only)
        self._resource_update_listeners = ResourceUpdateListeners(limits)
        self._caller_registry = McpCallerRegistry(
            settings, authorization, limits, self._resource_update_listeners.notify_resource_changed
        )
        self.sdk_server: Server[None] = Server(
            "triplewire",
            version=version("triplewire"),
            title="Triplewire",
            instructions=_build_instructions_for_model(read_only=read_only),
            lifespan=self._lifespan,
            on_list_tools=self._list_tools,
            on_call_tool=self._call_tool,
            on_list_resources=self._list_resources,
            on_list_resource_templates=self._list_resource_templates,
            on_read_resource=self._read_resource,
            on_subscribe_resource=self._subscribe_resource,
            on_unsubscribe_resource=self._unsubscribe_resource,
            on_subscriptions_listen=self._serve_resource_update_stream,
        )

    def close_resource_update_streams(self) -> None:
        """End the streams of resource updates, so that clients notice the shutdown."""
        self._resource_update_listeners.close()

    async def close(self) -> None:
        """End the streams of resource updates, all subscriptions and all connections."""
        self.close_resource_update_streams()
        await self._caller_registry.close()

    @asynccontextmanager
    async def _lifespan(self, _: Server[None]) -> AsyncIterator[None]:
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(self._caller_registry.evict_idle_callers_periodically)
            try:
                yield
            finally:
                tasks.cancel_scope.cancel()
                with anyio.move_on_after(5, shield=True):
                    await self.close()

    async def _list_tools(self, _: McpRequestContext, __: PaginatedRequestParams | None) -> ListToolsResult:
        return ListToolsResult(tools=self.tools.definitions)

    async def _call_tool(self, ctx: McpRequestContext, params: CallToolRequestParams) -> CallToolResult:
        try:
            caller = self._identify_caller(ctx)
            caller.active_tool_call_count += 1
            try:
                document = await self.tools.call_tool(caller, params.name, params.arguments or {})
            finally:
                caller.active_tool_call_count -= 1
        except Exception as error:  # noqa: BLE001 - MCP reports errors as results; internal details are hidden
            return CallToolResult(content=[TextContent(text=_describe_or_log_error(error))], is_error=True)
        return CallToolResult(content=[TextContent(text=to_json_text(document))], structured_content=document)

    async def _list_resources(self, ctx: McpRequestContext, _: PaginatedRequestParams | None) -> ListResourcesResult:
        return ListResourcesResult(
            resources=[
                Resource(
                    uri=subscription.resource_uri,
                    name=subscription.id,
                    title="The results of a subscription",
                    description=subscription.sparql[:1000],
                    mime_type=_JSON_MEDIA_TYPE,
                )
                for subscription in self._identify_caller_or_raise_mcp_error(ctx).subscriptions
            ]
        )

    async def _list_resource_templates(
        self, _: McpRequestContext, __: PaginatedRequestParams | None
    ) -> ListResourceTemplatesResult:
        template = ResourceTemplate(
            uri_template=f"{RESOURCE_URI_PREFIX}{{subscription}}{{?since}}",
            name="subscription",
            title="The results of a subscription",
            description="The changes since the last read, or after change `since`, and the current results.",
            mime_type=_JSON_MEDIA_TYPE,
        )
        return ListResourceTemplatesResult(resource_templates=[template])

    async def _read_resource(self, ctx: McpRequestContext, params: ReadResourceRequestParams) -> ReadResourceResult:
        try:
            name, since = _parse_resource_uri(params.uri)
            document = (
                self._identify_caller_or_raise_mcp_error(ctx)
                .get_subscription(name)
                .read_changes_and_results(since, self.limits.rows)
            )
        except ToolRefused as error:
            raise MCPError(INVALID_PARAMS, str(error), {"uri": params.uri}) from error
        contents = TextResourceContents(uri=params.uri, mime_type=_JSON_MEDIA_TYPE, text=to_json_text(document))
        return ReadResourceResult(contents=[contents])

    async def _subscribe_resource(self, ctx: McpRequestContext, params: SubscribeRequestParams) -> EmptyResult:
        caller = self._identify_caller_or_raise_mcp_error(ctx)
        try:
            subscription = caller.get_subscription(params.uri)
        except ToolRefused as error:
            raise MCPError(INVALID_PARAMS, str(error), {"uri": params.uri}) from error
        self._resource_update_listeners.add_session(subscription.resource_uri, ctx.session)
        if ctx.request is None:
            # A stdio client listens as long as it runs. Over HTTP, the end of a session of these revisions cannot
            # be detected, so its subscriptions may become idle.
            caller.exempt_from_idle_expiry(subscription.id)
        return EmptyResult()

    async def _unsubscribe_resource(self, ctx: McpRequestContext, params: UnsubscribeRequestParams) -> EmptyResult:
        if any(
            subscription.resource_uri == params.uri
            for subscription in self._identify_caller_or_raise_mcp_error(ctx).subscriptions
        ):
            self._resource_update_listeners.remove_session(params.uri)
        return EmptyResult()

    async def _serve_resource_update_stream(
        self, ctx: McpRequestContext, params: SubscriptionsListenRequestParams
    ) -> SubscriptionsListenResult:
        return await self._resource_update_listeners.serve_update_stream(
            ctx, params, self._identify_caller_or_raise_mcp_error(ctx)
        )

    def _identify_caller_or_raise_mcp_error(self, ctx: McpRequestContext) -> McpCaller:
        try:
            return self._identify_caller(ctx)
        except ToolRefused as error:
            raise MCPError(INVALID_PARAMS, str(error)) from error

    def _identify_caller(self, ctx: McpRequestContext) -> McpCaller:
        header = None if ctx.request is None else ctx.request.headers.get("authorization")
        return self._caller_registry.get_or_create(None if header is None else _parse_bearer_token(header))


def _parse_bearer_token(header: str) -> str:
    """Return the token in an Authorization header (RFC 6750, 2.1)."""
    scheme, _, token = header.partition(" ")
    token = token.strip()
    if scheme.lower() != "bearer" or not token or not (token.isascii() and token.isprintable()) or " " in token:
        raise ToolRefused("the Authorization header must be `Bearer` and a token of the broker")
    return token


def _parse_resource_uri(uri: str) -> tuple[str, int | None]:
    """Split an MCP resource URI into the subscription's URI and `since`, the number of the change to read after."""
    parts = urlsplit(uri)
    base_uri = uri.partition("?")[0]
    if not base_uri.startswith(RESOURCE_URI_PREFIX):
        raise ToolRefused(f"expected a URI like {RESOURCE_URI_PREFIX}ID, not {uri[:200]!r}")
    since = dict(parse_qsl(parts.query)).get("since")
    if since is None:
        return base_uri, None
    if not (since.isascii() and since.isdigit() and len(since) < 16):
        raise ToolRefused(f"since: expected a number, not {since[:50]!r}")
    return base_uri, int(since)


def _describe_or_log_error(error: Exception) -> str:
    message = describe_error(error)
    if message is None:
        logger.error("a tool failed", exc_info=error)
        return "The server failed; its log says why."
    return message


class ResourceUpdateListeners:
    """The MCP clients to notify when a resource, which holds the results of a subscription, changes.

    Clients of MCP version 2026-07-28 listen on an update stream. Older clients are notified through their session.

    Only the owner of a subscription is notified of its resource.
    """

    def __init__(self, limits: McpLimits) -> None:
        self._notification_bus = InMemorySubscriptionBus()
        self._update_stream_handler = ListenHandler(self._notification_bus, max_subscriptions=limits.sessions)
        # By resource URI. A resource has one caller, whose most recent session is notified.
        self._sessions_by_resource_uri: dict[str, ServerSession] = {}

    async def notify_resource_changed(self, uri: str, is_gone: bool) -> None:
        """Notify the listening MCP clients that the resource `uri` changed. `is_gone` marks its last notification."""
        await self._notification_bus.publish(ResourceUpdated(uri=uri))
        session = self._sessions_by_resource_uri.get(uri)
        if session is not None:
            try:
                await session.send_resource_updated(uri)
            except Exception as error:  # noqa: BLE001 - a closed session can fail in many ways
                logger.info("cannot notify a session any more: %s", type(error).__name__)
                is_gone = True
        if is_gone:
            self.remove_session(uri)

    async def serve_update_stream(
        self, ctx: ServerRequestContext[Any], params: SubscriptionsListenRequestParams, caller: McpCaller
    ) -> SubscriptionsListenResult:
        """Stream change notifications for the requested subscriptions that `caller` owns, until the client stops."""
        ids_by_uri = {subscription.resource_uri: subscription.id for subscription in caller.subscriptions}
        requested_uris = params.notifications.resource_subscriptions or []
        owned_uris = [uri for uri in requested_uris if uri in ids_by_uri]
        allowed = params.notifications.model_copy(update={"resource_subscriptions": owned_uris})
        with ExitStack() as stack:
            for uri in owned_uris:
                stack.enter_context(caller.count_as_listener(ids_by_uri[uri]))
            return await self._update_stream_handler(ctx, params.model_copy(update={"notifications": allowed}))

    def add_session(self, uri: str, session: ServerSession) -> None:
        """Register the client session to notify when the resource `uri` changes (MCP versions before 2026-07-28)."""
        self._sessions_by_resource_uri[uri] = session

    def remove_session(self, uri: str) -> None:
        """Stop notifying the session that is registered for a resource."""
        self._sessions_by_resource_uri.pop(uri, None)

    def close(self) -> None:
        """End every open stream of change notifications to MCP clients gracefully."""
        self._update_stream_handler.close()
