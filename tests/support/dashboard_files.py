"""Dashboard files for the checks of the command line and of the page: a table of cases, and seeded mutations."""

from __future__ import annotations

import json
import random
from copy import deepcopy

from triplewire.clients.dashboards.check import SCHEMA

COMPLETE = {
    "title": 'Büro "1" \\ 😀',
    "range": "PT24H",
    "variables": [{"name": "floor", "sparql": "SELECT ?f { ?f a <urn:Floor> }", "all": True}],
    "tiles": [
        {
            "title": "Now",
            "sparql": "SELECT * {\n\t?room <urn:on> ?floor FILTER(?room != '\\u00e9\x1b\u2028') }",
            "options": {"warnAbove": 26.5, "warnBelow": "-3", "decimals": 1, "unit": "°C"},
            "action": {"title": "Check", "update": "INSERT { ?room a <urn:Checked> } WHERE {}"},
        },
        {"sparql": "ASK {}", "view": "number", "width": 4},
        {"history": {"name": "values", "keys": {"sensor": ["<urn:a>"]}, "every": "P1D", "range": "P7D"}},
    ],
}


def encode_tile(**members):
    """Return the bytes of a file whose second tile, "Heat", has these members."""
    return json.dumps({"tiles": [{"sparql": "ASK {}"}, {"title": "Heat", "sparql": "ASK {}", **members}]}).encode()


def _limit(value):
    return encode_tile(options={"warnAbove": value})


# (content, "valid", "warning" or "error", the words that the first problem must have)
CASES = [
    *((_limit(value), "valid", []) for value in (20, -0.5, 1e-7, 1e21, "20", " 2e3 ", "+.5", "20.", "")),
    *(
        (_limit(text), "warning", ["tile 2", "Heat", "warnAbove", json.dumps(text, ensure_ascii=False)])
        for text in ("20,5", "1,000", "1 000", "20 °C", "0x10", "1_000", "\u221220", "٢٠", "high", "1e999", "20\n")
    ),
    *((_limit(value), "error", ["tile 2", "warnAbove"]) for value in (True, None, [20])),
    *(
        (encode_tile(options={"columnTitles": text}), "warning", ["tile 2", "columnTitles"])
        for text in ("Since", "since = Since", "a: A; b:", "a b: A")
    ),
    (encode_tile(options={"columnTitles": {"a": "A"}}), "error", ["tile 2", "columnTitles"]),
    (encode_tile(options={"warn_above": 20}), "warning", ["tile 2", "warn_above", '"warnAbove"']),
    (encode_tile(warnAbove=20), "warning", ['"options.warnAbove"']),
    (encode_tile(veiw="number"), "warning", ["tile 2", "veiw", '"view"']),
    (encode_tile(__proto__={"view": "pie"}), "warning", ["__proto__"]),
    (encode_tile(options={"decimals": "10"}), "warning", ["decimals"]),
    (encode_tile(options={"decimals": 1.5}), "error", ["decimals"]),
    (encode_tile(options={"value": "?heat"}), "warning", ["value"]),
    (encode_tile(options={"type": "bars"}), "warning", ["type", "bar, "]),
    (encode_tile(options={"warnBelow": 10, "warnAbove": "9"}), "error", ["tile 2"]),
    (encode_tile(width=4.0), "valid", []),
    (encode_tile(width="4"), "error", ["width"]),
    (encode_tile(history={"name": "values"}), "error", ["history", "sparql"]),
    (encode_tile(view="map", action={"title": "Go", "update": "CLEAR ALL"}), "error", ["action"]),
    (encode_tile(action={"title": "Go", "run": "move-card"}), "valid", []),
    (encode_tile(action={"title": "Go", "run": "../update"}), "error", ["action.run"]),
    (encode_tile(action={"title": "Go"}), "error", ["update", "run"]),
    (encode_tile(action={"title": "Go", "run": "move", "update": "CLEAR ALL"}), "error", ["update", "run"]),
    (b'{"tiles": [{"history": {"name": "a", "Range": "P1D"}}]}', "warning", ["history.Range", '"range"']),
    (b'{"tiles": [], "variabels": []}', "warning", ["variabels", '"variables"']),
    (b'{"tiles": [{"sparql": "ASK {}", "title": "{\\":"}], "tiles": []}', "warning", ['"tiles"']),
    (b'{"tiles": [], "range": "2026-02-28T07:00Z/2026-02-30T07:00Z"}', "error", ["range"]),
    (b'{"tiles": [], "version": 2}', "error", ["version 2"]),
    (b'{"tiles": [], "title": NaN}', "error", ["JSON"]),
    (b'{"tiles": [],}', "error", ["JSON"]),
    (b"[" * 100_000, "error", []),
    (b'{"tiles": []}' + b" " * 2**20, "error", ["1 MB"]),
    *(
        ('{"title": "Büro", "tiles": []}'.encode(encoding), "valid", [])
        for encoding in ("utf-8-sig", "utf-16", "cp1252")
    ),
]

_KEYS = sorted({key for rules in SCHEMA["objects"].values() for key in rules})
_CHOICES = [
    value for rules in SCHEMA["objects"].values() for rule in rules.values() for value in rule.get("values", ())
]
_VALUES = [
    *(None, True, False, 0, 1, 2, 9, 12, 13, -0.0, 2.5, 1.5e-7, 1e-6, 1e20, 1e21, 2**53 + 2, [], {}, ["a"], [{}]),
    *("", " ", "\ufeff", "\x1c", "\x85", "\xa0", "\ud800", "a", "é1_", "1a", "a²", "?a", "😀" * 70, "7", "7\n", "30,5"),
    *("all", "P", "PT", "P0D", "P1DT", "P1DT1S", "PT1M1H", "P123456D", "P1W", "P1D\n", "1e3", "-", ".", "5 ", "\t5"),
    {"name": "values"},
    {"sensor": ["<urn:a>", " "]},
]
_DATES = ["2026-02-28", "2026-02-29", "2024-02-29", "2026-13-01", "2026-03-01"]
_TIMES = ["00:00", "23:59:59", "23:59:60", "24:00", "24:00:00", "24:00:01", "24:01", "25:00", "07:60"]
_ZONES = ["Z", "Z", "+02:00", "-23:59", "+24:00", "+00:60", ""]


def generate_files(count):
    """Yield the bytes of `count` files, each of which is `COMPLETE` after a few random changes."""
    rng = random.Random(1)
    for _ in range(count):
        document = deepcopy(COMPLETE)
        for _ in range(rng.randint(1, 3)):
            _mutate(document, rng)
        yield json.dumps(document).encode()


def _mutate(document, rng):
    kind, target = rng.choice(list(_find_objects("dashboard", document)))
    key = rng.choice(list(SCHEMA["objects"][kind]) if rng.random() < 0.8 else _KEYS)
    if rng.random() < 0.15:
        target.pop(key, None)
    elif key == "range" and rng.random() < 0.6:
        target[key] = "/".join(f"{rng.choice(_DATES)}T{rng.choice(_TIMES)}{rng.choice(_ZONES)}" for _ in range(2))
    else:
        if rng.random() < 0.15:
            position = rng.randrange(len(key))
            key = key[:position] + rng.choice(["", "_", "X", "xy", "ü"]) + key[position + rng.randint(0, 2) :]
        target[key] = deepcopy(rng.choice(_VALUES if rng.random() < 0.8 else _CHOICES))


def _find_objects(kind, value):
    if isinstance(value, dict):
        yield kind, value
        for key, rule in SCHEMA["objects"][kind].items():
            if "of" in rule:
                for item in value[key] if isinstance(value.get(key), list) else [value.get(key)]:
                    yield from _find_objects(rule["of"], item)
