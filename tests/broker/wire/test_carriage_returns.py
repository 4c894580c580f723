"""Carriage returns survive every XML response."""

from __future__ import annotations

from xml.etree import ElementTree as ET

import httpx
import pytest
from support.running import RunningBroker

from triplewire.clients import SparqlClient

pytestmark = pytest.mark.slow

TEXT = "\ra\r\nb\r" * 5000
REQUESTS = [
    ("/query", {"query": "SELECT ?o { ?s ?p ?o }"}, "application/sparql-results+xml"),
    ("/query", {"query": "CONSTRUCT WHERE { ?s ?p ?o }"}, "application/rdf+xml"),
    ("/rdf-graph-store", {"default": ""}, "application/rdf+xml"),
]


@pytest.mark.parametrize("arguments", [(), ("--set=scheduler.reader_isolation=thread",)])
def test_xml_parser_reads_the_stored_text(arguments):
    broker = RunningBroker.start(*arguments)
    try:
        with SparqlClient(broker.http) as client:
            client.update("INSERT DATA { <s> <p> ?text }", values={"text": TEXT})
        for path, parameters, media_type in REQUESTS:
            response = httpx.get(broker.http + path, params=parameters, headers={"Accept": media_type})
            assert TEXT in ET.fromstring(response.content).itertext()
    finally:
        broker.stop()
