"""Reading SEPA's engine.jpar and endpoint.jpar, in the old and the new layout."""

from __future__ import annotations

import json

import pytest

from triplewire.broker.config import Config, load
from triplewire.broker.errors import ConfigError

ENGINE = {
    "scheduler": {"queueSize": 100, "timeout": 3000},
    "processor": {
        "updateTimeout": 5000,
        "queryTimeout": 30000,
        "maxConcurrentRequests": 5,
        "reliableUpdate": True,
    },
    "spu": {"timeout": 5000},
    "gates": {
        "security": {"enabled": False, "type": "local", "tls": False},
        "paths": {
            "query": "/q",
            "update": "/u",
            "subscribe": "/s",
            "unsubscribe": "/unsubscribe",
            "register": "/oauth/register",
            "tokenRequest": "/oauth/token",
            "extensions": {"/echo": "a.Class"},
        },
        "ports": {"http": 8001, "ws": 9001},
    },
    "acl": {"enabled": False, "type": "dataset"},
}
ENDPOINT = {
    "host": "localhost",
    "sparql11protocol": {
        "protocol": "http",
        "port": 3030,
        "query": {"path": "/ds/query", "method": "POST", "format": "JSON"},
        "update": {"path": "ds/update ", "method": "URL_ENCODED_POST", "format": "JSON"},
    },
}


def write(tmp_path, document):
    path = tmp_path / "file.jpar"
    path.write_text(json.dumps(document))
    return path


@pytest.mark.parametrize("document", [ENGINE, {"parameters": ENGINE}], ids=["unwrapped", "wrapped"])
def test_sepa_engine_jpar_file_sets_timeouts_paths_and_ports(tmp_path, document):
    config = load(engine_jpar=write(tmp_path, document), environment={})
    assert (config.scheduler.queue_size, config.scheduler.timeout_s, config.scheduler.readers) == (
        100,
        3.0,
        5,
    )
    assert config.limits.query_s == 30.0
    assert (config.paths.query, config.paths.update, config.paths.subscribe) == ("/q", "/u", "/s")
    assert (config.http.port, config.websocket.port) == (8001, 9001)


@pytest.mark.parametrize("document", [ENDPOINT, {"parameters": ENDPOINT}], ids=["unwrapped", "wrapped"])
def test_sepa_endpoint_jpar_file_sets_the_remote_store_urls_and_http_methods(tmp_path, document):
    store = load(endpoint_jpar=write(tmp_path, document), environment={}).store
    assert store.query_endpoint == "http://localhost:3030/ds/query"
    assert store.update_endpoint == "http://localhost:3030/ds/update"
    assert (store.query_method, store.update_method) == ("POST", "URL_ENCODED_POST")


def test_method_may_be_spelled_as_in_the_sepa_article(tmp_path):
    protocol = ENDPOINT["sparql11protocol"] | {"update": {"path": "/update", "method": "URLENCODED_POST"}}
    store = load(endpoint_jpar=write(tmp_path, ENDPOINT | {"sparql11protocol": protocol}), environment={}).store
    assert store.update_method == "URL_ENCODED_POST"


@pytest.mark.parametrize("protocol", ["jena-api", "jena_api"])
def test_in_memory_endpoint_selects_the_embedded_store(tmp_path, protocol):
    document = {"host": "in-memory", "sparql11protocol": {"protocol": protocol}}
    assert load(endpoint_jpar=write(tmp_path, document), environment={}) == Config()


def test_command_line_overrides_jpar_files(tmp_path):
    assert load(engine_jpar=write(tmp_path, ENGINE), environment={}, overrides=["http.port=7"]).http.port == 7


@pytest.mark.parametrize(
    "security",
    [
        {"gates": {"security": {"enabled": True}}},
        {"gates": {"security": {"tls": "true"}}},
        {"acl": {"enabled": True}},
    ],
)
def test_jpar_with_security_enabled_is_refused(tmp_path, security):
    """A broker that was configured to be secure must not start open."""
    with pytest.raises(ConfigError, match=r"set (security|tls)\."):
        load(engine_jpar=write(tmp_path, security), environment={})


def test_unknown_jpar_setting_is_ignored_with_a_warning(tmp_path, caplog):
    load(engine_jpar=write(tmp_path, {"scheduler": {"tokens": 3}}), environment={})
    assert "scheduler.tokens" in caplog.text


def test_warnings_name_ignored_settings_and_their_replacements(tmp_path, caplog):
    load(engine_jpar=write(tmp_path, ENGINE), environment={})
    (record,) = caplog.records
    assert "gates.paths.extensions./echo" in record.getMessage()
    caplog.clear()
    kept = {
        "dsConfig": {"firstDS": {"mode": "tdb2", "path": "./data/jena"}},
        "gates": {"ports": {"https": 443}},
    }
    load(engine_jpar=write(tmp_path, kept), environment={})
    assert "triplewire load" in caplog.text
    assert "tls.https_port" in caplog.text
    caplog.clear()
    memory = {"dsConfig": {"firstDS": {"mode": "mem", "path": ""}}}
    load(engine_jpar=write(tmp_path, memory), environment={})
    assert not caplog.text


def test_in_memory_endpoint_logs_a_warning_that_explains_how_to_persist_data(tmp_path, caplog):
    """SEPA's "in-memory" endpoint does write files."""
    document = {"host": "in-memory", "sparql11protocol": {"protocol": "jena-api"}}
    load(endpoint_jpar=write(tmp_path, document), environment={})
    assert "triplewire load" in caplog.text


@pytest.mark.parametrize(
    ("document", "expected_error"),
    [
        ([], "must be a JSON object"),
        ({"scheduler": {"timeout": "soon"}}, "scheduler.timeout must be a number"),
        ({"scheduler": {"queueSize": 0}}, "queue_size must be at least 1"),
    ],
)
def test_invalid_engine_jpar_is_refused(tmp_path, document, expected_error):
    with pytest.raises(ConfigError, match=expected_error):
        load(engine_jpar=write(tmp_path, document), environment={})


@pytest.mark.parametrize(
    ("document", "expected_error"),
    [
        ({}, "sparql11protocol must be an object"),
        ({"host": "h", "sparql11protocol": {"protocol": "ftp"}}, "must be http or https"),
        ({"host": "h", "sparql11protocol": {"protocol": "http", "query": {}}}, "query.path"),
    ],
)
def test_invalid_endpoint_jpar_is_refused(tmp_path, document, expected_error):
    with pytest.raises(ConfigError, match=expected_error):
        load(endpoint_jpar=write(tmp_path, document), environment={})
