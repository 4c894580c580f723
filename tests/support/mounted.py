"""A FastAPI application with a broker mounted at /tw, under an ASGI server in its own process."""

from __future__ import annotations

import os
import sys
from contextlib import contextmanager

from . import preloaded
from .running import free_port, is_listening
from .waiting import wait_until

EXAMPLE = """
from fastapi import FastAPI
from triplewire.broker.asgi import create_app

broker = create_app()
app = FastAPI(lifespan=broker.lifespan)
app.mount("/tw", broker)
"""
_SERVER_ARGUMENTS = {
    "uvicorn": "--port {port} --timeout-graceful-shutdown 3",
    "gunicorn": "--bind 127.0.0.1:{port} --worker-class asgi --graceful-timeout 3 --no-control-socket",
    "granian": "--port {port} --interface asgi --workers-kill-timeout 5",
}


@contextmanager
def mounted_broker(folder, python=sys.executable, environment=os.environ, *, source=EXAMPLE, server_name="uvicorn"):
    """Run the application in `folder`, and yield the broker's URL. Check afterwards that it shut down cleanly."""
    (folder / "main.py").write_text(source, encoding="utf-8")
    log, port = folder / f"{server_name}.log", free_port()
    # -P lets `preloaded` fork the server. The other servers start workers of their own, which import the application.
    options = ["-P"] if server_name == "uvicorn" else []
    arguments = _SERVER_ARGUMENTS[server_name].format(port=port).split()
    command = [python, *options, "-m", server_name, "main:app", *arguments]
    with (
        log.open("wb") as output,
        preloaded.Popen(command, cwd=folder, env=environment, stdout=output, stderr=output) as server,
    ):
        try:
            wait_until(lambda: server.poll() is not None or is_listening(port))
            assert server.poll() is None, log.read_text()
            yield f"http://127.0.0.1:{port}/tw"
        finally:
            server.terminate()
    assert server_name != "uvicorn" or "Application shutdown complete" in log.read_text()
    assert "Traceback" not in log.read_text(), log.read_text()
