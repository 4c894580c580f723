"""The fixture `site`: a user with some files and mappings, and an empty broker."""

from pathlib import Path

import pytest
from support.import_site import HISTORY, HOURS_BY_FILE, MAPPINGS, Site
from support.running import RunningBroker

from triplewire.clients import SparqlClient
from triplewire.clients.commands.historic import doubts, earlier_imports


@pytest.fixture(scope="module")
def site_broker(tmp_path_factory):
    folder = tmp_path_factory.mktemp("broker")
    (folder / "broker.toml").write_text(HISTORY)
    broker = RunningBroker.start(f"--config={folder}/broker.toml", f"--data={folder}/data", memory=False)
    yield broker
    broker.kill()


@pytest.fixture
def site(site_broker, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    for name, text in MAPPINGS.items():
        Path(f"{name}.toml").write_text(text, encoding="utf-8")
    for name, hours in HOURS_BY_FILE.items():
        # Values recur, so that a shifted reading can equal another.
        rows = "".join(f"lab,2024-07-01 {hour:02}:00,{20 + hour // 3}\n" for hour in hours)
        Path(f"{name}.csv").write_text(f"room,time,t\n{rows}")
    with SparqlClient(site_broker.http) as client:
        site = Site(site_broker.http, client, capsys)
        site.clear()
        yield site


@pytest.fixture
def consenting_user(monkeypatch):
    """A user who agrees whenever an import asks whether to overwrite readings, and keeps earlier imports."""
    monkeypatch.setattr(doubts, "is_interactive", lambda: True)
    monkeypatch.setattr(earlier_imports, "is_interactive", lambda: True)
    monkeypatch.setattr("click.confirm", lambda question, **_: question.startswith("Overwrite"))
    monkeypatch.setattr("click.prompt", lambda *_, **__: "keep")
