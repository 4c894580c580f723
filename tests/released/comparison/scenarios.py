"""Scenarios that run against one version. Each yields pairs of a case name and an observed result."""

from __future__ import annotations

import gzip
import json
import re
import shutil
import time
import tomllib
from datetime import UTC, datetime
from itertools import combinations, product
from pathlib import Path
from random import Random
from urllib.parse import unquote

from oracle.results import parse_results
from support.running import free_port
from support.typical_queries import TypicalScenario
from support.waiting import wait_until
from support.webhooks import WebhookServer
from support.wrong_clock import WrongClock

INPUTS = tomllib.loads(Path(__file__).with_name("inputs.toml").read_text(encoding="utf-8"))
_ALL_TRIPLES = "SELECT * { ?a ?b ?c }"
_RESULTS_TYPES = "application/sparql-results+json, application/n-triples"
_SLOW_QUERY = (
    "ASK { " + " ".join(f"VALUES ?{name} {{ {'1 2 3 ' * 40}}}" for name in "abcde") + "FILTER(?a*?b*?c*?d=-?e) }"
)
_SLOW_REQUESTS = ["GET | /query?query=SLOW", "GET | /subscribe?query=SLOW"]
_START = int(time.time())
_DAY = 86_400


def observe_messages(version):
    """Post each value, ID and time to inputs, and then series whose readings partly arrive late."""
    inputs = {}
    for name, quantity in INPUTS["quantities"].items():
        section = f"[inputs.{name}]\n{INPUTS['input']}values.v = {{ {quantity} }}\n"
        # The release may lack a setting.
        if version.run("check", version.write("input.toml", section), "--data", "data")[0] == 0:
            inputs[name] = section
    posts = []
    for name, value in product(inputs, [*INPUTS["values"], None]):
        id_ = f"{name} {json.dumps(value)}"
        posts += [(name, id_, _format_time(-600), 35), (name, id_, _format_time(-300), value)]
    posts += [("plain", id_, _format_time(-300), 1) for id_ in INPUTS["ids"]]
    posts += [("plain", f"time {at}", at, 1) for at in INPUTS["times"]]
    for seed in range(8):
        random = Random(seed)
        posts += [
            ("plain", f"series {seed}", _format_time(300 * step - _DAY), random.choice([20, 29, 35, 35, 35]))
            for step in sorted(range(20), key=lambda step: step + 9 * (seed % 2 and 6 <= step < 12))
        ]
    with version.serve("".join([*inputs.values(), INPUTS["alarms"], '[store]\ndata = "FOLDER/messages"'])) as http:
        for name, id_, at, value in posts:
            response = http.post(f"/inputs/{name}", json={"id": id_, "at": at, "v": value, "other": 1})
            counts = {outcome: count for outcome, count in response.json().get("elements", {}).items() if count}
            yield id_, f"post {response.status_code} {counts}"
        for query in INPUTS["results"]:
            for row in _select(http, query):
                sensor, _, rest = row.partition(" ")
                yield unquote(sensor.removeprefix("<sensor/").removesuffix(">")), rest
        yield "health", http.get("/health").json()["status"]


def observe_mappings(version):
    """Convert one file with each pair of a mapping's settings."""
    version.write("rows.csv", INPUTS["rows"])
    for pair in combinations(INPUTS["settings"], 2):
        shutil.rmtree(version.folder / "parts", ignore_errors=True)
        arguments = _prepare_import(version, "rows.csv", *pair)
        case = " & ".join(pair)
        yield case, f"exit {version.run(*arguments, '--out', 'parts', '--max-rejected', '100%')[0]}"
        for part in version.folder.glob("parts/*/kind=quads/*.gz"):
            yield from ((case, _shorten(line)) for line in gzip.decompress(part.read_bytes()).decode().splitlines())


def observe_imports(version):
    """Import a file, let another program write, import the same or a corrected file, and undo the imports."""
    version.write("flags.csv", INPUTS["flags"])
    with version.serve("") as http:
        for setting, write, value in product(INPUTS["import_settings"], INPUTS["other_writes"], (20, 21)):
            shutil.rmtree(version.folder / "triplewire", ignore_errors=True)  # the log of imports
            _update(http, "DROP ALL")
            case = f"{setting}, {write}, then {value}"
            for number, update in (20, INPUTS["other_writes"][write]), (value, "INSERT DATA {}"):
                version.write(f"{number}.csv", f"id,at,v\nS1,2025-01-01T00:00:00Z,{number}\n")
                arguments = _prepare_import(version, f"{number}.csv", setting)
                yield case, f"import {version.run(*arguments, '--force', '--url', str(http.base_url))[0]}"
                _update(http, INPUTS["prologue"] + update)
            yield from ((case, row) for row in _select(http, _ALL_TRIPLES))
            for line in version.run("import", "undo")[1].splitlines()[::-1]:
                yield case, f"undo {version.run('import', 'undo', line.split()[0], '--url', str(http.base_url))[0]}"
            yield from ((case, f"after the undo: {row}") for row in _select(http, _ALL_TRIPLES))


def observe_queries(version):
    """Send generated queries between generated updates. Each is also the start of a subscription."""
    with version.serve("") as http:
        for seed in range(100):
            scenario = TypicalScenario(Random(seed))
            _update(http, f"DROP ALL ; {scenario.initial_data().sparql}")
            written_queries = [INPUTS["prologue"] + text for text in INPUTS["queries"]] if seed < 5 else []
            for text in [*(query.sparql for query in scenario.queries), *written_queries]:
                parameters = {"query": text, "default-graph-uri": scenario.queries[0].default_graphs}
                case = re.sub(r"PREFIX \S+ \S+\s", "", text)
                yield case, _request(http, "GET", "/query", {"Accept": _RESULTS_TYPES}, params=parameters)
                yield case, _request(http, "GET", "/subscribe", {"Accept": "text/event-stream"}, params=parameters)
                _update(http, scenario.random_update().sparql)


def observe_errors(version):
    """Send requests that fail to brokers with limits, with logins, and without their store."""
    for name, settings in INPUTS["brokers"].items():
        with version.serve(settings.replace("PORT", str(free_port()))) as http:
            for line, headers in product(_SLOW_REQUESTS if name == "slow" else INPUTS["requests"], INPUTS["headers"]):
                method, url, content_type, body = [*line.replace("SLOW", _SLOW_QUERY).split(" | "), "", ""][:4]
                observation = _request(http, method, url, headers | {"Content-Type": content_type}, content=body)
                yield f"{name}: {line} {headers}", observation


def observe_pager(version):
    """Restart a broker with a pager, under a clock that is first right, then behind, ahead and right again."""
    clock, pager = WrongClock(version.folder / "clock"), WebhookServer().start()
    settings = f"[inputs.plain]\n{INPUTS['input']}values.v = {{}}\n{INPUTS['alarms']}{INPUTS['pager']}"
    settings += '\n[scheduler]\nreader_isolation = "thread"\n'  # A fork can inherit the held lock of libfaketime.
    seen_ids = set()  # A message whose response is lost in a stop is sent again with its ID.
    try:
        for run, days in enumerate([-10, -5, 0, -14, 0, 20, 0]):
            clock.set(f"{days:+}d")
            pager.came.clear()
            with version.serve(settings.replace("URL", pager.url), clock.env) as http:
                # Each run ends an alarm of the run before. The page of its last alarm shows that all are sent.
                series = {f"open{run - 1}": [20], f"ended{run}": [35, 35, 20], f"open{run}": [35, 35]}
                for id_, values in series.items():
                    for step, value in enumerate(values):
                        at = _format_time(days * _DAY - 3600 + 1200 * step)
                        http.post("/inputs/plain", json={"id": id_, "at": at, "v": value}).raise_for_status()
                wait_until(lambda: any(id_.encode() in message.body for message in pager.came))  # noqa: B023
            bodies_by_id = {message.id: message.body.decode() for message in pager.came if message.id not in seen_ids}
            seen_ids.update(bodies_by_id)
            yield from ((f"run {run}, {days:+} days", body) for body in bodies_by_id.values())
    finally:
        pager.stop()


def _prepare_import(version, file, *settings):
    """Write the mapping that `settings` make of a plain one, and return the arguments that import `file` with it."""
    if settings == ("RML",):
        return "import", file, "--mapping", version.write("mapping.yml", INPUTS["rml"]), "--no-spark"
    lines = {line.partition(" = ")[0]: line for line in [*INPUTS["mapping"], *settings]}
    keys = [line.removeprefix("observation.") for line in lines.values() if line.startswith("observation.")]
    text = "\n".join(line for line in lines.values() if not line.startswith("observation."))
    mapping = version.write("mapping.toml", f"{text}\nobservation = [{{ {', '.join(keys)} }}]")
    source = f"rows.csv={file}" if "flags.csv" in text else file
    return "import", source, "--mapping", mapping, "--no-spark"


def _request(http, method, url, headers, **options):
    """Describe a response by its status, the headers that programs read, and its error code or its first results."""
    with http.stream(method, url, headers=headers, **options) as response:
        media_type = response.headers.get("content-type", "").partition(";")[0]
        names = sorted(filter(re.compile("triplewire-|retry-after|allow|www-").match, response.headers))
        if media_type == "text/event-stream":
            line = next(line for line in response.iter_lines() if line.startswith(("data:", "retry:")))
            is_retry = line.startswith("retry:")
            body = "" if is_retry else json.dumps(json.loads(line[5:])["notification"]["addedResults"])
        else:
            body = response.read().decode()
    if response.is_success and body and re.search("results.json|n-triples|event-stream", media_type):
        return f"{response.status_code} {media_type} {sorted(_format_rows(body))}"
    return f"{response.status_code} {media_type} {names} {re.findall(r'.error.: ?.([a-z_ 0-9]+)', body)}"


def _select(http, query):
    response = http.post("/query", data={"query": query}, headers={"Accept": _RESULTS_TYPES})
    return _format_rows(response.raise_for_status().text)


def _update(http, text):
    http.post("/update", data={"update": text}).raise_for_status()


def _format_rows(body):
    return [_shorten(" ".join(map(str, row))) for row in parse_results(body).rows]


def _shorten(text):
    """Remove namespaces, and hide what differs between two runs: blank nodes, and the times of the broker's clock."""
    text = re.sub(r"http://example.org/|http://[^<> ]*[/#]|(?<=_:)\w+", "", text)
    times = re.findall(r"\d{4}-\d\d-\d\dT[\d:.]+Z", text)
    for present in filter(lambda each: _format_time(-1) < each < _format_time(_DAY // 2), times):
        text = text.replace(present, "now")
    return text


def _format_time(offset_s):
    return datetime.fromtimestamp(_START + offset_s, UTC).isoformat().replace("+00:00", "Z")
