"""Rules have a condition, a path and a negation, `why` explains them, and a subscription lists who is cut off."""

import subprocess
from pathlib import Path

from triplewire.clients.testing import embedded_broker

Path("water.rq").write_text("""
CONSTRUCT { ?from <urn:flowsTo> ?to } WHERE {
  ?pipe <urn:connects> ?from, ?to FILTER(?from != ?to) FILTER NOT EXISTS { ?pipe <urn:shut> true } }
CONSTRUCT { ?place a <urn:Supplied> } WHERE { <urn:tower> <urn:flowsTo>+ ?place . ?place a <urn:Customer> }
""")
Path("site.toml").write_text('inference.rules = ["water.rq"]')
CUT_OFF = "SELECT ?place { ?place a <urn:Customer> FILTER NOT EXISTS { <urn:tower> <urn:flowsTo>* ?place } }"

with embedded_broker("site.toml") as broker, broker.connect() as app, app.live(CUT_OFF) as live:
    app.update("""INSERT DATA {
      <urn:main> <urn:connects> <urn:tower>, <urn:bakery> . <urn:north> <urn:connects> <urn:bakery>, <urn:mill> .
      <urn:bakery> a <urn:Customer> . <urn:mill> a <urn:Customer> }""")
    for pipe in ("north", "main"):
        why = ["triplewire", "why", "--url", broker.url, "<urn:bakery> a <urn:Supplied>"]
        proof = subprocess.run(why, check=True, capture_output=True, text=True).stdout
        app.update(f"INSERT DATA {{ <urn:{pipe}> <urn:shut> true }}")
        print(pipe, "urn:main" in proof, sorted(row.place for row in live.rows))

    math = "PREFIX math: <http://www.w3.org/2005/xpath-functions/math#>"
    print(app.query(f"{math} SELECT (math:pow(2, 10) AS ?power) {{}}")[0].power)
