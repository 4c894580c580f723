"""Feeds with several pages, against a server on loopback."""

from __future__ import annotations

import pytest
from support.feeds import FeedServer, encode_readings, read_health
from support.waiting import until

from triplewire.gates.connectors.state.set_aside import ALL_NUMBERS


def link_in_header(link, *numbers, **more):
    return 200, {"link": f'</first>; rel="first"; title="a, b", <{link}>; REL=next'}, encode_readings(*numbers, **more)


def link_as_ogc(link, *numbers):
    links = [{"rel": "next", "type": "text/html", "href": "/html"}, {"rel": "next", "href": link}]
    return 200, {"etag": '"constant"'}, encode_readings(*numbers, links=links)


def link_as_sensorthings(link, *numbers):
    return 200, {}, encode_readings(*numbers, **{"@iot.nextLink": link})


def end_with(*numbers, **more):
    return 200, {"etag": '"constant"'}, encode_readings(*numbers, **more)


@pytest.fixture
def pages(feed):
    """The feed's responses by their targets. Each conditional request gets 304."""
    responses = {}

    def respond(request):
        status, headers, body = responses[request.target]
        return (304, headers, b"") if "if-none-match" in request.headers else (status, headers, body)

    feed.respond = respond
    return responses


@pytest.mark.parametrize("link", [link_in_header, link_as_ogc, link_as_sensorthings])
async def test_pages_are_one_document_that_changes_with_its_last_page(poll, feed, pages, readings, link):
    pages.update({"/feed": link(f"{feed.url}/more", 1, 2), "/feed/more": link("?q=a;b,c", 3)})
    pages["/feed/more?q=a;b,c"] = end_with(4)
    async with poll(headers={"X-Key": "mine"}) as connectors:
        await until(feed.has_more_requests(7))
        assert await readings() == [1, 2, 3, 4]
        pages["/feed/more?q=a;b,c"] = end_with(5)
        await until(lambda: read_health(connectors)["taken"] == 2)
    assert await readings() == [1, 1, 2, 2, 3, 3, 4, 5]
    assert {request.headers["x-key"] for request in feed.requests} == {"mine"}


async def test_unchanged_page_can_gain_a_successor(poll, pages, readings):
    pages.update({"/feed": end_with(1), "/2": end_with(2)})
    async with poll() as connectors:
        await until(lambda: read_health(connectors)["taken"] == 1)
        pages["/feed"] = link_in_header("2", 1)
        await until(lambda: read_health(connectors)["taken"] == 2)
    assert await readings() == [1, 1, 2]


_BAD_SECOND_PAGES = {
    "500": (500, {}, b""),
    "no content": (204, {}, b""),
    "not JSON": (200, {}, b'{"readings": ['),
    "readings": (200, {}, b'{"error": 1}'),
    "loop": link_in_header("/feed#again", 2),
    "document_bytes": end_with(2, padding="x" * 950),
    "`elements`": end_with(2, 3),
    "deleted": end_with(numberMatched=1),
}


@pytest.mark.slow
@pytest.mark.parametrize("cause", _BAD_SECOND_PAGES)
async def test_page_that_fails_applies_nothing(poll, pages, readings, cause):
    pages.update({"/feed": link_in_header("/2", 1, numberMatched=2), "/2": _BAD_SECOND_PAGES[cause]})
    async with poll(elements=2, document_bytes=1000) as connectors:
        await until(lambda: cause in read_health(connectors)["trouble"])
    assert not await readings()


async def test_link_to_another_origin_is_reported_and_not_followed(poll, pages, readings):
    with FeedServer() as other:
        pages["/feed"] = link_as_ogc(other.url, 1)
        async with poll() as connectors:
            await until(lambda: "origin" in read_health(connectors)["trouble"])
    assert not other.requests
    assert not await readings()


async def test_pages_of_a_moved_feed_get_no_secret(poll, feed, pages, readings):
    pages.update({"/feed": link_as_ogc("2", 1), "/2": end_with(2)})
    with FeedServer() as old:
        old.respond = lambda _: (301, {"location": feed.url}, b"")
        async with poll(old.url, headers={"X-Key": "mine"}) as connectors:
            await until(lambda: read_health(connectors)["taken"])
    assert await readings() == [1, 2]
    assert not any("x-key" in request.headers for request in feed.requests)


@pytest.mark.parametrize(
    "settings", [{"follow_pages": False}, {"each": "", "bindings": {"n": "readings.0.n", "at": "$time"}}]
)
async def test_input_can_read_only_the_first_page(poll, pages, readings, settings):
    pages["/feed"] = link_as_sensorthings("/2", 1)
    async with poll(**settings) as connectors:
        await until(lambda: read_health(connectors)["taken"])
    assert await readings() == [1]


async def test_retry_applies_all_pages_with_their_own_members(poll, pages, readings):
    pages.update({"/feed": link_in_header("/2", 0, page=1), "/2": end_with(0, page=2)})
    async with poll(each="typo") as connectors:
        await until(lambda: read_health(connectors)["set_aside"])
    pages["/feed"] = (204, {}, b"")
    async with poll(bindings={"n": "$message.page", "at": "$time"}) as connectors:
        await connectors.get_retrier("a").retry_page(ALL_NUMBERS)
    assert await readings() == [1, 2]
