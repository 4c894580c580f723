"""What the settings of outputs and inputs must be."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from triplewire.broker.errors import ConfigError

from .connectors import MECHANISMS, InputConfig, OutputConfig, ServerLogin
from .stream_checks import check_subscription
from .topic_address import SCHEMES, TopicAddress

if TYPE_CHECKING:
    from . import Config

_NAME = re.compile(r"[A-Za-z0-9_-][A-Za-z0-9_.-]{0,99}")  # of a file
_WEBHOOK = re.compile(r"https?://[^/\s]+(/\S*)?")
_KEY = "{key}"


def check_connectors(config: Config) -> None:
    """Raises ConfigError where an output or an input is not right."""
    for name, output in config.outputs.items():
        _check_name("outputs", name)
        if output.url:
            _check_output(f"outputs.{name}", output)
        elif output != OutputConfig():
            raise ConfigError(f"outputs.{name} needs url: where its messages go")
    for name, input_ in config.inputs.items():
        _check_name("inputs", name)
        if input_.url:
            _check_input(f"inputs.{name}", input_)
        elif input_ != InputConfig():
            raise ConfigError(f"inputs.{name} needs url: where its messages come from")
        if input_.url and config.follow.url and config.follow.updates == "refuse":
            raise ConfigError(f'inputs.{name} and follow.updates = "refuse" exclude each other')


def _check_name(section: str, name: str) -> None:
    if not _NAME.fullmatch(name):
        raise ConfigError(f"{section}.{name}: the name is that of a file: letters, digits, '_', '-' and '.'")


def _check_output(path: str, output: OutputConfig) -> None:
    if not output.query and not output.jsap:
        raise ConfigError(f"{path} needs query or jsap: whose changes are sent")
    check_subscription(path, output)
    if output.message_bytes < 1 or output.waiting_bytes < 1 or not output.timeout_s:
        raise ConfigError(f"{path}: message_bytes, waiting_bytes and timeout_s must be more than 0")
    if output.url.startswith(("http://", "https://")):
        if not _WEBHOOK.fullmatch(output.url):
            raise ConfigError(f"{path}.url is no URL of a webhook")
        return
    address = _topic(path, output.url, ("http", "https", *SCHEMES))
    if _KEY in address.topic and not (address.is_mqtt and output.key):
        raise ConfigError(f"{path}.url has {_KEY}, which only topics of MQTT can have, and with {path}.key")
    if address.is_mqtt and re.search(r"[+#]", address.topic):
        raise ConfigError(f"{path}.url: + and # stand for several topics, and messages are sent to one")
    check_login(path, address, output)


def _check_input(path: str, input_: InputConfig) -> None:
    if not input_.jsap or not input_.id:
        raise ConfigError(f"{path} needs jsap and id: which update its messages are made")
    if not input_.timeout_s:
        raise ConfigError(f"{path}.timeout_s must be more than 0")
    check_login(path, _topic(path, input_.url, SCHEMES), input_)


def _topic(path: str, url: str, schemes: tuple[str, ...]) -> TopicAddress:
    if url.partition("://")[0] not in schemes:
        raise ConfigError(f"{path}.url must begin with one of {', '.join(f'{each}://' for each in schemes)}")
    try:
        return TopicAddress.of(url)
    except ConfigError as error:
        raise ConfigError(f"{path}.url {error}") from error


def check_login(path: str, address: TopicAddress, config: ServerLogin) -> None:
    """Raises ConfigError where nobody can log in so."""
    if config.sasl not in MECHANISMS:
        raise ConfigError(f"{path}.sasl must be one of {', '.join(MECHANISMS)}, not {config.sasl!r:.80}")
    if bool(address.user) != bool(config.secret):
        raise ConfigError(f"{path}: a user in the URL and a file with the password, secret, belong together")
