"""The limits on a message's size, values and elements."""

from __future__ import annotations

import tracemalloc

import pytest
from support.feeds import build_post_settings, encode_readings, read_health

from triplewire.broker.config.connectors import InputConfig
from triplewire.broker.errors import MalformedRequest, RequestTooLarge
from triplewire.gates.connectors.conversion.template import MessageToUpdateConverter
from triplewire.gates.connectors.message import InputMessage
from triplewire.gates.connectors.post import Post
from triplewire.gates.connectors.state.set_aside import ALL_NUMBERS


@pytest.mark.parametrize("url", ["mqtt://localhost/a", "kafka://localhost/a", "http://localhost/a"])
@pytest.mark.parametrize("element", [b"{},", b"1.5,"], ids=["values", "bytes"])
def test_huge_message_is_refused_before_it_is_parsed(url, element):
    config = InputConfig(url=url, each="$body", update="INSERT DATA { <a:s> <a:p> ?v }", bindings={"v": "$"})
    converter = MessageToUpdateConverter("inputs.a", config)
    message = InputMessage("a", b"[%b0]" % (element * 5_000_000), None)
    tracemalloc.start()
    try:
        with pytest.raises(RequestTooLarge, match="document_bytes"):
            converter.convert(message)
        assert tracemalloc.get_traced_memory()[1] < len(message.body)
    finally:
        tracemalloc.stop()


async def test_message_with_too_many_elements_evicts_nothing(run_connectors):
    async with run_connectors(inputs={"a": build_post_settings(elements=2, set_aside_bytes=4000)}) as connectors:
        with pytest.raises(MalformedRequest):
            await connectors.apply_post(Post("a", b"first"))
        for number in range(5):
            with pytest.raises(RequestTooLarge, match="elements"):
                await connectors.apply_post(Post("a", encode_readings(number, *range(100))))
        first, _ = await connectors.get_retrier("a").read_page(ALL_NUMBERS)
        assert first.message.body == b"first"
        assert read_health(connectors)["set_aside_lost"] == 4
        assert read_health(connectors)["trouble"]
