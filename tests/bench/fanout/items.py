"""Generated microblog posts in Turtle, wrapped in events that carry their number and send time.

Ztreamy's paper sent 25,749 posts of 881 bytes on average, which compressed to 15 %. That data is no longer available.
These posts match it: 880 bytes on average, the same few properties, words with a Zipf distribution, and unique names,
numbers and links. 400 posts at 4/s, batched for half a second, compress to 14.9 % with zlib's level 6.
"""

from __future__ import annotations

import random
import re
import time
from itertools import accumulate

# An event's marker: its Unix send time and its number. Numbers below 1 are for warm-up. The final semicolon shows
# that the number is complete.
MARK = re.compile(rb"X-Publish-Time: (\d+\.\d+);seq=(-?\d+);")
MARK_BYTES = 64  # upper bound

_SYLLABLES = [each + vowel for each in "bcdfghklmnprstvw" for vowel in "aeiou"][::3]
_PLACES = [
    ("52.392", "4.899"),
    ("40.332", "-3.765"),
    ("13.018", "77.568"),
    ("48.857", "2.352"),
    ("59.329", "18.068"),
]
_LETTERS = "abcdefghijkmnopqrstuvwxyzABCDEFGHIJKLMNPQRSTUVWXYZ23456789"
_WORDS = 250
_MEAN_BYTES = 880

_POST = """@prefix dc: <http://purl.org/dc/elements/1.1/> .
@prefix foaf: <http://xmlns.com/foaf/0.1/> .
@prefix geo: <http://www.w3.org/2003/01/geo/wgs84_pos#> .
@prefix blog: <http://example.org/microblog/ns#> .

<http://example.org/notice/{notice}> dc:creator <http://example.org/user/{user}>;
    dc:date "2012-10-{day:02}T{hour:02}:{minute:02}:{second:02}+00:00";
    blog:content "{text} http://is.gd/{link}";
{tags}    blog:conversation <http://example.org/conversation/{conversation}>;
    blog:location [ a geo:Place; geo:lat "{lat}"; geo:long "{long}" ] .
<http://example.org/user/{user}> foaf:name "{first} {last}";
    foaf:based_near [ a geo:Place; geo:lat "{home_lat}"; geo:long "{home_long}" ] .
"""


class Posts:
    """Seeded generator of posts."""

    def __init__(self, seed: int = 1) -> None:
        self._random = random.Random(seed)
        words = random.Random(0)  # one language for all seeds
        self._words = ["".join(words.choices(_SYLLABLES, k=words.randint(1, 3))) for _ in range(_WORDS)]
        self._weights = list(accumulate(1 / (rank + 2) for rank in range(_WORDS)))  # Zipf's law

    def post(self) -> bytes:
        """Generate the next post."""
        rng = self._random
        lat, long = rng.choice(_PLACES)
        home_lat, home_long = rng.choice(_PLACES)
        tags = self._random_words(rng.randrange(3))
        fields = {
            "lat": lat,
            "long": long,
            "home_lat": home_lat,
            "home_long": home_long,
            "first": self._random_words(1)[0].title(),
            "last": self._random_words(1)[0].title(),
            "notice": rng.randrange(97_000_000, 98_000_000),
            "user": rng.randrange(1, 300_000),
            "conversation": rng.randrange(96_000_000, 97_000_000),
            "day": rng.randrange(1, 29),
            "hour": rng.randrange(24),
            "minute": rng.randrange(60),
            "second": rng.randrange(60),
            "link": "".join(rng.choices(_LETTERS, k=6)),
            "tags": "".join(f'    blog:hashtag "{tag}";\n' for tag in tags),
        }
        text = " ".join(self._random_words(rng.randrange(8, 24)))
        bare = len(_POST.format(text=text, **fields))
        missing = rng.gauss(_MEAN_BYTES - bare, 30)
        while missing > 0:
            word = self._random_words(1)[0]
            text, missing = f"{text} {word}", missing - len(word) - 1
        return _POST.format(text=text, **fields).encode()

    def _random_words(self, count: int) -> list[str]:
        return self._random.choices(self._words, cum_weights=self._weights, k=count)


def item(number: int, run: str, body: bytes, sent: float | None = None) -> bytes:
    """Encode an event, identically for every server. `sent` defaults to the current time."""
    sent = time.time() if sent is None else sent
    return (
        f"Event-Id: {run}-{number}\r\nSource-Id: {run}\r\nSyntax: text/turtle\r\nApplication-Id: fanout\r\n"
        f"Timestamp: {time.strftime('%Y-%m-%dT%H:%M:%S+00:00', time.gmtime(sent))}\r\n"
        f"X-Publish-Time: {sent:.6f};seq={number};\r\nBody-Length: {len(body)}\r\n\r\n"
    ).encode() + body
