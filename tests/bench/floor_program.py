"""The least that a Python program must do for a reading: receive it, replace it in Oxigraph, and add it to SQLite.

The arguments are the MQTT server's port and the database's path. For each empty list of readings, the program commits,
and prints its CPU time in milliseconds.
"""

from __future__ import annotations

import json
import sqlite3
import sys
import time

import aiomqtt
import uvloop
from pyoxigraph import Literal, NamedNode, Quad, Store

XSD = "http://www.w3.org/2001/XMLSchema#"
DATATYPES = {"value": NamedNode(f"{XSD}decimal"), "time": NamedNode(f"{XSD}dateTime")}


def replace_reading(store, reading):
    sensor = NamedNode(f"urn:sensor:{reading['sensor']}")
    for name, datatype in DATATYPES.items():
        predicate = NamedNode(f"urn:{name}")
        for quad in list(store.quads_for_pattern(sensor, predicate, None)):
            store.remove(quad)
        store.add(Quad(sensor, predicate, Literal(str(reading[name]), datatype=datatype)))


async def main(port, path):
    store = Store()
    database = sqlite3.connect(path)
    database.execute("CREATE TABLE points (sensor, time, value)")
    async with aiomqtt.Client("127.0.0.1", int(port)) as client:
        await client.subscribe("readings", 1)
        async for message in client.messages:
            readings = json.loads(message.payload)
            for reading in readings:
                replace_reading(store, reading)
                database.execute("INSERT INTO points VALUES (:sensor, :time, :value)", reading)
            if not readings:
                database.commit()
                print(1000 * time.process_time(), flush=True)


if __name__ == "__main__":
    uvloop.run(main(*sys.argv[1:]))
