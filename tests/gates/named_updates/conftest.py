"""The fixture that defines a named update."""

import json

import pytest
from support.named_updates import PREFIX

from triplewire.broker.config import Config, load
from triplewire.gates.named_updates.definition import NamedUpdate
from triplewire.gates.named_updates.registry import NamedUpdates


@pytest.fixture
def define(tmp_path):
    """A function that reads a settings file with one section, `[updates.u]`, and returns the registry."""

    def define(update="", types=None, refuse=None, **settings):
        if update:
            settings["update"] = PREFIX + update
        lines = [f"{name} = {json.dumps(value)}" for name, value in settings.items()]
        lines += [f"types.{name} = {json.dumps(value)}" for name, value in (types or {}).items()]
        lines += [f"refuse.{json.dumps(reason)} = {json.dumps(text)}" for reason, text in (refuse or {}).items()]
        (tmp_path / "broker.toml").write_text("\n".join(["[updates.u]", *lines]))
        config = load(tmp_path / "broker.toml", environment={})
        registry = NamedUpdates(Config())
        registry.by_name = {"u": NamedUpdate("u", config.updates["u"], config)}
        return registry

    return define
