"""Files that settings name, in the working directory or beside the settings file."""

from __future__ import annotations

from pathlib import Path

import pytest

from triplewire.broker.config import load
from triplewire.broker.server.settings.checking import check_settings


@pytest.fixture
def load_beside(tmp_path, monkeypatch):
    """Write some settings and files into the folder `etc` of the working directory, and load the settings."""
    monkeypatch.chdir(tmp_path)
    Path("etc").mkdir()

    def write_and_load(settings, *names):
        for name in names:
            Path("etc", name).write_text("0123456789abcdef")
        Path("etc/broker.toml").write_text(settings)
        return load(Path("etc/broker.toml"), environment={})

    return write_and_load


def test_working_directory_comes_first_and_a_missing_file_keeps_its_name(load_beside, tmp_path):
    Path("both.rq").touch()
    rules = ["beside.rq", "both.rq", "rdfs-plus", "missing.rq"]
    config = load_beside(f"[inference]\nrules = {rules}", *rules[:3])
    assert config.inference.rules == (str(tmp_path / "etc/beside.rq"), *rules[1:])


def test_input_reads_the_secret_beside_the_settings(load_beside, tmp_path):
    settings = "[inputs.a]\nreceive = true\nsecret = 'a.secret'\nupdate = 'INSERT DATA { <urn:a> <urn:b> 1 }'"
    config = load_beside(settings, "a.secret")
    check_settings(config)
    assert (config.inputs["a"].secret, config.inputs["a"].ca) == (str(tmp_path / "etc/a.secret"), "")


def test_directories_and_other_texts_stay_as_they_are(load_beside, tmp_path):
    output = "[outputs.a]\nurl = 'kafka://127.0.0.1:1/t'\nquery = 'SELECT * { ?x ?p ?o }'\nkey = 'x'"
    config = load_beside(f"[store]\ndata = 'x'\n[tls]\ncertificate = 'x'\nkey = 'x'\n{output}", "x")
    assert (config.store.data, config.outputs["a"].key, config.tls.key) == ("x", "x", str(tmp_path / "etc/x"))
