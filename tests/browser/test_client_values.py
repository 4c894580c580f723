"""Values that the JavaScript client sends to a real broker and reads back."""

from __future__ import annotations

import pytest
from support.node_client import MODULE, run_in_node

pytestmark = pytest.mark.slow

SETUP = """
const broker = new Triplewire(url);
const XSD = "PREFIX xsd: <http://www.w3.org/2001/XMLSchema#> ";
const ALL = "SELECT ?s ?p ?o { ?s ?p ?o }";
await broker.update("DROP ALL");
"""
OBJECTS = [
    "<urn:o>", '"urn:o"', "21.5", "21.0", "21e0", '"0.1"^^xsd:float', "0.123456789012345678", "1180591620717411303424",
    '"ciao"@it', '"abc"@ar--rtl', '"x"^^<urn:type>', '"2026-12-24+01:00"^^xsd:date', "true", '""',
    '"PT1.123456789S"^^xsd:dayTimeDuration', '"2026-12-24T10:00:00.123456789+02:00"^^xsd:dateTime',
    '"2026-12-24T10:00:00"^^xsd:dateTime', r'"a\"b\\n\n\u0001 # <c> . _:d 😀\u2028"',
]  # fmt: skip


@pytest.fixture
def run(broker):
    """Run a program with a client of an empty broker."""
    return lambda source: run_in_node(SETUP + source, url=broker.http, objects=OBJECTS)


def test_query_result_rows_are_plain_objects_of_strings_and_numbers(run):
    """Comparisons, Map keys, JSON and copies see strings and numbers, and nothing else."""
    run("""
      await broker.update("INSERT DATA { <urn:s> <urn:p> 21.5 }");
      const [row] = await broker.query(ALL);
      const plain = { s: "urn:s", p: "urn:p", o: 21.5 };
      for (const each of [row, { ...row }, structuredClone(row), JSON.parse(JSON.stringify(row))])
        assert.deepEqual(each, plain);
      assert.throws(() => termsOf({ ...row }), TypeError);
    """)


def test_rdf_terms_of_a_result_row_delete_exactly_its_triple_when_put_in_delete_data(run):
    """The rows of SELECT, CONSTRUCT, DESCRIBE and subscriptions all have the exact terms."""
    run("""
      const subscribed = () => new Promise((resolve, reject) => {
        const end = broker.subscribe(ALL, ({ rows }) => { end(); resolve(rows); }, reject);
      });
      const queries = [ALL, "CONSTRUCT WHERE { ?s ?p ?o }", "DESCRIBE <urn:s>"];
      for (const read of [subscribed, ...queries.map(query => () => broker.query(query))]) {
        await broker.update(`${XSD} INSERT DATA { <urn:s> <urn:p> ${objects.join(", ")} }`);
        const rows = await read();
        assert.equal(rows.length, objects.length);
        for (const terms of rows.map(termsOf)) {
          const { s = terms.subject, p = terms.predicate, o = terms.object } = terms;
          await broker.update(sparql`DELETE DATA { ${s} ${p} ${o} }`);
        }
        assert.deepEqual(await broker.query(ALL), []);
      }
    """)


@pytest.mark.parametrize(
    "term", [*OBJECTS, "21", '"urn:o"@en', '"abc"^^xsd:integer', "[]", "<<( <urn:a> <urn:b> 1 )>>"]
)
def test_plain_value_of_a_row_goes_into_an_update_as_the_same_term_or_is_refused(broker, term):
    source = """
      await broker.update(`${XSD} INSERT DATA { <urn:s> <urn:p> ${term} }`);
      const [{ s, o }] = await broker.query(ALL);
      let update;
      try {
        update = sparql`DELETE DATA { ${s} <urn:p> ${o} }`;
      } catch (error) {
        assert(error instanceof TypeError);
      }
      if (update) assert.equal((await broker.update(update)).removed, 1);
    """
    run_in_node(SETUP + source, url=broker.http, term=term)


def test_refusal_of_a_plain_value_says_what_to_write(run):
    run("""
      await broker.update("INSERT DATA { <urn:hall> <urn:t> 21.5 . <urn:emma> <urn:lentTo> <urn:ann> }");
      const [row] = await broker.query("SELECT * { ?room <urn:t> ?t . ?book <urn:lentTo> ?reader }");
      const set = ({ room, t }, next) => broker.update(sparql`
        DELETE { ${room} <urn:t> ${t} } INSERT { ${room} <urn:t> ${next} } WHERE { ${room} <urn:t> ${t} }`);
      assert.throws(() => set(row, 22), /TypeError.*decimal.*termsOf/);
      assert.throws(() => sparql`delete data { ${row.book} <urn:lentTo> ${row.reader} }`, /TypeError.*IRI.*termsOf/);
      assert.throws(() => sparql`SELECT * { ?book <urn:lentTo> ${row.reader} }`, /TypeError.*IRI.*termsOf/);
      assert.throws(() => sparql`SELECT * { VALUES ?reader { ${[row.reader]} } }`, /TypeError.*IRI.*termsOf/);
      for (const build of [
        () => sparql`?room <urn:t> ${row.t}`,
        () => sparql`?book <urn:lentTo> ${row.reader}`,
        () => sparql`SELECT * { ?s ?p ?o FILTER(?s = ${row.book}) }`,
        () => sparql`SELECT * { ?s ?p ?o FILTER(${row.book} != ?s) }`,
        () => sparql`SELECT * { ?s ?p ?o FILTER(?s NOT IN (${[row.book]})) }`,
        () => sparql`SELECT * { ?s ?p ?o FILTER(sameTerm(?s, ${row.book})) }`,
        () => sparql`SELECT * { BIND(${row.book} AS ?s) ?s ?p ?o }`,
      ]) {
        assert.throws(build, /TypeError.*termsOf/);
      }
      for (const condition of [
        sparql`?t = ${row.t} && ?t > ${0.5}`,
        sparql`STR(?s) = ${row.room} && STR(?s) IN (${[row.room]}) && ?s = IRI(${row.room})`,
      ]) {
        assert(await broker.ask(`ASK { ?s <urn:t> ?t FILTER(${condition}) }`));
      }
      assert.equal((await set(termsOf(row), new Literal(22, { datatype: "xsd:decimal" }))).removed, 1);
      assert.deepEqual(await broker.query("SELECT ?t { ?room <urn:t> ?t }"), [{ t: 22 }]);
    """)


def test_plain_values_stay_usable_where_no_row_has_made_them_ambiguous(run):
    run("""
      for (const [text, number] of [["milk", 2], ["http://example.org/a", 0.5], ["note: urgent", 2n ** 60n]]) {
        await broker.update(sparql`INSERT DATA { ${"urn:s"} <urn:p> ${text}, ${number}, ${true}, ${new Date(0)} }`);
        await broker.query(ALL);
      }
      await broker.update('INSERT DATA { <urn:s> <urn:q> 21.5, "latte"@it }');
      await new Triplewire(url, { rows: "terms" }).query(ALL);
      await broker.update(sparql`DELETE DATA { <urn:s> <urn:p> ${2}, ${"milk"} }`);

      const [{ s }] = await broker.query(ALL);
      const search = sparql`SELECT ?o { ${s} ?p ?o FILTER(CONTAINS(STR(?o), ${"lat"}) && STR(${s}) != ${"delete"}) }`;
      assert.deepEqual(await broker.query(search), [{ o: "latte" }]);
      assert(await broker.ask(sparql`ASK { ?s ?p ?o, ${0.5} FILTER(?o > ${21}) }`));
    """)


@pytest.mark.parametrize(
    "term", [*OBJECTS, "21", "0.1", "1234.56789", '"37"^^xsd:int', '"9007199254740993"^^xsd:long', '"0.5"^^xsd:float']
)
def test_plain_value_of_a_row_finds_its_own_term_or_is_refused(broker, term):
    source = """
      await broker.update(`${XSD} INSERT DATA { <urn:s> <urn:p> ${term} }`);
      const [{ o }] = await broker.query(ALL);
      for (const build of [
        () => sparql`ASK { ?s ?p ${o} }`,
        () => sparql`ASK { VALUES ?o { ${[o]} } ?s ?p ?o }`,
        () => sparql`ASK { VALUES (?o ?n) { (${o} -1) } ?s ?p ?o }`,
        () => sparql`ASK { BIND(${o} AS ?o) ?s ?p ?o }`,
        () => sparql`ASK { BIND(COALESCE(?none, ${o}) AS ?o) ?s ?p ?o }`,
        () => sparql`ASK { { SELECT (${o} AS ?o) {} } ?s ?p ?o }`,
        () => sparql`ASK { ?s ?p ?o FILTER(sameTerm(?o, ${o})) }`,
        () => sparql`ASK { ?s ?p ?o FILTER(?o = ${o}) }`,
        () => sparql`ASK { ?s ?p ?o FILTER(${o} = COALESCE(?o)) }`,
        () => sparql`ASK { ?s ?p ?o FILTER(?o IN (<urn:other>, ${o})) }`,
        () => sparql`ASK { ?s ?p ?o FILTER(?o IN (${[o]})) }`,
        () => sparql`ASK { ?s ?p ?o FILTER(?o <= ${o} && ${o} <= ?o) }`,
        () => `ASK { ${sparql`<urn:s> <urn:p> ${o}`} }`,
        () => `ASK { <urn:s> <urn:p> ${sparql`${o}`} }`,
      ]) {
        let query;
        try {
          query = build();
        } catch (error) {
          assert.match(String(error), /TypeError.*termsOf/);
        }
        if (query) assert(await broker.ask(query), query);
      }
    """
    run_in_node(SETUP + source, url=broker.http, term=term)


def test_values_that_were_not_read_are_accepted_whatever_rows_have_had(run):
    run("""
      await broker.update(`${XSD} INSERT DATA { <urn:s> <urn:p> ${objects.join(", ")}, "1"^^xsd:int }`);
      await broker.query(ALL);
      const triples = sparql.fragment`<urn:s> <urn:q> ${"typed"}, ${3}, ${2.5}, ${"urn:new"}, ${"2027-01-01"}, ${"1"}`;
      assert.equal((await broker.update(sparql`INSERT DATA { ${triples} }`)).added, 6);
      assert(await broker.ask(sparql`ASK { ${triples} }`));
    """)


def test_read_values_are_accepted_where_only_their_text_or_their_number_counts(run):
    run("""
      await broker.update(`${XSD} INSERT DATA {
        <urn:s> <urn:id> "1"^^xsd:int ; <urn:t> 21.5 ; <urn:name> "hall"@en ; <urn:due> "2026-12-24"^^xsd:date }`);
      const pattern = sparql.fragment`?s <urn:id> ?id ; <urn:t> ?t ; <urn:name> ?name ; <urn:due> ?due`;
      const [{ id, t, name, due }] = await broker.query(sparql`SELECT * { ${pattern} }`);
      for (const condition of [
        sparql.fragment`?id = ${id} && ?id IN (${[id]}) && ?t >= ${t} && ?t < ABS(${t}) + ${id}`,
        sparql.fragment`CONTAINS(LCASE(?name), LCASE(${name})) && LCASE(STR(?name)) = ${name} && ${name} <= STR(?name)`,
        sparql.fragment`?due = xsd:date(${due}) && ?name = STRLANG(${name}, "en") && STR(?due) NOT IN (${name})`,
      ]) {
        assert(await broker.ask(XSD + sparql`ASK { ${pattern} FILTER(${condition}) }`));
      }
      assert.throws(() => sparql`INSERT { ?s <urn:t> ?next } WHERE { BIND(${t} + 1 AS ?next) }`, /decimal/);
      assert.throws(() => sparql`SELECT (YEAR(${due}) AS ?year) {}`, /date/);
    """)


def test_read_values_are_refused_where_a_call_passes_on_what_they_have_lost(run):
    run("""
      await broker.update(`INSERT DATA { <urn:s> <urn:name> "b"@en ; <urn:v> 0.123456789012345678 ; <urn:t> 21.5 }`);
      const pattern = sparql.fragment`?s <urn:name> ?name ; <urn:v> ?v ; <urn:t> ?t`;
      const [{ s, name, v, t }] = await broker.query(sparql`SELECT * { ${pattern} }`);
      const build = condition => XSD + sparql`ASK { ${pattern} FILTER(${condition}) }`;
      for (const condition of [
        sparql.fragment`LCASE(?name) = LCASE(${name})`,
        sparql.fragment`LCASE(SUBSTR(${name}, STRLEN("a"))) = ?name`,
        sparql.fragment`?name IN (LCASE(${name}))`,
        sparql.fragment`?v = xsd:decimal(${v})`,
      ]) {
        assert.throws(() => build(condition), /ambiguous/);
      }
      for (const condition of [
        sparql.fragment`LCASE(STR(?name)) = LCASE(${name}) && LCASE(SUBSTR(${name}, 1)) = STR(?name)`,
        sparql.fragment`?t = xsd:decimal(${t}) && LCASE(${s}) = "urn:s"`,
      ]) {
        assert(await broker.ask(build(condition)));
      }
    """)


def test_value_stays_refused_and_new_ones_accepted_after_many_rows():
    source = """
      const { ROW_FORMATS } = await import(rowsUrl);
      const datatype = "http://www.w3.org/2001/XMLSchema#decimal";
      const toRow = ROW_FORMATS.get("values");
      for (let n = 0; n < 300_000; n++) toRow({ t: { type: "literal", value: `${n}.5`, datatype } });
      assert.throws(() => sparql`ASK { ?s ?p ${0.5} }`, TypeError);
      for (let n = 0; n < 30_000; n++) sparql`ASK { ?s ?p ${n + 0.25}, ${n} }`;
    """
    run_in_node(source, rowsUrl=(MODULE.parent / "src" / "rows.js").as_uri())


def test_guard_forgets_only_old_values_and_refuses_no_new_one_after_millions():
    source = """
      const { TextFilter } = await import(filterUrl);
      const filter = new TextFilter();
      const count = 4_200_000;
      filter.add("once");
      for (let n = 0; n < count; n++) {
        filter.add(`${n}`);
        if (n % 900_000 === 0) filter.add("repeatedly");
      }
      assert(!filter.has("once") && filter.has("repeatedly"));
      for (let n = count - 1_000_000; n < count; n += 100) assert(filter.has(`${n}`));
      for (let n = count; n < count + 100_000; n++) assert(!filter.has(`${n}`));
    """
    run_in_node(source, filterUrl=(MODULE.parent / "src" / "text_filter.js").as_uri())


def test_construct_results_decode_to_the_same_javascript_values_as_select_results(run):
    """An empty graph, blank nodes and triple terms are read too."""
    run("""
      const CONSTRUCT = "CONSTRUCT WHERE { ?s ?p ?o }";
      assert.deepEqual(await broker.query(CONSTRUCT), []);
      const nested = "<<( <urn:a> <urn:b> <<( <urn:c> <urn:d> 1 )>> )>>";
      await broker.update(`${XSD} INSERT DATA { _:b <urn:p> ${objects.join(", ")}, ${nested}, _:c }`);
      const { inspect } = await import("node:util");
      const sorted = rows => rows.map(row => inspect(row, { depth: 9, sorted: true })).sort();
      const selected = await broker.query("SELECT * { ?subject ?predicate ?object }");
      assert.deepEqual(sorted(await broker.query(CONSTRUCT)), sorted(selected));
      assert.throws(() => sparql`ASK { ${termsOf(selected[0]).subject} ?p ?o }`, TypeError);
    """)


def test_iri_from_a_result_row_is_interpolated_as_an_iri_in_subject_predicate_and_graph(run):
    """No literal has a meaning in these positions."""
    run("""
      await broker.update("INSERT DATA { GRAPH <urn:g> { <urn:s> <urn:p> 5 } }");
      const [{ g, s, p }] = await broker.query("SELECT * { GRAPH ?g { ?s ?p ?o } }");
      for (const query of [
        sparql`SELECT ?o { GRAPH ${g} { ${s} <urn:p> ?o } }`,
        sparql`SELECT ?o FROM ${g} { VALUES ?x { 1 } FILTER(?x < 2) ${s} ${p} ?o ; ${p} 5 . [ ${p} ?o ] }`,
        sparql`PREFIX u: <urn:> SELECT ?o from ${g} { ${s} # a comment with ( and "
          u:p ?o }`,
      ]) assert.deepEqual(await broker.query(query), [{ o: 5 }], query);
    """)


def test_string_that_looks_like_an_iri_is_interpolated_as_a_literal_where_one_is_allowed(run):
    """Wherever a literal has a meaning, a string is a literal."""
    run("""
      const t = "urn:text";
      for (const query of [
        sparql`INSERT DATA { <urn:s> <urn:p> ${t}, ${t} ; <urn:q> ${t} . <urn:s> <urn:p> [ <urn:p> ${t} ],
          (${t} ${t}), ${t}.<urn:s> a ${t} }`,
        sparql`SELECT * { ?s ?p ${t} FILTER(?s<${t}&&?p>${t}) ?s ?p ${t} OPTIONAL { ?s ?p ${t} } ?s ?p ${t} {
          ?s ?graph ${t} } }`,
        sparql`SELECT (${t} AS ?t) { VALUES ?a { ${t} ${t} } VALUES (?b ?c) { (${t} ${t}) } BIND(CONCAT(${t},
          ${t}) AS ?d) }`,
        sparql`ASK { FILTER(?a<3&&(?b>1) && ${t} != ?c) }`,
        sparql`PREFIX : <urn:> ASK { ?s :from ${t} # :comment
          }`,
      ]) assert(!query.includes("<urn:text>"), query);
      assert.deepEqual(await broker.query(sparql`SELECT * { ${"urn:a> ?p ?o } #"} ?p ?o }`), []);
    """)


def test_date_from_a_result_row_keeps_its_stored_precision_in_queries_until_modified(run):
    """A Date has milliseconds, and the broker's clock has nanoseconds."""
    run("""
      await broker.update("INSERT { <urn:s> <urn:p> ?now } WHERE { BIND(NOW() AS ?now) }");
      const [{ o }] = await broker.query(ALL);
      assert(o instanceof Date);
      assert.deepEqual(await broker.query(sparql`ASK { ?s ?p ${o} }`), [{ boolean: true }]);
      o.setTime(0);
      assert.deepEqual(await broker.query(sparql`SELECT (YEAR(${o}) AS ?year) {}`), [{ year: 1970 }]);
    """)


def test_sparql_template_accepts_lists_in_in_and_values_and_integers_in_limit_and_offset(run):
    """Values that cannot stand there are refused."""
    run("""
      await broker.update("INSERT DATA { <urn:a> <urn:p> 1 . <urn:b> <urn:p> 2 . <urn:c> <urn:p> 3 }");
      const check = async (query, expected) =>
        assert.deepEqual((await broker.query(query)).map(row => row.o), expected);
      const two = [new Iri("urn:a"), new Iri("urn:b")];
      await check(sparql`SELECT ?o { ?s ?p ?o FILTER(?s IN (${two})) } ORDER BY ?o`, [1, 2]);
      await check(sparql`SELECT ?o { ?s ?p ?o FILTER(?s not in ( ${new Set(two)} )) }`, [3]);
      await check(sparql`SELECT ?o { ?s ?p ?o FILTER(?s IN (${[]})) }`, []);
      await check(sparql`SELECT ?o { ?s ?p ?o FILTER(?s NOT IN (${[]})) } ORDER BY ?o`, [1, 2, 3]);
      await check(sparql`SELECT ?o { VALUES ?s { ${two} } ?s ?p ?o } ORDER BY ?o`, [1, 2]);
      await check(sparql`SELECT ?o { ?s ?p ?o } ORDER BY ?o LIMIT ${1} offset${2n}`, [3]);
      for (const count of [-1, 1.5, "1 OFFSET 1", "1\\n", undefined])
        assert.throws(() => sparql`LIMIT ${count}`, TypeError);
      assert.throws(() => sparql`ASK { ?s ?p ${two} }`, TypeError);
    """)


def test_literal_constructor_makes_typed_literals_and_rejects_invalid_datatype_or_language(run):
    """Neither the datatype nor the language can change the syntax."""
    run("""
      await broker.update(sparql`INSERT DATA { <urn:s> <urn:p> ${new Literal(21.5, { datatype: "xsd:decimal" })} }`);
      assert.deepEqual(await broker.query("ASK { ?s ?p 21.5 }"), [{ boolean: true }]);
      for (const options of [{ datatype: "urn:a> }" }, { language: "en }" }, { datatype: "urn:a", language: "en" }]) {
        assert.throws(() => new Literal("", options), TypeError);
      }
    """)


def test_rows_of_terms_go_back_into_an_update_unchanged(run):
    run("""
      await broker.update(`${XSD} INSERT DATA { <urn:s> <urn:p> ${objects.join(", ")} }`);
      const rows = await new Triplewire(url, { rows: "terms" }).query(ALL);
      assert.deepEqual(rows.map(({ o }) => o.toValue?.() ?? o.value), (await broker.query(ALL)).map(({ o }) => o));
      for (const { s, p, o } of rows) await broker.update(sparql`DELETE DATA { ${s} ${p} ${o} }`);
      assert.deepEqual(await broker.query(ALL), []);
    """)


def test_each_term_equals_only_its_own_round_trip(run):
    run("""
      const kinds = [{ datatype: "xsd:string" }, { datatype: "urn:type" }, { language: "en-GB" }, { language: "en" }];
      const terms = [new Iri("urn:a"), new Literal("b"), ...kinds.map(kind => new Literal("urn:a", kind))];
      for (const term of terms) {
        const [row] = await broker.query(sparql`SELECT (${term} AS ?v) {}`);
        assert.deepEqual(terms.filter(other => other.equals(termsOf(row).v)), [term]);
      }
    """)


def test_fragments_nest_and_their_values_stay_values(run):
    run("""
      await broker.update("INSERT DATA { <urn:a> <urn:p> 1 . <urn:b> <urn:p> 2 . <urn:c> <urn:p> 3 }");
      const { fragment, join } = sparql;
      const check = async (pattern, expected) => assert.deepEqual(
        (await broker.query(sparql`SELECT ?o { ?s ?p ?o . ${pattern} } ORDER BY ?o`)).map(row => row.o), expected);
      await check(fragment`FILTER(${fragment`?o > ${1}`})`, [2, 3]);
      await check(fragment`FILTER(${join([1, 3, '" || "1'].map(n => fragment`?o = ${n}`), fragment`||`)})`, [1, 3]);
      await check(fragment`${"urn:b"} ?p ?o # a comment`, [2]);
      await check(join([]), [1, 2, 3]);
      assert.equal(typeof sparql`ASK { ${fragment``} }`, "string");
      assert.throws(() => fragment("DROP ALL"), TypeError);
      assert.throws(() => join([1, 2], "||"), TypeError);
    """)


def test_value_inside_quotes_an_iri_or_a_comment_adds_no_sparql(run):
    run(r"""
      const evil = `x' . <urn:evil> <urn:p> 'y`;
      const build = (...texts) => sparql(texts, ...texts.slice(1).map(() => evil));
      const quotes = ["'", '"', "'''", '"'.repeat(3)];
      for (const texts of [
        ...quotes.flatMap(quote => [[quote, quote], [`${quote}a\\${quote} `, ` b${quote}`], [`?s ?p ${quote}`, ""]]),
        ["<urn:room#", ">"], ["<", ">"], ["<", "/", ">"], ["# it's\n'", "'"],
      ]) assert.throws(() => build(...texts), TypeError, texts.join("…"));
      assert.throws(() => sparql`'${sparql.fragment`${evil}`}'`, TypeError);
      await broker.update(sparql`INSERT DATA { # for ${"a\n<urn:evil> <urn:p> 1 ."}, who's ${evil}
        ${"urn:kept"} <urn:it's#p> ${evil} }`);
      assert.deepEqual(await broker.query("SELECT ?o { VALUES ?s { <urn:kept> <urn:evil> } ?s ?p ?o }"), [{ o: evil }]);
      assert.deepEqual(await broker.query(sparql`SELECT ?o { VALUES ?o {${""}${"b"}} FILTER(?o<${"c"}&&?o>"a") }`),
        [{ o: "b" }]);
    """)


def test_result_of_sparql_is_refused_as_a_condition_but_can_be_stored(run):
    """As a literal, the condition would let every row pass."""
    run("""
      const text = sparql`?o > ${1}`;
      assert.throws(() => sparql`ASK { FILTER(${text}) }`, TypeError);
      assert.throws(() => sparql`ASK { FILTER(?o < 3 && (${text})) }`, TypeError);
      assert.deepEqual(await broker.query(sparql`SELECT (STR(${text}) AS ?text) { FILTER(${"yes"}) }`), [{ text }]);
    """)


def test_rdfjs_terms_are_accepted_but_not_json_that_resembles_them(broker):
    source = """
      const { Parser } = await import(parser);
      const turtle = `${XSD} <urn:s> <urn:p> ${objects.join(", ")}, <<( <urn:a> <urn:b> 1 )>> .`;
      await broker.update(`${XSD} INSERT DATA { ${turtle.slice(XSD.length)} }`);
      for (const { subject, predicate, object } of new Parser().parse(turtle))
        await broker.update(sparql`DELETE DATA { ${subject} ${predicate} ${object} }`);
      assert.deepEqual(await broker.query(ALL), []);
      assert.throws(() => sparql`${{ termType: "Variable", value: "all" }}`, TypeError);
      for (const termType of ["NamedNode", "Variable", "BlankNode", "Literal"])
        assert.throws(() => sparql`${{ termType, value: "a> }", language: "en }", equals() {} }}`, TypeError);
    """
    parser = MODULE.parents[1] / "page" / "vendor" / "n3.js"
    run_in_node(SETUP + source, url=broker.http, objects=OBJECTS, parser=parser.as_uri())
