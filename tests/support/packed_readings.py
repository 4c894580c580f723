"""Random readings, ways to pack them into messages, and the alarms that they must raise in any packing."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

START = datetime(2024, 5, 1, tzinfo=UTC)
LIMIT, NORMAL, DELAY = 8, 6, timedelta(minutes=10)
# The blank node shows whether a reading is applied twice.
LONG_FORM = {
    "update": """
        DELETE { ?sensor :value ?old ; :time ?then }
        INSERT { ?sensor :value ?value ; :time ?time . [] :observedAt ?time }
        WHERE { OPTIONAL { ?sensor :value ?old } OPTIONAL { ?sensor :time ?then } }""",
    "each": "$body",
    "bindings": {"sensor": "id"},
    "types": {"sensor": "http://example.org/sensor/{}", "value": "xsd:integer", "time": "xsd:dateTime"},
    "newest_by": "time",
}
LOOKUP_FORM = LONG_FORM | {
    "update": LONG_FORM["update"].replace("WHERE {", "WHERE { ?sensor :serial ?serial "),
    "bindings": {"serial": "id"},
    "types": {"value": "xsd:integer", "time": "xsd:dateTime"},
}
SHORT_FORM = {"each": "$body", "sensor": "id", "time": "time", "values": ["value"]}
FORMS = {"long": LONG_FORM, "lookup": LOOKUP_FORM, "short": SHORT_FORM}
ROWS = "SELECT * { ?sensor :value ?value ; :time ?time }"
HIGH = {"query": ROWS, "key": "sensor", "when": f"?value > {LIMIT}", "time": "time"}
DELAYED = HIGH | {"until": f"?value <= {NORMAL}", "for": "10m"}
SENSORS = "abcd"
REGISTER = "INSERT DATA {" + "".join(f'<http://example.org/sensor/{name}> :serial "{name}" .' for name in SENSORS) + "}"
ALARMS = "SELECT ?key ?since { [] <urn:triplewire:about> ?key ; <urn:triplewire:since> ?since }"


def build_reading(sensor, minute, value):
    time = START + timedelta(minutes=minute)
    return {"id": sensor, "time": time.isoformat().replace("+00:00", "Z"), "value": value}


def read_sensor(iri):
    return iri.partition("sensor/")[2].removesuffix("/value")


def generate_readings(rng, count, jitter=(0, 0, 2)):
    """Return `count` readings of each sensor, in the order of time. Each series begins and ends with a normal one."""
    readings = []
    for number in range(count):
        for sensor in SENSORS:
            value = rng.choice([4, 5, 7, 9, 10, 10]) if 0 < number < count - 1 else 4
            readings.append(build_reading(sensor, 5 * number + rng.choice(jitter), value))
    return sorted(readings, key=lambda reading: reading["time"])


def compute_alarms(readings):
    """Return the sensor and the start of each alarm of the rule `DELAYED`. A reading holds until the next one."""
    alarms, high_since, open_sensors = [], {}, set()
    for reading in readings:
        sensor, time, value = reading.values()
        since = high_since.get(sensor)
        if since and datetime.fromisoformat(time) - datetime.fromisoformat(since) >= DELAY:
            alarms.append((sensor, high_since.pop(sensor)))
            open_sensors.add(sensor)
        if value <= NORMAL:
            open_sensors.discard(sensor)
        if value <= LIMIT:
            high_since.pop(sensor, None)
        elif sensor not in open_sensors:
            high_since.setdefault(sensor, time)
    return sorted(alarms)


def pack_singly(rng, readings):
    return [[reading] for reading in readings]


def pack_as_uploads(rng, readings, sizes=(1, 1, 1, 2, 9, 40)):
    """Return consecutive parts of the readings, each shuffled."""
    messages = []
    while readings:
        size = min(rng.choice(sizes), len(readings))
        messages.append(rng.sample(readings[:size], size))
        readings = readings[size:]
    return messages


def pack_by_device(rng, readings):
    """Return the uploads of each sensor, which cover about the same periods as those of the others."""
    size = 12 * len(SENSORS)
    periods = [readings[start : start + size] for start in range(0, len(readings), size)]
    return [
        [each for each in period if each["id"] == sensor]
        for period in periods
        for sensor in rng.sample(SENSORS, len(SENSORS))
    ]


def pack_as_feed(rng, readings):
    """Return overlapping documents, each with its newest reading first."""
    ends = [len(SENSORS)]
    while ends[-1] < len(readings):
        ends.append(ends[-1] + rng.randint(1, 50))
    return [readings[max(end - 70, 0) : end][::-1] for end in ends]


# --- rules over two readings ----------------------------------------------------------------------------------------

ROOMS = "pqr"
ROOM_DEVICES = {"w1": "open", "w2": "open", "v": "heat"}
STATES_FORM = {"each": "$body", "sensor": "id", "time": "time", "values": ["open", "heat"], "history": "readings"}
ROOMS_REGISTER = "INSERT DATA {{ {} }}".format(
    " ".join(f"<http://example.org/sensor/{room}-{name}> :in :{room} ." for room in ROOMS for name in ROOM_DEVICES)
)
_BOTH_ON = {"key": "key", "when": "?open = 1 && ?heat = 1", "for": "10m", "time": "time"}
# Each rule names the time of only one reading, as a user would.
PAIR_RULES = {
    "rooms": _BOTH_ON
    | {
        "query": """SELECT * {
            ?window :in ?key ; :reading [ :property :open ; :value ?open ; :time ?time ] .
            ?valve :in ?key ; :reading [ :property :heat ; :value ?heat ] }"""
    },
    "combined": _BOTH_ON
    | {
        "query": """SELECT * { ?key :reading [ :property :open ; :value ?open ],
            [ :property :heat ; :value ?heat ; :time ?time ] }"""
    },
}
ENDED_ALARMS = """PREFIX tw: <urn:triplewire:>
    SELECT ?key ?since ?end { [] tw:about ?key ; tw:since ?since ; tw:endedAt ?end }"""


def generate_states(rng, count):
    """Return about `count` states of rooms with two windows and a valve, and of a device that reports both separately.

    Each state has a minute of its own. All devices begin and end switched off.
    """
    sources = [(f"{room}-{name}", quantity) for room in ROOMS for name, quantity in ROOM_DEVICES.items()]
    sources += [("both", "open"), ("both", "heat")]
    switches = [(rng.choice(sources), rng.randint(0, 1)) for _ in range(count)]
    ends = [(source, 0) for source in sources]
    return [
        {"id": device, "time": build_reading(device, minute, value)["time"], quantity: value}
        for minute, ((device, quantity), value) in enumerate([*ends, *switches, *ends])
    ]


def compute_pair_alarms(states):
    """Return the key, the start and the end of each period in which something was both open and heated for `DELAY`."""
    alarms, values, on_since = [], {}, {}
    for state in states:
        device, time, value = state.values()
        key = device.partition("-")[0]
        values[key, device, [*state][-1]] = value
        is_on = {quantity for (other, _, quantity), on in values.items() if other == key and on} == {"open", "heat"}
        if is_on:
            on_since.setdefault(key, time)
        elif (since := on_since.pop(key, None)) and datetime.fromisoformat(time) - datetime.fromisoformat(
            since
        ) >= DELAY:
            alarms.append((key, since, time))
    return sorted(alarms)
