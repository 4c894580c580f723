"""Tests of the bundled JSAP profiles."""

from __future__ import annotations

import json
import tomllib

import pytest
from support.applications import CHAT, MONITORING

from triplewire.jsap import Profile, check


@pytest.mark.parametrize("path", [CHAT, MONITORING], ids=["chat", "monitoring"])
def test_bundled_profile_passes_jsap_check(path):
    assert check(path) == []


@pytest.mark.parametrize("path", [CHAT, MONITORING], ids=["chat", "monitoring"])
def test_bundled_profile_is_plain_json_with_all_standard_jsap_sections(path):
    """SEPA's clients must be able to read the profile."""
    document = json.loads(path.read_text(encoding="utf-8"))
    assert {
        "host",
        "sparql11protocol",
        "sparql11seprotocol",
        "namespaces",
        "updates",
        "queries",
    } <= document.keys()


def test_chat_profile_defines_the_message_and_user_queries_and_updates():
    """See listing 16 of the paper."""
    profile = Profile.load(CHAT)
    assert profile.updates.keys() >= {"SEND", "SET_RECEIVED", "REMOVE", "REGISTER_USER", "UNREGISTER_USER"}
    assert profile.queries.keys() >= {"SENT", "RECEIVED", "USERS"}


def test_monitoring_profile_defines_its_operations_and_sends_history_to_a_separate_url():
    """See listing 18 of the paper."""
    profile = Profile.load(MONITORING)
    assert profile.updates.keys() >= {"ADD_OBSERVATION", "UPDATE_VALUE", "STORE_OBSERVATION"}
    assert profile.queries.keys() >= {"TOPICS", "OBSERVATIONS_VALUES"}
    assert profile.update_url("STORE_OBSERVATION") == "http://localhost:7878/update"
    assert profile.update_url("UPDATE_VALUE") == "http://localhost:8000/update"


@pytest.mark.parametrize("path", [CHAT, MONITORING], ids=["chat", "monitoring"])
def test_bundled_profile_is_package_data(path):
    project = tomllib.loads((path.parents[2] / "pyproject.toml").read_text(encoding="utf-8"))
    setuptools, name = project["tool"]["setuptools"], f"triplewire.conf.{path.parent.name}"
    assert "*.jsap" in setuptools["package-data"][name]
