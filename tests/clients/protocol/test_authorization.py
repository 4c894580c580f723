"""Tests of token sources."""

import pytest

from triplewire.clients.protocol.authorization import (
    BearerToken,
    FetchTokenAction,
    FunctionTokenSource,
    as_token_source,
    obtain_token,
)


class CachedTokenSource:
    def known(self, refused=None):
        return BearerToken("known") if refused != "known" else None


def test_token_function_is_called_on_each_lookup_without_caching():
    texts = iter(["one", "two", "three"])
    source = as_token_source(lambda: next(texts))

    assert source.known().text == "one"
    assert source.token().text == "two"


async def test_async_token_lookup_returns_the_result_of_a_synchronous_token_function():
    assert (await FunctionTokenSource(lambda: "one").token_async("refused")).text == "one"


def test_no_authorization_gives_anonymous_token():
    assert as_token_source(None).known() == BearerToken(None)


def test_as_token_source_returns_an_existing_token_source_unchanged():
    source = CachedTokenSource()

    assert as_token_source(source) is source


def test_obtain_token_requests_a_new_token_only_if_the_cached_one_was_refused():
    with pytest.raises(StopIteration) as end:
        next(obtain_token(CachedTokenSource()))
    assert end.value.value == BearerToken("known")

    source = CachedTokenSource()
    flow = obtain_token(source, "known")
    assert next(flow) == FetchTokenAction(source, "known")
    with pytest.raises(StopIteration) as end:
        flow.send(BearerToken("new"))
    assert end.value.value == BearerToken("new")
