"""An HTTP client that shares no code with Triplewire, and returns results in the form in which they are recorded."""

from __future__ import annotations

import hashlib
import json
import re
import ssl
from collections import defaultdict

import httpx

RESULTS_JSON = {"Accept": "application/sparql-results+json"}
_XSD_STRING = "http://www.w3.org/2001/XMLSchema#string"
_X509_V_FLAG_NO_CHECK_TIME = 0x200000


class Client:
    """A client of one base URL. For HTTPS, it trusts `tls/ca.pem`, even after that certificate has expired."""

    def __init__(self, url: str, token: str = "") -> None:
        self.url = url
        self._headers = {"Authorization": f"Bearer {token}"} if token else {}
        self._tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        if url.startswith("https:"):
            self._tls.load_verify_locations("tls/ca.pem")
            self._tls.verify_flags |= _X509_V_FLAG_NO_CHECK_TIME

    def request(self, method: str, path: str, *, headers=None, status: int | None = None, **options) -> httpx.Response:
        """Send a request. Assert that the response has the given status, or by default any successful one."""
        headers = self._headers | (headers or {})
        url = self.url + path
        response = httpx.request(method, url, headers=headers, verify=self._tls, trust_env=False, timeout=90, **options)
        is_expected = response.is_success if status is None else response.status_code == status
        assert is_expected, f"{method} {path} got {response.status_code}: {response.text:.500}"
        return response

    def get(self, path: str, **options) -> httpx.Response:
        return self.request("GET", path, **options)

    def post(self, path: str, **options) -> httpx.Response:
        return self.request("POST", path, **options)

    def update(self, sparql: str, *, idempotency_key: str = "", status: int = 200) -> httpx.Response:
        headers = {"Content-Type": "application/sparql-update"}
        if idempotency_key:
            headers["Idempotency-Key"] = idempotency_key
        return self.post("/update", content=sparql, headers=headers, status=status)

    def select(self, sparql: str) -> list[dict]:
        return self.post("/query", data={"query": sparql}, headers=RESULTS_JSON).json()["results"]["bindings"]

    def request_token(self, credentials: dict[str, str]) -> dict:
        login = (credentials["client_id"], credentials["client_secret"])
        return self.post("/oauth/token", data={"grant_type": "client_credentials"}, auth=login, status=200).json()

    def read_last_sequence(self) -> int:
        return self.get("/health").json()["journal"]["last_sequence"]

    def read_dataset(self) -> list[str]:
        """Return a sorted line for each quad, and then for each graph. Equal datasets have equal lines."""
        # The internal graphs match only where a query names them.
        sources = [row["g"] for row in self.select("SELECT ?g { GRAPH ?g { } }")]
        suffixes = ["", *(f":{source['value']}" for source in sources if source["type"] == "uri")]
        internal_graphs = ["<urn:triplewire:handled>", *(f"<urn:triplewire:inferred{suffix}>" for suffix in suffixes)]

        def match_in_all_graphs(pattern):
            named = [f"{{ GRAPH {graph} {{ {pattern} }} BIND({graph} AS ?g) }}" for graph in internal_graphs]
            return " UNION ".join([f"{{ GRAPH ?g {{ {pattern} }} }}", *named])

        rows = self.select(f"SELECT DISTINCT ?g ?s ?p ?o {{ {{ ?s ?p ?o }} UNION {match_in_all_graphs('?s ?p ?o')} }}")
        quads = [[_format_term(row[name]) if name in row else "" for name in "spog"] for row in rows]
        names = {node: f"_:{label}" for node, label in _label_blank_nodes(quads).items()}
        lines = [" ".join(names.get(term, term) for term in quad if term) + " ." for quad in quads]
        graphs = self.select(f"SELECT DISTINCT ?g {{ {match_in_all_graphs('')} }}")
        return sorted(lines) + sorted(f"# graph {_format_term(row['g'])}" for row in graphs)

    def read_events(self, stream: str) -> list[str]:
        """Return the head and the body of each event in a stream's replay buffer."""
        text = self.get(f"/{stream}/long-polling?past-events-limit=10000").content.decode()
        return re.sub(r"(?<!^)(?=Event-Id: )", "\n\n", text).replace("\r", "").split("\n\n")

    def read_points(self, history: str, columns: list[str], **parameters: str) -> list[str]:
        """Return a line for each point of a history, with the given columns as JSON terms."""
        rows = self.get(f"/history/{history}", params=parameters, headers=RESULTS_JSON).json()["results"]["bindings"]
        return [" ".join(json.dumps(row.get(column), sort_keys=True) for column in columns) for row in rows]

    def read_csv_points(self, history: str, **parameters: str) -> list[str]:
        return self.get(f"/history/{history}", params={"format": "csv", **parameters}).text.split()


def _format_term(term: dict) -> str:
    value = term["value"]
    if term["type"] == "uri":
        return f"<{value}>"
    if term["type"] == "bnode":
        return f"_:{value}"
    if term["type"] == "triple":
        triple = " ".join(_format_term(value[position]) for position in ("subject", "predicate", "object"))
        return f"<<( {triple} )>>"
    text = json.dumps(value, ensure_ascii=False)
    if "its:dir" in term:
        return f"{text}@{term['xml:lang']}--{term['its:dir']}"
    if "xml:lang" in term:
        return f"{text}@{term['xml:lang']}"
    if term.get("datatype", _XSD_STRING) == _XSD_STRING:
        return text
    return f"{text}^^<{term['datatype']}>"


def _label_blank_nodes(quads: list[list[str]]) -> dict[str, str]:
    """Label each blank node by a hash of its quads, and repeat that until it distinguishes no further nodes."""
    quads_by_node = defaultdict(list)
    for quad in quads:
        for term in set(quad):
            if term.startswith("_:"):
                quads_by_node[term].append(quad)
    labels = dict.fromkeys(quads_by_node, "")
    label_count = 0
    while len(set(labels.values())) != label_count:
        label_count = len(set(labels.values()))
        labels = {node: _hash_node(node, quads_by_node[node], labels) for node in labels}
    return labels


def _hash_node(node: str, quads: list[list[str]], labels: dict[str, str]) -> str:
    lines = sorted(" ".join("_:this" if term == node else labels.get(term, term) for term in quad) for quad in quads)
    return hashlib.sha256("\n".join([labels[node], *lines]).encode()).hexdigest()[:16]
