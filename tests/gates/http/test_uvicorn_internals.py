"""The undocumented parts of uvicorn on which `gates/http/connection.py` relies still exist.

A removed attribute that the module only sets, or a removed method that it only overrides, raises no error at run time.
"""

from __future__ import annotations

import asyncio
from unittest.mock import Mock

import uvicorn
from uvicorn.protocols.http.httptools_impl import HttpToolsProtocol
from uvicorn.server import ServerState

ATTRIBUTES = {
    "protocol": """
        _should_upgrade _unset_keepalive_if_required client connections cycle expect_100_continue flow
        handle_websocket_upgrade headers loop on_body on_headers_complete on_message_begin on_message_complete
        on_response_complete parser pipeline scope server_state shutdown timeout_keep_alive timeout_keep_alive_handler
        timeout_keep_alive_task transport url
    """,
    "cycle": """
        access_log chunked_encoding default_headers disconnected expected_content_length flow keep_alive message_event
        more_body on_response response_complete response_started scope transport waiting_for_100_continue
    """,
    "flow": "drain pause_reading resume_reading write_paused",
    "server_state": "default_headers",
    "config": "http_protocol_class",
    "server": "capture_signals config lifespan main_loop on_tick server_state servers should_exit started startup",
}


async def respond_with_no_content(_scope, _receive, send):
    await send({"type": "http.response.start", "status": 204})
    await send({"type": "http.response.body"})


async def test_uvicorn_has_every_attribute_that_the_connection_uses():
    config = uvicorn.Config(respond_with_no_content, lifespan="off", log_config=None, access_log=False)
    protocol = HttpToolsProtocol(config, ServerState(), {})
    protocol.connection_made(Mock(asyncio.Transport, **{"get_extra_info.return_value": None}))
    protocol.data_received(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n")
    server = uvicorn.Server(config)
    server.should_exit = True
    await server.serve(sockets=[])
    objects = {"protocol": protocol, "config": config, "server": server}
    objects |= {name: getattr(protocol, name, None) for name in ("cycle", "flow", "server_state")}

    missing = [
        f"{owner}.{name}"
        for owner, names in ATTRIBUTES.items()
        for name in names.split()
        if not hasattr(objects[owner], name)
    ]

    assert not missing, (
        f"uvicorn {uvicorn.__version__} no longer has {', '.join(missing)}: "
        "adapt gates/http/connection.py, or lower the upper bound of uvicorn in pyproject.toml"
    )
