"""Mistakes in calls of the JavaScript client end in the right result, an error or a warning."""

from __future__ import annotations

import pytest
from support.node_client import run_in_node

SETUP = """
const warnings = [];
console.warn = warning => warnings.push(warning);
const broker = new Triplewire(url);
const LOANS = "SELECT * { ?book <urn:lentTo> ?reader }";
const RETURN = "DELETE WHERE { ?book <urn:lentTo> ?reader }";
const book = new Iri("urn:emma");
await broker.update(`DROP ALL; INSERT DATA {
  <urn:emma> <urn:lentTo> <urn:ann> . <urn:dracula> <urn:lentTo> <urn:bob> .
  GRAPH <urn:old> { <urn:ivanhoe> <urn:lentTo> <urn:cem> } }`);
"""


@pytest.fixture
def run(broker):
    return lambda source: run_in_node(f"{SETUP}{source}\nbroker.close();", url=broker.http)


def test_values_in_place_of_options_are_refused_before_anything_is_sent(run):
    run("""
      const calls = [
        options => broker.update(RETURN, options),
        options => broker.query(LOANS, options),
        options => broker.ask("ASK { $book ?p ?o }", options),
        options => broker.live(LOANS, options),
        options => broker.store(LOANS, options),
        options => broker.subscribe(LOANS, () => {}, options),
        options => broker.subscribe(LOANS, options, () => {}),
      ];
      const slips = [{ book }, { book: undefined }, { "?book": book }, new Map([["book", book]]), { bindings: {} }];
      for (const call of calls) {
        for (const options of slips) await assert.rejects(async () => call(options), /TypeError.*sparql`/);
      }
      for (const slip of [book, book.value, [book], { parameters: { book } }]) {
        await assert.rejects(broker.update(RETURN, slip), /TypeError.*sparql`/);
      }
      await assert.rejects(broker.update("DELETE WHERE { ?key ?p ?o }", { key: book }), TypeError);
      assert.equal((await broker.query(LOANS)).length, 2);
    """)


def test_other_unknown_options_are_refused(run):
    run("""
      assert.throws(() => new Triplewire(url, { row: "terms" }), /TypeError.*row/);
      assert.throws(() => new Literal("ciao", { lang: "it" }), /TypeError.*language/);
      await assert.rejects(broker.query(LOANS, { "default-graph-uri": "urn:old" }), /TypeError.*parameters/);
      await assert.rejects(broker.update(RETURN, { retries: 3 }), /TypeError.*retries/);
      assert.equal((await broker.query(LOANS)).length, 2);
    """)


def test_key_beside_a_variable_of_that_name_gets_one_warning(run):
    run("""
      for (const key of ["once", "twice"]) await broker.update("DELETE WHERE { ?key <urn:none> ?o }", { key });
      assert.deepEqual(warnings.map(warning => warning.includes("idempotency key")), [true]);
    """)


def test_query_takes_parameters_and_a_signal(run):
    run("""
      const parameters = { "default-graph-uri": ["urn:old"] };
      assert.deepEqual(await broker.query(LOANS, { parameters }), [{ book: "urn:ivanhoe", reader: "urn:cem" }]);
      const reason = new Error("not needed");
      await assert.rejects(broker.query(LOANS, { signal: AbortSignal.abort(reason) }), reason);

      const controller = new AbortController();
      const fetch = (_, { signal }) => new Promise((_, reject) => {
        signal.addEventListener("abort", () => reject(signal.reason));
        controller.abort(reason);
      });
      await assert.rejects(new Triplewire(url, { fetch }).query(LOANS, { signal: controller.signal }), reason);
      assert.deepEqual(warnings, []);
    """)


def test_ask_returns_a_boolean(run):
    run("""
      const question = "ASK { <urn:ivanhoe> ?p ?o }";
      assert.equal(await broker.ask(question), false);
      assert.equal(await broker.ask(question, { parameters: { "default-graph-uri": "urn:old" } }), true);
      assert.deepEqual(await broker.query(question), [{ boolean: false }]);
      for (const query of [LOANS, "DESCRIBE <urn:emma>"]) await assert.rejects(broker.ask(query), TypeError);
    """)


def test_iri_whose_scheme_is_a_known_prefix_is_refused(run):
    run("""
      for (const iri of ["urn:a", "mailto:a@example.org", "geo:48,16", "http://example.org/", "isbn:1"]) {
        sparql`PREFIX http: <urn:h> PREFIX geo: <urn:g> ASK { ${iri} mailto:p ${new Iri(iri)}, "isbn:", ${"<rdf:a>"} }`;
      }
      assert.throws(() => sparql`ASK { ${"ex:a"} ex:p ?o }`, /TypeError.*<ex:/);
      assert.throws(() => sparql`ASK { ?s a ${new Iri("owl:a")} }`, /TypeError.*<owl:/);
      assert.throws(() => sparql`PREFIX my: <urn:my> ASK { FILTER(?s IN (${[new Iri("my:a")]})) }`, /TypeError.*<my:/);
      assert.throws(() => sparql`ASK { ?s unit:p ${new Literal("1", { datatype: "unit:a" })} }`, /TypeError.*<unit:/);
    """)


def test_receipt_of_a_bundled_update_has_its_warning(run):
    run("""
      const mistaken = "INSERT { ?s <urn:p> 1 } WHERE { ?s <urn:a> ?a { ?s <urn:b> ?b FILTER(?b = ?a) } }";
      const texts = ["INSERT DATA {}", "INSERT DATA {}", mistaken, "INSERT DATA {}"];
      const receipts = await Promise.all(texts.map(text => broker.update(text)));
      assert.match(receipts[2].warning, /^\\?a /);
    """)
