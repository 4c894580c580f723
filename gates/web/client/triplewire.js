// A Triplewire client for browsers and Node, without dependencies.
//
//   const broker = new Triplewire("http://localhost:8000");
//   broker.subscribe("SELECT ?room ?t { ?room <urn:t> ?t } ORDER BY ?t", ({ rows }) => console.table(rows));
//
// The broker serves the modules as one file (gates/web/client_module.py), so their top-level names must all differ.

export { Triplewire } from "./src/client.js";
export { BrokerError, ConnectionLost, HistoryIncomplete, TokenError } from "./src/errors.js";
export { termsOf } from "./src/rows.js";
export { sparql } from "./src/sparql.js";
export { Iri, Literal } from "./src/terms.js";
