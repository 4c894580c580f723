"""The login of this process at another server, for each configuration section that supports it."""

from __future__ import annotations

import asyncio
import json
import stat

import pytest
from support.secured import SecuredBroker

from triplewire.broker.config import FollowConfig, PathsConfig, StreamConfig
from triplewire.broker.config.overlay import RelayConfig, TrackerConfig
from triplewire.gates.identity import create_token_source


@pytest.mark.parametrize("section", [FollowConfig, RelayConfig, StreamConfig, TrackerConfig])
def test_config_section_without_a_client_identity_creates_no_oauth_token_source(section):
    assert create_token_source("http://localhost:8000", section(), PathsConfig()) is None


@pytest.mark.slow
@pytest.mark.parametrize("section", [FollowConfig, RelayConfig, StreamConfig, TrackerConfig])
def test_login_trusts_the_configured_ca_and_stores_credentials_privately(section, tmp_path):
    credentials_file = tmp_path / "credentials.json"
    with SecuredBroker(tmp_path, permissions='[clients.keeper]\nscopes = ["query"]\n') as broker:
        config = section(identity="keeper", credentials=str(credentials_file), ca=str(broker.authority.ca))
        tokens = create_token_source(broker.running.https + "/", config, PathsConfig())
        assert tokens is not None
        token = asyncio.run(tokens.token_async())
        assert token.text.count(".") == 2
        assert json.loads(credentials_file.read_text())
        assert stat.S_IMODE(credentials_file.stat().st_mode) == 0o600
