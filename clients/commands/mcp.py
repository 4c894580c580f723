"""The command `triplewire mcp`, which offers a broker as tools for a language model."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

import click
from click.core import ParameterSource

from triplewire.broker.runtime.extras import describe_missing_extra
from triplewire.clients.application import JsapRequestBuilder
from triplewire.clients.protocol.addresses import EndpointUrls

from .common import (
    CredentialAndTlsOptions,
    choose_broker,
    credential_and_tls_options,
    make_click_validation_callback,
    url_option,
)
from .help import SectionedCommand, format_examples

if TYPE_CHECKING:
    from triplewire.clients.mcp.server import BrokerMcpServer


_OPTIONAL_MCP_DEPENDENCIES = frozenset({"mcp", "mcp_types", "jsonschema"})  # The packages of the extra `agents`.


@click.command(cls=SectionedCommand, epilog=format_examples("triplewire mcp --url http://localhost:8000 --read-only"))
@url_option
@credential_and_tls_options
@click.option(
    "--jsap",
    "profile",
    type=click.Path(exists=True, dir_okay=False),
    help="Make tools of the queries and updates of this application profile, at the profile's URLs.",
)
@click.option(
    "--streams-url",
    callback=make_click_validation_callback(lambda url: url and EndpointUrls.from_url(url)),
    metavar="URL",
    help="The broker's stream port.  [its host, 8001]",
)
@click.option("--read-only", is_flag=True, help="Offer no tool that changes anything.")
@click.option(
    "--transport",
    type=click.Choice(["stdio", "http"]),
    default="stdio",
    show_default=True,
    help="How the MCP client connects.",
)
@click.option(
    "--host",
    default="127.0.0.1",
    metavar="ADDRESS",
    show_default=True,
    help="With http: listen at this address.",
)
@click.option(
    "--port",
    type=click.IntRange(0, 65535),
    default=8765,
    metavar="PORT",
    show_default=True,
    help="With http: the port; 0 takes any free one.",
)
@click.option("--allow-host", "hosts", metavar="HOST", multiple=True, help="With http: accept this Host header, too.")
@click.option(
    "--allow-origin",
    "origins",
    metavar="ORIGIN",
    multiple=True,
    help="With http: accept this Origin header.",
)
@click.option("--set", "limits", metavar="NAME=VALUE", multiple=True, help="Set a limit, as rows=500.")
@click.pass_context
def mcp(
    context: click.Context,
    /,
    *,
    url: str,
    access: CredentialAndTlsOptions,
    profile: str | None,
    streams_url: str | None,
    read_only: bool,
    transport: str,
    host: str,
    port: int,
    hosts: tuple[str, ...],
    origins: tuple[str, ...],
    limits: tuple[str, ...],
) -> None:
    """Serve a broker to language models by the Model Context Protocol.

    The command needs the extra `agents`. With stdio, the model's program starts the command, which uses the credentials
    given here.  With http, each request uses its own bearer token; a request without one uses the credentials given
    here, which is allowed at a loopback address only.
    """
    try:
        from triplewire.clients.mcp.serving import McpListenAddress, serve_http, serve_stdio
    except ModuleNotFoundError as error:
        missing = (error.name or "").partition(".")[0]
        if missing not in _OPTIONAL_MCP_DEPENDENCIES:
            raise
        raise click.ClickException(describe_missing_extra("this command", "agents")) from error
    listener = McpListenAddress(host, port, hosts, origins)
    has_explicit_url = profile is None or context.get_parameter_source("url") is not ParameterSource.DEFAULT
    url, access = choose_broker(url, access)
    broker = _create_server(
        url if has_explicit_url else None, profile, streams_url, access, limits, read_only=read_only
    )
    if transport == "http" and not listener.is_local and broker.has_default_credentials:
        raise click.UsageError(
            f"anyone who can reach {host} would act with your token: give no credentials, "
            "or listen at a loopback address"
        )
    if transport == "stdio":
        serve_stdio(broker)
    else:
        serve_http(broker, listener, _print_ready)


def _create_server(
    url: str | None,
    profile: str | None,
    streams_url: str | None,
    access: CredentialAndTlsOptions,
    limit_options: tuple[str, ...],
    *,
    read_only: bool,
) -> BrokerMcpServer:
    from triplewire.clients.mcp.broker_client import BrokerRequestBuilder, default_streams_url
    from triplewire.clients.mcp.limits import McpLimits
    from triplewire.clients.mcp.server import BrokerMcpServer

    limits = McpLimits.from_overrides(limit_options)
    if profile is None:
        assert url is not None  # Without a profile, --url always applies.
        application = None
        settings = access.build_settings()
        authorization = access.create_token_source(url)
        base = url
    else:
        application = JsapRequestBuilder(profile)
        settings = access.build_settings(application.resolve_settings(None))
        authorization = application.resolve_authorization(
            access.create_static_token_source(), access.client_id, settings
        )
        base = url or application.build_query("ASK {}", {}).url
    settings = replace(settings, timeout_s=limits.time_s)
    addressing = BrokerRequestBuilder(url, application, (streams_url or default_streams_url(base)).rstrip("/"))
    broker = BrokerMcpServer(addressing, settings, authorization, limits, read_only=read_only)
    if len(broker.tools.definitions) > limits.tools:
        raise click.UsageError(
            f"the profile needs {len(broker.tools.definitions)} tools, but the limit is {limits.tools}: "
            "--set tools=N allows more"
        )
    return broker


def _print_ready(url: str) -> None:
    print(f"mcp        {url}")
    print("ready", flush=True)
