"""Secrets reach neither the printed settings, nor errors, nor the log."""

import httpx
import pytest
from support.running import RunningBroker
from support.waiting import wait_until

from triplewire.broker.values.redaction import redact_url_credentials
from triplewire.clients.cli import run

HOOK = '[outputs.a]\nquery = "SELECT * {}"\n'
LOCAL_HOOK = f'{HOOK}url = "https://localhost/"\n'
INPUT = '[inputs.a]\nupdate = "INSERT DATA {}"\n'
STORE = '[store]\nupdate_endpoint = "http://localhost/"\n'


@pytest.mark.parametrize("login", ["ann:pw", "token", "ann@a.test:pw", "ann:p@w", "ann:p/w#?", ":pw", "ann:12,3"])
def test_login_is_masked(login):
    assert redact_url_credentials(f"at https://{login}@b.test:1/@c: no") == "at https://***@b.test:1/@c: no"


@pytest.mark.parametrize("text", ["http://a.test:80/@ann", "http://[::1]/?to=a@b", "mqtt://ann@a.test:1/b", "a:b@c"])
def test_other_text_is_unchanged(text):
    assert redact_url_credentials(text) == text


@pytest.mark.parametrize(
    ("settings", "blamed_setting"),
    [
        (HOOK + 'url = "https://a:hunter2@localhost/hunter2?k=hunter2&hunter2"\nheaders.K = "hunter2"', None),
        (INPUT + 'url = "https://localhost/hunter2?k=hunter2"\nheaders.K = "hunter2"', None),
        (STORE + 'query_endpoint = "http://localhost/?key=hunter2"', None),
        ('[follow]\nurl = "http://a:hunter2@localhost"\ncredentials = "hunter2"', None),
        (HOOK + 'url = "htps://localhost/hunter2"', "outputs.a.url"),
        (HOOK + 'url = ["https://localhost/hunter2"]', "outputs.a.url"),
        (HOOK + 'url = "https://a:hunter2/x@localhost/"', "outputs.a.url"),
        (HOOK + 'url = "mqtt://a:hunter2/x@localhost/t"', "outputs.a.url"),
        (HOOK + 'url = "mqtt://a@localhost/t"\nsecret = "hunter2"', "outputs.a.secret"),
        (LOCAL_HOOK + 'secret = "whsec_a/hunter2"', "outputs.a.secret"),
        (LOCAL_HOOK + 'headers = {A = "hunter2", B = 1}', "outputs.a.headers"),
        (LOCAL_HOOK + 'headers = "Authorization: Bearer hunter2"', "outputs.a.headers"),
        (LOCAL_HOOK + 'headers.A = "hunter2\\n"', "outputs.a.headers"),
        (INPUT + 'receive = true\nsecret = "hunter2"', "inputs.a.secret"),
        (INPUT + 'url = "https://a:hunter2/x@localhost/"', "inputs.a.url"),
        (STORE + 'query_endpoint = "http://localhost/"\nendpoint_credentials = "a:hunter2"', "endpoint_credentials"),
        ('[follow]\nurl = "htp://a:hunter2@localhost"', "follow.url"),
        ('[follow]\nurl = "a:hunter2@localhost"', "follow.url"),
        ('[tls]\ncertificate = "a.pem"\nkey = "hunter2"', "tls.key"),
        ('[journal]\nkafka = "localhost:1"\n[security]\nenabled = true\ncluster_key = "hunter2"', "cluster_key"),
    ],
)
def test_config_prints_no_secret(tmp_path, capsys, settings, blamed_setting):
    (tmp_path / "broker.toml").write_text(settings)
    status = run(["config", "--config", str(tmp_path / "broker.toml")])
    output, errors = capsys.readouterr()
    assert "hunter2" not in output + errors
    assert status == (2 if blamed_setting else 0), errors
    assert blamed_setting in errors if blamed_setting else "***" in output


@pytest.mark.slow
@pytest.mark.parametrize("log_format", ["text", "json"])
def test_running_broker_shows_no_password_of_a_url(tmp_path, log_format):
    leader = RunningBroker.start("--data", str(tmp_path), memory=False)
    url = leader.http.replace("//", "//ann:hunter2@")
    settings = [f"log.format={log_format}", "log.level=DEBUG", "follow.updates=refuse", f"follow.url={url}"]
    settings += ["streams.a.kind=relay", f"streams.a.url={url}/a", f"relay.trackers={url}", "relay.port=0"]
    try:
        follower = RunningBroker.start(*(f"--set={setting}" for setting in settings), memory=False)
    finally:
        leader.stop()
    try:
        wait_until(lambda: "***@" in httpx.get(f"{follower.http}/errors").text)
        texts = [httpx.get(f"{follower.http}/{path}").text for path in ("errors", "health", "metrics")]
        texts.append(httpx.post(f"{follower.http}/update", data={"update": "CLEAR ALL"}).text)
        texts += follower.log.splitlines()
    finally:
        follower.stop()
    assert not [text for text in [*texts, *follower.lines] if "hunter2" in text]
