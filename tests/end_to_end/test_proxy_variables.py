"""Everything on one machine works whatever the proxy variables say, and nothing reaches the proxy."""

import os
import subprocess
import sysconfig
from contextlib import ExitStack

import pytest
from support.feeds import FeedServer, build_feed_settings, encode_readings
from support.forward_proxy import ForwardProxy, list_proxy_variables
from support.numbered_readings import READINGS_QUERY, fetch_readings, format_overrides
from support.readme import run_shell_example
from support.running import RunningBroker
from support.waiting import wait_until
from support.webhooks import WebhookServer

from triplewire.broker.runtime.owner_file import OwnerFile
from triplewire.clients.cli import run

pytestmark = pytest.mark.slow

SCRIPTS = sysconfig.get_path("scripts")


@pytest.mark.parametrize(
    "templates",
    [
        {"http_proxy": "http://{}", "https_proxy": "http://{}"},
        {"http_proxy": "http://{}", "no_proxy": "localhost"},
        {"no_proxy": "localhost,fd00::/8"},
        {"all_proxy": "socks5://{}", "no_proxy": "localhost,127.0.0.1"},
    ],
    ids="+".join,
)
def test_example_feed_webhook_follower_and_invite_work(tmp_path, monkeypatch, templates):
    for name in list_proxy_variables():
        monkeypatch.delenv(name)
    with ForwardProxy() as proxy, FeedServer() as feed, ExitStack() as stack:
        proxy.refusal = 503
        variables = {name: template.format(proxy.address) for name, template in templates.items()}

        def start_broker(*arguments):
            broker = RunningBroker.start(*arguments, env=variables, memory=False, executable=f"{SCRIPTS}/triplewire")
            stack.callback(broker.stop)
            return broker

        webhook = WebhookServer().start()
        stack.callback(webhook.stop)
        settings = format_overrides("inputs", {"feed": build_feed_settings(feed.url)})
        settings += format_overrides("outputs", {"hook": {"url": webhook.url, "query": READINGS_QUERY}})
        leader = start_broker(f"--data={tmp_path / 'leader'}", *(f"--set={setting}" for setting in settings))
        follower = start_broker("--follow", leader.http)
        feed.document = encode_readings(4711)
        wait_until(lambda: any(b'"4711"' in request.body for request in webhook.came))
        wait_until(lambda: fetch_readings(follower) == [4711])
        run_shell_example(follower, tmp_path, SCRIPTS, **variables)

        data = f"--data={tmp_path / 'secured'}"
        start_broker(data, "--set=security.enabled=true")
        command = [f"{SCRIPTS}/triplewire", "invite", "ann", data]
        assert "invitation=" in subprocess.check_output(command, env=os.environ | variables, text=True)
    assert not proxy.heads


def test_reload_with_a_token_reaches_another_host_through_the_proxy(tmp_path, monkeypatch):
    for name in list_proxy_variables():
        monkeypatch.delenv(name)
    with ForwardProxy() as proxy, ExitStack() as stack:
        broker = RunningBroker.start(f"--data={tmp_path}", "--set=security.enabled=true", memory=False)
        stack.callback(broker.stop)
        monkeypatch.setenv("http_proxy", proxy.url)
        url = broker.http.replace("127.0.0.1", "server.test")
        assert run(["reload", "--url", url, f"--token={OwnerFile.read(tmp_path).key}"]) == 0
    assert len(proxy.heads) == 1
