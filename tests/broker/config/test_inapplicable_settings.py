"""Settings that do not apply to the kind of their input or output."""

from __future__ import annotations

import pytest

from triplewire.broker.config import Config, build_section
from triplewire.broker.config.checks import check_config
from triplewire.broker.config.connector_kinds import INPUT_KINDS, OUTPUT_KINDS
from triplewire.broker.errors import ConfigError
from triplewire.broker.server.settings.checking import check_settings

REQUIRED = {"outputs": {"query": "SELECT * { ?s ?p ?o }"}, "inputs": {"update": "INSERT DATA { [] <urn:n> 1 }"}}


def list_warnings(section, **settings):
    config = build_section(Config, {section: {"a": REQUIRED[section] | settings}})
    check_config(config)
    return check_settings(config).warnings


@pytest.mark.parametrize(("section", "kinds"), [("inputs", INPUT_KINDS), ("outputs", OUTPUT_KINDS)])
def test_defaults_of_every_kind_get_no_warning(section, kinds):
    for kind in kinds:
        source = {"url": f"{kind.schemes[0]}://127.0.0.1/t"} if kind.schemes else {"receive": True}
        assert not list_warnings(section, **source)


@pytest.mark.parametrize(
    ("section", "scheme", "applicable", "inapplicable"),
    [
        ("outputs", "http", {"not_found_s": 5}, {"token_url": "http://127.0.0.1/token", "token_scope": "kafka"}),
        ("outputs", "http", {}, {"mqtt_version": "5", "sasl": "SCRAM-SHA-512", "sasl_extensions": {"a": "b"}}),
        ("outputs", "mqtt", {"mqtt_version": "5"}, {"content_type": "text/plain", "not_found_s": 5}),
        ("outputs", "mqtt", {"retain": True}, {"sasl": "SCRAM-SHA-512"}),
        ("outputs", "kafka", {"sasl": "SCRAM-SHA-512"}, {"mqtt_version": "5", "content_type": "text/plain"}),
        ("inputs", "mqtt", {"retained": False}, {"sasl": "SCRAM-SHA-512"}),
        ("inputs", "kafka", {"client_id": "mine"}, {"retained": False, "mqtt_version": "5"}),
    ],
)
def test_each_setting_without_effect_is_refused(section, scheme, applicable, inapplicable):
    url = f"{scheme}://127.0.0.1/t"
    for name, value in inapplicable.items():
        with pytest.raises(ConfigError, match=rf"{section}\.a\.{name}"):
            list_warnings(section, url=url, **applicable, **{name: value})
