"""Report rooms as they become too warm or cool down again. Pass the broker's URL as the argument."""

import sys

from triplewire.clients import connect

WARM = "SELECT ?room ?t { ?room <http://building.example/temperature> ?t FILTER(?t > ?limit) }"

with connect(sys.argv[1]) as app:
    for change in app.follow(WARM, key="room", limit=25):
        for row in change.added:
            print("too warm:", row.room, row.t, flush=True)
        for row in change.removed:
            print("fine again:", row.room, flush=True)
