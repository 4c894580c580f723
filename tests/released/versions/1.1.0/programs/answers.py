"""Answers to ASK queries, the warning about a mistake, and the facts that the broker states about its dataset."""

import asyncio
import logging

from triplewire.clients import SparqlClient, connect

URL = "http://localhost:8000"
MISTAKE = "SELECT ?task { ?task <urn:owner> ?person { ?task <urn:needs> ?skill FILTER (?person = <urn:ada>) } }"

warnings = []
handler = logging.Handler()
handler.emit = warnings.append
logging.getLogger("triplewire.clients.warnings").addHandler(handler)

with connect(URL) as app:
    app.update("INSERT DATA { <urn:task> <urn:owner> <urn:ada> ; <urn:needs> <urn:welding> }")
    print(app.ask("ASK { ?task <urn:owner> ?person }"), app.ask("ASK { ?task <urn:owner> ?person }", task="urn:other"))
    print(app.query(MISTAKE), app.query(MISTAKE), ["?person" in warning.getMessage() for warning in warnings])


async def ask_with_asyncio():
    async with connect(URL) as app:
        print(await app.ask("ASK { ?task <urn:needs> <urn:painting> }"))


asyncio.run(ask_with_asyncio())

with SparqlClient(URL) as client:
    facts = client.dataset_facts()
    print(facts.has_union, facts.id != "", facts.id == client.dataset_facts().id)
