import pytest

from triplewire.clients.streams.urls import consume_url, is_tracker_url, publish_url

BASE = "http://h:1/events"


@pytest.mark.parametrize(
    ("given", "read", "written"),
    [
        (BASE, f"{BASE}/compressed", f"{BASE}/publish"),
        (f"{BASE}/", f"{BASE}/compressed", f"{BASE}/publish"),
        (f"{BASE}/stream", f"{BASE}/stream", f"{BASE}/publish"),
        (f"{BASE}/priority", f"{BASE}/priority", f"{BASE}/publish"),
        (f"{BASE}/publish", f"{BASE}/compressed", f"{BASE}/publish"),
        (f"{BASE}/long-polling", f"{BASE}/compressed", f"{BASE}/publish"),
        (f"{BASE}/stream?source=a", f"{BASE}/stream?source=a", f"{BASE}/publish?source=a"),
        ("https://h/stream", "https://h/stream/compressed", "https://h/stream/publish"),
        ("http://h/a/b", "http://h/a/b/compressed", "http://h/a/b/publish"),
        ("http://t/consume/events", "http://t/consume/events/compressed", "http://t/consume/events/publish"),
    ],
)
def test_consume_and_publish_urls_derive_from_any_stream_url(given, read, written):
    assert consume_url(given) == read
    assert publish_url(given) == written


def test_given_endpoint_name_is_appended_only_if_the_stream_url_has_none():
    assert consume_url(BASE, "priority") == f"{BASE}/priority"
    assert consume_url(f"{BASE}/stream", "priority") == f"{BASE}/stream"
    assert publish_url(BASE, "publish-cont") == f"{BASE}/publish-cont"


@pytest.mark.parametrize("url", ["http://h", "http://h/", "ws://h/events", "/events", "events", "http:///events"])
def test_url_without_stream_is_rejected_with_an_example(url):
    with pytest.raises(ValueError, match="http://localhost:8001/events"):
        consume_url(url)
    with pytest.raises(ValueError, match="stream URL"):
        publish_url(url)


@pytest.mark.parametrize(
    ("path", "tracker"),
    [
        ("/consume/events/compressed", True),
        ("/consume/events/priority?a=b", True),
        ("/behind/a/proxy/consume/events/stream", True),
        ("/consume/events", False),
        ("/consume/compressed", False),
        ("/events/compressed", False),
        ("/consume/events/publish", False),
        ("/not-consume/events/compressed", False),
        ("/consume/events/compressed/more", False),
        ("/events/compressed?x=/consume/events/compressed", False),
    ],
)
def test_only_urls_ending_in_consume_stream_name_and_read_endpoint_are_tracker_urls(path, tracker):
    assert is_tracker_url(f"https://h:1{path}") is tracker
