# Upload a file whose name tells its format, and continue server-sent events from an event named `position`.
set -eu
echo '<urn:upload:park> <urn:upload:t> 21.5 .' > park.ttl
curl -sS -o /dev/null -w '%{http_code}\n' -F file=@park.ttl 'http://localhost:8000/rdf-graph-store?graph=urn:upload'
triplewire query --format csv 'SELECT ?t { GRAPH <urn:upload> { ?sensor ?p ?t } }'

python - <<'END'
import json
from urllib.request import Request, urlopen

STREAM = "http://localhost:8001/numbers"


def publish(number):
    event = {"Event-Id": f"n{number}", "Source-Id": "s", "Syntax": "text/plain", "Body": str(number)}
    urlopen(Request(f"{STREAM}/publish", json.dumps(event).encode(), {"Content-Type": "application/json"})).close()


def read_events(response):
    fields = {}
    for line in response:
        name, _, value = line.decode().rstrip("\r\n").partition(":")
        if name:
            fields[name] = value.strip()
        elif not line.strip() and "data" in fields:
            yield fields
            fields = {}


def read_event_and_position(number, headers):
    with urlopen(Request(f"{STREAM}/stream?gap-event=1", headers={"Accept": "text/event-stream", **headers})) as response:
        if not headers:
            publish(number)
        events = read_events(response)
        event = next(each for each in events if each.get("event") != "position")
        position = next(each for each in events if each.get("event") == "position")
    print(json.loads(event["data"])["Event-Id"], position["id"].startswith("alive:"))
    return position["id"]


position = read_event_and_position(1, {})
publish(2)
read_event_and_position(2, {"Last-Event-ID": position})
END
