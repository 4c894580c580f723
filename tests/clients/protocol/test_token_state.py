"""Tests of `SessionTokenState` in isolation. `test_session_runner.py` tests it within a session."""

import pytest

from triplewire.broker.wire.subscribe import RenewTokenMessage, decode_client_message
from triplewire.clients.protocol.authorization import (
    RENEWAL_REQUEST_ALIAS,
    BearerToken,
    SessionTokenState,
)


class FakeTokenSource:
    def __init__(self, token=None):
        self.cached = token

    def known(self, refused=None):
        return self.cached


@pytest.fixture
def tokens():
    return FakeTokenSource(BearerToken("one", 10, 20))


@pytest.fixture
def bearer(tokens):
    return SessionTokenState(tokens)


def test_cached_token_is_used_and_sets_renewal_time(bearer):
    assert bearer.renew_at is None

    assert bearer.token_for_outgoing_message().text == "one"

    assert (bearer.sent_token_text, bearer.renew_at, bearer.needs_token) == ("one", 10, False)


def test_messages_wait_for_fetched_token_if_none_is_cached(bearer, tokens):
    tokens.cached = None
    assert bearer.token_for_outgoing_message() is None
    assert bearer.needs_token

    assert bearer.set_fetched_token(BearerToken("two", 1, 2))
    assert (bearer.needs_token, bearer.token_for_outgoing_message().text) == (False, "two")
    bearer.set_fetched_token(None)
    assert bearer.token_for_outgoing_message() is None


def test_refused_token_is_not_used_again(bearer):
    bearer.token_for_outgoing_message()
    assert bearer.mark_token_refused("one")

    assert (bearer.refused_token, bearer.needs_token, bearer.token_for_outgoing_message()) == (
        "one",
        True,
        None,
    )
    assert not bearer.set_fetched_token(BearerToken("one"))


def test_late_refusal_of_replaced_token_is_ignored(bearer, tokens):
    bearer.token_for_outgoing_message()
    tokens.cached = BearerToken("two")
    bearer.token_for_outgoing_message()

    assert bearer.mark_token_refused("one")
    assert (bearer.refused_token, bearer.needs_token) == (None, False)


def test_anonymous_client_cannot_retry_after_refusal(bearer, tokens):
    assert not bearer.mark_token_refused(None)
    tokens.cached = BearerToken(None)
    bearer.token_for_outgoing_message()
    assert not bearer.is_authenticated


def test_token_renewal_is_sent_once_and_only_for_a_new_token_or_a_paused_subscription(bearer):
    bearer.token_for_outgoing_message()
    bearer.set_fetched_token(BearerToken("one", 20, 20))
    assert bearer.start_renewal(has_suspended=False) is None
    assert bearer.renew_at == 20
    assert decode_client_message(bearer.start_renewal(has_suspended=True)) == RenewTokenMessage(
        "one", RENEWAL_REQUEST_ALIAS
    )
    assert bearer.start_renewal(has_suspended=True) is None
    bearer.confirm_renewal()
    bearer.set_fetched_token(BearerToken("two"))
    assert decode_client_message(bearer.start_renewal(has_suspended=False)) == RenewTokenMessage(
        "two", RENEWAL_REQUEST_ALIAS
    )


def test_reset_forgets_sent_and_refused_tokens_and_any_pending_renewal(bearer):
    """The next broker may support renewals."""
    bearer.token_for_outgoing_message()
    bearer.mark_token_refused("one")
    bearer.broker_supports_renewal = False
    bearer.is_renewing = True

    bearer.reset()

    assert (bearer.refused_token, bearer.needs_token, bearer.broker_supports_renewal, bearer.is_renewing) == (
        None,
        False,
        True,
        False,
    )
    assert bearer.sent_token_text is None
