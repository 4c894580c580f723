"""An input reads the parents of a message's inner elements, and leaves out an optional value."""

import json
from pathlib import Path
from urllib.request import Request, urlopen

from triplewire.clients.testing import embedded_broker

Path("site.toml").write_text("""
[inputs.orders]
receive = true
each = "$.orders[*].lines[*]"
update = "INSERT { ?line <urn:order> ?order ; <urn:count> ?count } WHERE {}"
bindings = {line = "id", order = "$parent.id", count = "count"}
types = {line = "urn:line:{}", order = "urn:order:{}", count = "xsd:integer?"}
""")
ORDERS = [{"id": "a", "lines": [{"id": 1, "count": 3}, {"id": 2}]}, {"id": "b", "lines": [{"id": 3, "count": 1}]}]

with embedded_broker("site.toml") as broker, broker.connect() as app:
    message = json.dumps({"orders": ORDERS}).encode()
    urlopen(Request(f"{broker.url}/inputs/orders", message, {"Content-Type": "application/json"})).close()
    for row in app.query("SELECT * { ?line <urn:order> ?order OPTIONAL { ?line <urn:count> ?n } } ORDER BY ?line"):
        print(row.line, row.order, row.n)
