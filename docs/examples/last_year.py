"""Compare the latest hour's mean with the mean a year earlier, live. Pass the broker's URL as the argument."""

import sys
from collections import defaultdict
from datetime import timedelta
from statistics import mean

from triplewire.clients import connect

READINGS = """PREFIX sosa: <http://www.w3.org/ns/sosa/>
SELECT ?o ?time ?value { ?o sosa:resultTime ?time ; sosa:hasSimpleResult ?value }"""
hours = defaultdict(dict)  # hour -> {observation: value}

with connect(sys.argv[1]) as app:
    for change in app.follow(READINGS):
        for row in change.removed:
            del hours[row.time.replace(minute=0, second=0, microsecond=0)][row.o]
        for row in change.added:
            hours[row.time.replace(minute=0, second=0, microsecond=0)][row.o] = row.value
        newest = max((hour for hour in hours if hours[hour]), default=None)
        if newest and (before := hours.get(newest - timedelta(days=365))):
            print(
                newest,
                round(mean(hours[newest].values()), 2),
                "a year ago",
                round(mean(before.values()), 2),
                flush=True,
            )
