"""Tests of `SessionTokenState` in isolation. `test_session_runner.py` tests it within a session."""

import pytest

from triplewire.broker.wire.subscribe import RenewMessage, decode_client
from triplewire.clients.protocol.authorization import RENEW, Bearer, Token


class FakeTokenSource:
    def __init__(self, token=None):
        self.cached = token

    def known(self, refused=None):  # noqa: ARG002 - the signature of `TokenSource`
        return self.cached


@pytest.fixture
def tokens():
    return FakeTokenSource(Token("one", 10, 20))


@pytest.fixture
def bearer(tokens):
    return Bearer(tokens)


def test_cached_token_is_used_and_sets_renewal_time(bearer):
    assert bearer.renew_at is None

    assert bearer.speaks().text == "one"

    assert (bearer.told_text, bearer.renew_at, bearer.wanted) == ("one", 10, False)


def test_messages_wait_for_fetched_token_if_none_is_cached(bearer, tokens):
    tokens.cached = None
    assert bearer.speaks() is None
    assert bearer.wanted

    assert bearer.brings(Token("two", 1, 2))
    assert (bearer.wanted, bearer.speaks().text) == (False, "two")
    bearer.brings(None)
    assert bearer.speaks() is None


def test_refused_token_is_not_used_again(bearer):
    bearer.speaks()
    assert bearer.refuse("one")

    assert (bearer.refused, bearer.wanted, bearer.speaks()) == ("one", True, None)
    assert not bearer.brings(Token("one"))


def test_late_refusal_of_replaced_token_is_ignored(bearer, tokens):
    bearer.speaks()
    tokens.cached = Token("two")
    bearer.speaks()

    assert bearer.refuse("one")
    assert (bearer.refused, bearer.wanted) == (None, False)


def test_anonymous_client_cannot_retry_after_refusal(bearer, tokens):
    assert not bearer.refuse(None)
    tokens.cached = Token(None)
    bearer.speaks()
    assert not bearer.speaks_by_name


def test_renewal_is_sent_once_for_new_token_or_suspended_subscription(bearer):
    bearer.speaks()
    bearer.brings(Token("one", 20, 20))
    assert bearer.renew(muted=False) is None
    assert bearer.renew_at == 20
    assert decode_client(bearer.renew(muted=True)) == RenewMessage("one", RENEW)
    assert bearer.renew(muted=True) is None
    bearer.renewed()
    bearer.brings(Token("two"))
    assert decode_client(bearer.renew(muted=False)) == RenewMessage("two", RENEW)


def test_lost_connection_resets_token_state(bearer):
    """The next broker may support renewals."""
    bearer.speaks()
    bearer.refuse("one")
    bearer.understood = False
    bearer.pending = True

    bearer.lost()

    assert (bearer.refused, bearer.wanted, bearer.understood, bearer.pending) == (None, False, True, False)
    assert bearer.told_text is None
