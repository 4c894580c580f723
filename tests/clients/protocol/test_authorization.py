"""Tests of token sources."""

import pytest

from triplewire.clients.protocol.authorization import Authorize, FunctionTokens, Token, source_of, token_from


class CachedTokenSource:
    def known(self, refused=None):
        return Token("known") if refused != "known" else None


def test_token_function_is_called_for_every_token():
    texts = iter(["one", "two", "three"])
    source = source_of(lambda: next(texts))

    assert source.known().text == "one"
    assert source.token().text == "two"


async def test_token_function_works_with_asyncio():
    assert (await FunctionTokens(lambda: "one").token_async("refused")).text == "one"


def test_no_authorization_gives_anonymous_token():
    assert source_of(None).known() == Token(None)


def test_token_source_is_not_wrapped():
    source = CachedTokenSource()

    assert source_of(source) is source


def test_flow_yields_fetch_step_only_if_cached_token_is_unusable():
    with pytest.raises(StopIteration) as end:
        next(token_from(CachedTokenSource()))
    assert end.value.value == Token("known")

    source = CachedTokenSource()
    flow = token_from(source, "known")
    assert next(flow) == Authorize(source, "known")
    with pytest.raises(StopIteration) as end:
        flow.send(Token("new"))
    assert end.value.value == Token("new")
