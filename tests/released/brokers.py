"""The brokers whose surface is described, and against which the released programs run."""

from __future__ import annotations

from pathlib import Path

from .user import format_settings, serve

_PUBLISHED_STREAMS = ("numbers", "consumed", "ztreamy", "commands")
_PERMISSIONS = """
[default]
scopes = ["query", "update", "subscribe", "publish"]
read = ["*"]
write = ["*"]

[clients.administrator]
scopes = ["query", "update", "subscribe", "publish", "admin"]
read = ["*"]
write = ["*"]
"""


def serve_with_settings(defaults: dict[str, object]):
    """Run a broker whose file spells out all `defaults` of a release, during a `with` block.

    If the current directory has the plug-in `own_filter.py`, the stream `even` uses it.
    """
    settings = {name: value for name, value in defaults.items() if not name.startswith("streams.")}
    for stream in _PUBLISHED_STREAMS:
        settings[f"streams.{stream}.kind"] = "publish"
    environment = {}
    if Path("own_filter.py").exists():
        settings["streams.even.kind"] = "filter"
        settings["streams.even.of"] = ["numbers"]
        settings["streams.even.python"] = "own_filter:even"
        environment["PYTHONPATH"] = str(Path.cwd())
    Path("broker.toml").write_text(format_settings(settings), encoding="utf-8")
    return serve("--config", "broker.toml", "--data", "data", env=environment)


def serve_with_open_registration():
    """Run a secure broker at which any client may register, during a `with` block."""
    Path("permissions.toml").write_text(_PERMISSIONS, encoding="utf-8")
    arguments = ["--secure"]
    for setting in ("directory=security", "registration=open", "permissions=permissions.toml"):
        arguments += ["--set", f"security.{setting}"]
    return serve(*arguments)
