"""One check finds every mistake in the settings that needs no data."""

from __future__ import annotations

import json
import logging
import socket
from pathlib import Path

import pytest
from support.certificates import LocalAuthority
from support.identity_provider import OPEN_PERMISSIONS, OPEN_PERMISSIONS_FILE
from support.value_histories import read_points, set_value

from triplewire.broker.config import Config, build_section, load
from triplewire.broker.errors import ConfigError
from triplewire.broker.server.app import serve_broker
from triplewire.broker.server.settings.checking import check_settings
from triplewire.clients import cli

FILES = {
    "broker.toml": '''
[store]
data = "data"

[sparql.prefixes]
ex = "urn:ex:"
unit = "urn:unit:"

[inference]
rules = ["rules.rq"]

[validation]
shapes = ["shapes.ttl"]

[triggers.warm]
update = """
INSERT { ?sensor a ex:Warm }
WHERE { ?sensor ex:t ?t FILTER(?t > 30) }"""

[retention.old]
time_property = "ex:at"
max_age = "PT1H"

[history.t]
query = "SELECT ?sensor ?t { ?sensor ex:t ?t }"
key = ["sensor"]
value = "t"

[inputs.sensors]
url = "mqtt://ann@127.0.0.1:1/sensors/+"
secret = "password"
update = "INSERT DATA { ex:a ex:t ?t ; ex:unit unit:C }"
bindings = { t = "$body" }

[inputs.doors]
url = "mqtt://127.0.0.1:1/doors"
jsap = "app.jsap"
id = "OPEN"

[outputs.pager]
url = "http://127.0.0.1:1/hook?token=one"
headers = { Authorization = "Bearer one" }
secret = "hook.secret"
query = "SELECT ?sensor { ?sensor a ex:Warm }"
body = '{"text": "${sensor} is too warm"}'

[streams.warm]
kind = "subscription"
query = "ASK { ?sensor a ex:Warm }"

[streams.few]
kind = "filter"
of = ["warm"]
only = ["application=a"]
''',
    "rules.rq": "CONSTRUCT { ?s a ex:Sensor } WHERE { ?s ex:t ?t ; ex:in [] }",
    "shapes.ttl": "@prefix sh: <http://www.w3.org/ns/shacl#> . "
    "<urn:S> sh:targetClass <urn:ex:Sensor> ; sh:class <urn:C> .",
    "password": "first",
    "hook.secret": "whsec_" + "A" * 44,
    "app.jsap": json.dumps(
        {
            "updates": {
                "OPEN": {"sparql": "INSERT DATA { <urn:door> <urn:is> 'open' }"},
                "OTHER": {"sparql": "CLEAR ALL"},
            }
        }
    ),
}
REMOTE_STORE = ["store.query_endpoint=http://127.0.0.1:1/q", "store.update_endpoint=http://127.0.0.1:1/u"]
# The setting that is blamed, the file, and the text before and after the typo.
TYPOS = [
    ("triggers.warm.update", "broker.toml", "FILTER(?t > 30)", "FILTER(?t > 30"),
    ("triggers.warm.update", "broker.toml", "INSERT { ?sensor a ex:", "INSERT { ?sensor a xe:"),
    ("inputs.sensors.update", "broker.toml", "INSERT DATA { ex:a", "INSRT DATA { ex:a"),
    ("inputs.sensors.secret", "broker.toml", '"password"', '"pasword"'),
    ("inputs.doors.id", "broker.toml", '"OPEN"', '"OPN"'),
    ("inputs.doors.id", "app.jsap", "<urn:is>", "xe:is"),
    ("sparql.prefixes.ex", "broker.toml", '"urn:ex:"', '"<urn:ex:>"'),
    ("outputs.pager.body", "broker.toml", "${sensor}", "${sensr}"),
    ("outputs.pager.secret", "broker.toml", "hook.secret", "hook.secrt"),
    (
        "outputs.pager.query",
        "broker.toml",
        "SELECT ?sensor { ?sensor a ex:Warm }",
        "SELECT ?sensor { ?sensor a ex:Warm",
    ),
    ("outputs.pager.query", "broker.toml", "SELECT ?sensor { ?sensor a ex:", "SELECT ?sensor { ?sensor a xe:"),
    ("outputs.pager.qery", "broker.toml", 'query = "SELECT ?sensor {', 'qery = "SELECT ?sensor {'),
    ("history.t.key", "broker.toml", '["sensor"]', '["sensr"]'),
    ("retention.old.max_age", "broker.toml", "PT1H", "1H"),
    ("inference.rules", "broker.toml", "rules.rq", "rule.rq"),
    ("inference.rules", "rules.rq", "ex:t ?t", "ex:t"),
    ("validation.shapes", "shapes.ttl", "<urn:C> .", "<urn:C"),
    ("streams.warm.query", "broker.toml", "ASK {", "ASK { SERVICE <http://127.0.0.1:1/> {}"),
    ("streams.few.only", "broker.toml", "application=a", "aplication=a"),
]


@pytest.fixture(autouse=True)
def site(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for name, text in FILES.items():
        Path(name).write_text(text)


def edit(file, old, new):
    text = Path(file).read_text()
    assert text.count(old) == 1
    Path(file).write_text(text.replace(old, new))


def load_site(*overrides):
    return load(Path("broker.toml"), environment={}, overrides=overrides)


def test_check_needs_no_data_directory_and_no_connection(monkeypatch):
    connections = []
    monkeypatch.setattr(socket.socket, "connect", lambda _, address: connections.append(address))
    assert cli.run(["config", "--config", "broker.toml"]) == 0
    assert {path.name for path in Path().iterdir()} == set(FILES)
    assert not connections


@pytest.mark.slow
@pytest.mark.parametrize(("setting", "file", "old", "new"), TYPOS)
def test_config_command_names_the_file_line_and_setting_of_a_typo(capsys, *, setting, file, old, new):
    edit(file, old, new)
    assert cli.run(["config", "--config", "broker.toml"]) == 2
    output = capsys.readouterr()
    assert not output.out
    (message,) = output.err.splitlines()
    location, _, problem = message.removeprefix("triplewire: broker.toml, line ").partition(": ")
    assert problem.startswith(setting)
    line = Path("broker.toml").read_text().split("\n")[int(location) - 1]
    assert new in line if file == "broker.toml" else file in problem


def test_all_problems_are_reported_at_once(capsys):
    hiding_typos = {"outputs.pager.body", "outputs.pager.qery", "sparql.prefixes.ex"}
    typos = {typo[0]: typo for typo in TYPOS if typo[0] not in hiding_typos}
    for _, file, old, new in typos.values():
        edit(file, old, new)
    assert cli.run(["config", "--config", "broker.toml"]) == 2
    assert sorted(line.split()[4].rstrip(":") for line in capsys.readouterr().err.splitlines()) == sorted(typos)


def test_unknown_keys_and_bad_values_hide_neither_each_other_nor_the_other_sections(capsys):
    edit("broker.toml", "time_property =", "time_prop = 1\nproperty =")
    edit("broker.toml", "[triggers.warm]", "[triggers.warm]\nmax_depth = 0")
    edit("broker.toml", 'id = "OPEN"', "")
    edit("broker.toml", '["sensor"]', '["sensr"]')
    assert cli.run(["config", "--config", "broker.toml"]) == 2
    assert [line.split()[4].rstrip(":") for line in capsys.readouterr().err.splitlines()] == [
        "triggers.warm.max_depth",
        "retention.old.time_prop",
        "retention.old.property",
        "inputs.doors",
        "history.t.key",
    ]


@pytest.mark.parametrize(
    ("sections", "blamed"),
    [
        ("[inputs.posts]\nreceive = true\nsensor = 'id'\ntime = 't'\nhistory = 'readings'", ["inputs.posts"]),
        ("[history.readings]\nqery = ''", ["history.readings.qery"]),
        ("[inputs.posts]\nreceive = true\nsensor = 'id'\ntime = 't'", ["inputs.posts", "alarms.warm.late"]),
    ],
)
def test_late_is_not_blamed_for_a_mistake_in_the_section_of_its_history(capsys, sections, blamed):
    query = "SELECT * { ?sensor ex:reading [ ex:property ex:temperature ; ex:value ?value ; ex:time ?time ] }"
    rule = f"query = '{query}'\nkey = 'sensor'\nwhen = '?value > 30'\ntime = 'time'\nlate = '1d'"
    general = "store.data = 'data'\nsparql.prefixes.ex = 'urn:ex:'"
    Path("broker.toml").write_text(f"{general}\n{sections}\n[alarms.warm]\n{rule}")
    assert cli.run(["config", "--config", "broker.toml"]) == 2
    assert [line.split()[4].rstrip(":") for line in capsys.readouterr().err.splitlines()] == blamed


def test_all_invalid_values_of_the_general_sections_are_reported(capsys):
    Path("broker.toml").write_text("[http]\nprot = 1\nport = 'a'\n[log]\nlevel = 'LOUD'\n[limits]\nquery_s = nan\n[a]")
    assert cli.run(["config", "--config", "broker.toml"]) == 2
    assert [line.split()[3] for line in capsys.readouterr().err.splitlines()] == ["2:", "3:", "5:", "7:", "8:"]


def test_setting_from_the_command_line_is_not_blamed_on_the_file(capsys):
    assert cli.run(["config", "--config", "broker.toml", "--set", "retention.old.max_age=1H"]) == 2
    assert capsys.readouterr().err.startswith("triplewire: retention.old.max_age")


@pytest.mark.parametrize("section", ["outputs.pager", "streams.warm"])
async def test_invalid_query_stops_the_start_before_the_data_is_opened(section, tmp_path):
    with pytest.raises(ConfigError, match=rf"^{section}\.query"):
        async with serve_broker(load_site(f"{section}.query=SELECT ?sensor {{ ?sensor }}")):
            pass
    assert not (tmp_path / "data").exists()


async def test_start_logs_each_warning_about_the_settings_once(caplog):
    edit("shapes.ttl", "sh:targetClass <urn:ex:Sensor> ;", "sh:deactivated true ;")
    edit("broker.toml", "Bearer one", "Bearer $one")
    config = load_site("http.port=0", "websocket.port=0", "stream.port=0")
    with caplog.at_level(logging.WARNING):
        async with serve_broker(config):
            pass
    assert [record.name for record in caplog.records].count("triplewire.broker.validation") == 1
    assert sum(message.startswith("outputs.pager.headers") for message in caplog.messages) == 1


def test_remote_store_may_have_a_dialect_but_not_an_update_as_a_query(caplog):
    remote = [*REMOTE_STORE, "outputs.a.url=http://127.0.0.1:1/"]
    check_settings(load(environment={}, overrides=[*remote, "outputs.a.query=SELECT * { ?s bif:contains 'a' }"]))
    assert [record.levelname for record in caplog.records] == ["WARNING"]
    with pytest.raises(ConfigError, match=r"^outputs\.a\.query"):
        check_settings(load(environment={}, overrides=[*remote, "outputs.a.query=CLEAR ALL"]))


@pytest.mark.parametrize(
    ("setting", "overrides"),
    [
        ("tls.certificate", ["tls.certificate=none.pem", "tls.key=none.key"]),
        ("none.toml", ["security.enabled=true", "security.permissions=none.toml"]),
        ("security.identity_pattern", ["security.enabled=true", "security.identity_pattern=("]),
        ("security.provider", ["security.enabled=true", "security.provider=ftp://127.0.0.1", OPEN_PERMISSIONS]),
        ("security.permissions", ["security.enabled=true", "security.provider=https://login.example"]),
        ("security.secret_kib", ["security.enabled=true", "security.secret_kib=1"]),
        ("security.issuer", ["security.enabled=true", "security.issuer=https://a", "security.provider=https://a"]),
        ("store.endpoint_credentials", [*REMOTE_STORE, "store.endpoint_credentials=none"]),
        ("store.query_endpoint", [*REMOTE_STORE, "store.query_endpoint=127.0.0.1:1/q"]),
        ("follow.url", ["follow.url=127.0.0.1:1"]),
        ("http.port", ["http.port=80000"]),
        ("sparql.base_iri", ["sparql.base_iri=example.org"]),
        ("journal.secret", ["journal.kafka=kafka://ann@127.0.0.1:1", "journal.secret=none"]),
        ("follow.ca", ["follow.url=https://127.0.0.1:1", "follow.ca=none.pem"]),
        ("streams.a.python", ["streams.a.kind=filter", "streams.a.of=events", "streams.a.python=json:none"]),
    ],
)
def test_addresses_logins_and_plugins_are_checked(setting, overrides):
    with pytest.raises(ConfigError, match=setting):
        check_settings(load(environment={}, overrides=["security.directory=keys", *overrides]))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("file", "old", "new", "local", "shared"),
    [
        ("broker.toml", "[store]", "# a comment\n[store]", "", ""),
        ("broker.toml", 'ex = "urn:ex:"', 'ex = "urn:ex:"\nnew = "urn:new:"', "sparql.prefixes.new", ""),
        ("broker.toml", "urn:unit:", "urn:other:", "sparql.prefixes.unit inputs.sensors", "inputs.sensors"),
        ("broker.toml", "> 30", "> 31", "triggers.warm", "triggers.warm"),
        ("broker.toml", "PT1H", "PT2H", "retention.old", "retention.old"),
        ("broker.toml", 'value = "t"', 'value = "t"\nmax_age = "P1D"', "history.t", ""),
        ("broker.toml", "too warm", "too hot", "outputs.pager", "outputs.pager"),
        ("broker.toml", "/hook?", "/other?", "outputs.pager", "outputs.pager"),
        ("broker.toml", "token=one", "token=two", "outputs.pager", ""),
        ("broker.toml", "Bearer one", "Bearer two", "outputs.pager", ""),
        ("broker.toml", "ann@", "bob@", "inputs.sensors", ""),
        ("broker.toml", "sensors/+", "sensors/#", "inputs.sensors", "inputs.sensors"),
        ("broker.toml", '"shapes.ttl"', '"./shapes.ttl"', "validation", ""),
        ("broker.toml", '"rules.rq"', '"./rules.rq"', "inference", ""),
        ("broker.toml", '"app.jsap"', '"./app.jsap"', "inputs.doors", ""),
        ("password", "first", "second", "inputs.sensors", ""),
        ("hook.secret", "whsec_A", "whsec_B", "outputs.pager", ""),
        ("rules.rq", "CONSTRUCT", "# a comment\nCONSTRUCT", "", ""),
        ("rules.rq", "ex:Sensor", "ex:Probe", "inference", "inference"),
        ("shapes.ttl", "urn:C", "urn:D", "validation", "validation"),
        ("app.jsap", "'open'", "'ajar'", "inputs.doors", "inputs.doors"),
        ("app.jsap", "CLEAR ALL", "DROP ALL", "", ""),
    ],
)
def test_edit_changes_only_the_digests_of_its_section(*, file, old, new, local, shared):
    before = check_settings(load_site())
    edit(file, old, new)
    after = check_settings(load_site())
    assert [name for name, digest in after.digests.items() if digest != before.digests.get(name)] == local.split()
    changed = [name for name, digest in after.shared_digests.items() if digest != before.shared_digests[name]]
    assert changed == shared.split()


def test_settings_and_reads_of_a_history_accept_each_spelling_of_a_duration(reloadable, tmp_path):
    texts = ["30d", "P1W", "1.5h", "P30D"]
    history = {"query": "SELECT * { ?s :value ?n }", "key": "s", "value": "n"}
    broker = reloadable(
        *("--data", tmp_path / "data"),
        history={f"h{n}": history | {"max_age": text} for n, text in enumerate(texts)},
        retention={f"r{n}": {"time_property": f":at{n}", "max_age": text} for n, text in enumerate(texts)},
    )
    set_value(broker, "a", 1)
    for text in texts:
        assert len(read_points(broker, "h0", every=text)) == 1


@pytest.mark.parametrize(
    ("permissions", "subjects"),
    [
        ('[anonymous]\nread = ["*"]', ["anonymous.scopes"]),
        ('[anonymous]\nread = ["*"]\nscopes = ["query"]', []),
        ("[anonymous]\nread = []", []),
        (
            '[default]\nread = ["self", "urn:x:*"]\nwrite = ["urn:triplewire:user:*"]',
            ["urn:x:*", '"self"'],
        ),
        ('[anonymous]\nrun = ["move"]\n[default]\nrun = ["*"]', []),
        ('[anonymous]\nrun = ["a"]\n[default]\nrun = ["b"]', ["updates.a", "updates.b"]),
        ('[clients.ann]\nrun = ["move", "a"]\n[groups.editor]\nrun = ["a", "b"]', ["updates.a", "updates.b"]),
    ],
)
def test_permissions_without_effect_get_a_warning(tmp_path, permissions, subjects):
    path = tmp_path / "permissions.toml"
    path.write_text(permissions)
    security = ["security.enabled=true", "security.directory=keys", f"security.permissions={path}"]
    config = load(environment={}, overrides=[*security, "updates.move.update=INSERT DATA { <urn:a> <urn:p> 1 }"])
    for subject, warning in zip(subjects, check_settings(config).warnings, strict=True):
        assert subject in warning


@pytest.mark.parametrize(
    ("readable", "graphs", "count"),
    [("self", "*", 1), ("self", "*,self", 0), ("self", "urn:g", 0), ("default", "*", 0)],
)
def test_list_of_all_graphs_gets_a_warning_if_it_omits_granted_own_graphs(tmp_path, readable, graphs, count):
    path = tmp_path / "permissions.toml"
    path.write_text(f'[default]\nread = ["{readable}"]')
    security = ["security.enabled=true", "security.directory=keys", f"security.permissions={path}"]
    config = load(environment={}, overrides=[*security, "inference.rules=rdfs-plus", f"inference.graphs={graphs}"])
    assert sum("inference.graphs" in warning for warning in check_settings(config).warnings) == count


@pytest.mark.parametrize("setting", ["journal.secret", "journal.ca", "follow.ca", "security.provider_ca"])
def test_file_that_is_emptied_while_in_use_is_a_problem(tmp_path, setting):
    file = LocalAuthority(tmp_path).ca
    sections = {
        "journal": {"kafka": "kafka+ssl://user@127.0.0.1:1", "secret": __file__},
        "security": {
            "enabled": True,
            "provider": "https://127.0.0.1:1",
            "permissions": str(OPEN_PERMISSIONS_FILE),
            "audience": "broker",
        },
    }
    section, name = setting.split(".")
    sections.setdefault(section, {})[name] = str(file)
    config = build_section(Config, sections)
    check_settings(config)
    file.write_text("")
    with pytest.raises(ConfigError, match=setting):
        check_settings(config)
