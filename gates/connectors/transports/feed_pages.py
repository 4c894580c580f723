"""The pages of one poll: which comes next, and whether they fit together."""

from __future__ import annotations

from typing import NamedTuple

import httpx

from triplewire.broker.config.connectors import InputConfig
from triplewire.broker.errors import MalformedRequest
from triplewire.broker.wire.page_links import find_next_link, find_next_link_in_header, find_total
from triplewire.gates.connectors.conversion.documents import parse_pages

from .http_client import get_origin


class FeedPage(NamedTuple):
    """A response, after any redirects. `body` is decompressed, or None if the server has nothing new."""

    url: httpx.URL
    headers: httpx.Headers
    body: bytes | None


class PageSequence:
    """The `bodies` of the pages that one poll has fetched so far, and their `size_bytes`."""

    def __init__(self, config: InputConfig) -> None:
        self.bodies: list[bytes] = []
        self.size_bytes = 0
        self._config = config
        self._visited_urls: set[httpx.URL] = set()
        self._origins = {get_origin(httpx.URL(config.url))}
        self._total = 0

    def add(self, page: FeedPage) -> httpx.URL | None:
        """Append a page, and return the URL of the next one, if it is to be fetched. This can parse the whole page.

        Raises:
            RequestError: The pages cannot give the complete document.
        """
        if page.body is None:
            raise MalformedRequest("the response has no content")
        if page.url in self._visited_urls:
            raise MalformedRequest("the links to the next page form a loop")
        if not self.bodies:
            self._origins.add(get_origin(page.url))
        self._visited_urls.add(page.url)
        url = self._find_next_url(page, page.body) if self._config.follow_pages and self._config.has_elements else None
        self.bodies.append(page.body)
        self.size_bytes += len(page.body)
        return url

    def _find_next_url(self, page: FeedPage, body: bytes) -> httpx.URL | None:
        link = find_next_link_in_header(page.headers.get("link", ""))
        if link or self.bodies or b"next" in body:  # most feeds have one page, which need not be parsed twice
            documents, _ = parse_pages(body, self._config)
            self._check_total(find_total(documents[0]))
            link = link or find_next_link(documents[0])
        if not link:
            return None
        try:
            url = page.url.join(link).copy_with(username=None, password=None, fragment=None)
        except (httpx.InvalidURL, ValueError):
            raise MalformedRequest("the link to the next page is not a URL") from None
        if get_origin(url) not in self._origins:
            raise MalformedRequest(f"the next page is at another origin, {url.scheme}://{url.netloc.decode():.200}")
        return url

    def _check_total(self, total: int | None) -> None:
        if total is None:
            return
        # A deletion moves the later elements forward, and one of them onto a page that was already fetched.
        if total < self._total:
            raise MalformedRequest("elements were deleted while the pages were being read")
        self._total = total
