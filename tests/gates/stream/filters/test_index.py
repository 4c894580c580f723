"""Tests that indexed filters pass the same events as filters that are asked one by one, with less work."""

from __future__ import annotations

from random import Random

import pytest
from support.stepped import BatchRecorder, SteppedLoop, filter_past_events, ids, item, join, stream_of

from triplewire.broker.config import LimitsConfig, StreamGateConfig
from triplewire.broker.errors import Overloaded
from triplewire.gates.stream.filters.filtered_feeds import FilteredFeedCache
from triplewire.gates.stream.filters.filters import FILTER_PARAMETER_NAMES, UrlParameterFilter, parse_filter
from triplewire.gates.stream.filters.parsed_event import ParsedEvent

from ..serving import serving

XSD = "http://www.w3.org/2001/XMLSchema#"
LONG_IRI = "urn:" + "x" * 130
IRIS = ["<urn:a>", "<urn:ab>", "<urn:é>", f"<{LONG_IRI}1>", "<http://example.org/a/b>"]
LITERALS = [
    '"a"',
    '"a"@en',
    '"a"@EN',
    r'"a\nb"',
    '""',
    f'"a"^^<{XSD}string>',
    f'"1"^^<{XSD}integer>',
    f'"01"^^<{XSD}integer>',
]
PREFIXES = ["u", "urn:a", "urn:ab", "urn:a\n", XSD, f"{LONG_IRI}1", f"{LONG_IRI}2"]
HEADER_VALUES = ["a", "ab", "urn:a"]
GROUPS = [
    "A",
    "A",
    "A . B",
    "{A} UNION {B}",
    "{A} UNION {}",
    "A optional {B}",
    "A MINUS {B}",
    "FILTER NOT EXISTS {A}",
]
PATHS = ["?p", ":a", ":ab", "^:a", ":a*", ":a?", ":a+", ":a|:ab", ":a/:ab", "!:a"]


def random_event(rng, event_id):
    objects = [*IRIS, *LITERALS, "[]", "<<( <urn:a> <urn:a> 1 )>>"]
    triples = [f"{rng.choice(IRIS)} {rng.choice(IRIS[:3])} {rng.choice(objects)} ." for _ in range(rng.randrange(4))]
    return item(
        event_id,
        " ".join(triples).encode(),
        syntax=rng.choice(["text/turtle"] * 9 + ["text/plain"]),
        source_id=rng.choice(HEADER_VALUES),
        application_id=rng.choice([None, *HEADER_VALUES]),
        event_type=rng.choice([None, *HEADER_VALUES]),
    )


def random_value(rng, name):
    def term(constants):
        return rng.choice(rng.choice([constants, ["?x", "?y"]]))

    def pattern():
        spellings = ["1", "'a'", "'''a\nb'''", ":é", "<../a/b>", "[]"]
        return f"{term(IRIS)} {rng.choice(PATHS)} {term(IRIS + LITERALS + spellings)}"

    if name == "triple":
        return f"{term(IRIS)} {term([*IRIS, '*'])} {term(IRIS + LITERALS)}"
    if name == "ask":
        group = rng.choice(GROUPS).translate({ord("A"): pattern(), ord("B"): pattern()})
        return f"BASE <http://example.org/c/> PREFIX : <urn:> ASK {{ {group} }}"
    return rng.choice(PREFIXES if name == "vocabulary" else HEADER_VALUES)


def create_cache(loop, **config):
    return FilteredFeedCache(StreamGateConfig(**config), LimitsConfig(), loop.time, loop.call_later)


@pytest.mark.slow
@pytest.mark.parametrize("seed", [*range(6), *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(6, 30))])
def test_indexed_filters_pass_exactly_the_events_that_each_filter_accepts(seed):
    rng, loop = Random(seed), SteppedLoop()
    stream, cache = stream_of(loop, window_s=seed % 2), create_cache(loop)
    events, consumers = [], []
    for number in range(80):
        events.append(random_event(rng, f"e{number}"))
        stream.accept_events(events[-1:], "us")
        if rng.random() < 0.6:
            loop.advance(rng.choice([0, 0.5, 40]))
        names = rng.choices([*FILTER_PARAMETER_NAMES, "ask", "ask", "ask"], k=rng.choice([1, 1, 2, 3]))
        parameters = [(name, random_value(rng, name)) for name in names]
        view = filter_past_events(cache.get_feed(stream, parameters), loop)
        if rng.random() < 0.8:  # The other views are evicted from the index.
            consumers.append((parameters, view, ids(join(view, None, 100)[0]), BatchRecorder(view, loop)))
    loop.advance(2)
    parsed = [ParsedEvent(event) for event in events]
    for parameters, view, replayed, recorder in consumers:
        event_filter = parse_filter(parameters, LimitsConfig())
        expected = [each.event.event_id for each in parsed if event_filter.accepts_event(each)]
        assert replayed + recorder.heard == ids(view.history) == expected, parameters


@pytest.mark.parametrize(
    ("name", "template"),
    [
        ("source", "d%d"),
        ("vocabulary", "urn:d%d/"),
        ("triple", "<urn:d%d/> <urn:p> *"),
        ("ask", "ASK { ?s <urn:p> 'd%d' }"),
    ],
)
def test_indexed_filters_are_not_limited_and_not_asked_about_other_events(name, template, monkeypatch):
    loop, asked = SteppedLoop(), []
    stream, cache = stream_of(loop), create_cache(loop, unindexed_filters=2)
    views = []
    for number in range(50):
        views.append(cache.get_feed(stream, [("event-type", "t"), (name, template % number)]))
        BatchRecorder(views[-1], loop)
    monkeypatch.setattr(UrlParameterFilter, "accepts_event", lambda self, _: asked.append(self))
    stream.accept_events([item("e", b"<urn:d7/> <urn:p> 'd7' .", source_id="d7", event_type="t")], "us")
    loop.settle()
    assert views[7].filter in asked
    assert len(asked) <= 2


def test_filters_that_all_need_the_same_term_are_limited():
    loop = SteppedLoop()
    stream, cache = stream_of(loop), create_cache(loop, unindexed_filters=2)
    queries = [[("ask", f"ASK {{ ?s <urn:p> ?v FILTER(?v > {number}) }}")] for number in range(11)]
    for parameters in queries[:-1]:
        BatchRecorder(cache.get_feed(stream, parameters), loop)
    with pytest.raises(Overloaded, match=r"stream\.unindexed_filters"):
        cache.get_feed(stream, queries[-1])


def test_views_without_consumers_do_not_accumulate():
    loop = SteppedLoop()
    stream, cache = stream_of(loop), create_cache(loop, unindexed_filters=5)
    for number in range(50):
        cache.get_feed(stream, [("source", str(number))])
    assert len(cache) <= 6


@pytest.mark.parametrize("seed", range(10))
def test_resuming_after_eviction_is_exact_unless_a_gap_is_reported(seed):
    rng, loop = Random(seed), SteppedLoop()
    stream, cache = stream_of(loop, history_items=5), create_cache(loop)
    events, views = [], {}
    for number in range(40):
        events.append(item(f"e{number}", source_id=rng.choice("aaabcddd")))
        stream.accept_events(events[-1:], "us")
        loop.settle()
        if rng.random() < 0.2:
            source = rng.choice("abc")
            views[source] = filter_past_events(cache.get_feed(stream, [("source", source)]), loop)
        assert sum(len(view.history) for view in views.values()) <= 5
        for source, view in views.items():
            for position, seen in enumerate(events):
                if view.history.has_all_events_after(seen.event_id):
                    expected = [each.event_id for each in events[position + 1 :] if each.source_id == source]
                    assert ids(join(view, seen.event_id, None)[0]) == expected
                else:
                    assert seen.event_id not in ids(stream.history) + ids(view.history)


async def test_compressed_consumers_of_many_filters_receive_their_events():
    async with serving(get_filtered_feed=FilteredFeedCache(StreamGateConfig(), LimitsConfig()).get_feed) as port:
        devices = [*range(70), *[69] * 20]  # enough for formats with and without a compressor, and with both
        consumers = [await port.follow(f"/events/compressed?source={device}") for device in devices]
        for size in (0, 100, 20_000):
            port.stream.accept_events([item(f"{n}-{size}", b"ab" * size, source_id=str(n)) for n in range(70)], "us")
            for device, consumer in zip(devices, consumers, strict=True):
                (event,) = await consumer.items(1)
                assert (event.event_id, event.body) == (f"{device}-{size}", b"ab" * size)
