// The JavaScript counterpart of client_program.py: `node client_program.mjs TARGETS CASE...` prints figures as JSON.

import { Iri, sparql, Triplewire } from "../../gates/web/client/triplewire.js";

const ROUNDS = 5;
const ROWS = "SELECT * { ?item <http://e/name> ?name; <http://e/stock> ?stock }";
const url = JSON.parse(process.argv[2]).http;
const broker = new Triplewire(url);
let newValue = Date.now();

const chooseSensor = () => `http://e/s${Math.floor(Math.random() * 1000)}`;

async function post(kind, body, headers) {
  const response = await fetch(`${url}/${kind}`, {
    method: "POST",
    body,
    headers: { "content-type": `application/sparql-${kind}`, ...headers },
  });
  return response.json();
}

function bareUpdate() {
  const triple = `<${chooseSensor()}> <http://e/value>`;
  const text = `DELETE { ${triple} ?old } INSERT { ${triple} ${++newValue} } WHERE { ${triple} ?old }`;
  return post("update", text, { prefer: "receipt", "idempotency-key": `bare${process.pid}:${newValue}` });
}

async function bareQuery(text) {
  return (await post("query", text, { accept: "application/sparql-results+json" })).results.bindings;
}

function update() {
  const sensor = new Iri(chooseSensor());
  return broker.update(sparql`DELETE { ${sensor} <http://e/value> ?old } INSERT { ${sensor} <http://e/value> ${++newValue} }
    WHERE { ${sensor} <http://e/value> ?old }`);
}

const repeat = operation => async count => {
  for (let index = 0; index < count; index++) await operation();
};

// For each case: the number of operations in a round, and the function that performs them.
const CASES = {
  bare_update: [200, repeat(bareUpdate)],
  update: [200, repeat(update)],
  send: [1000, count => Promise.all(Array.from({ length: count }, update))],
  bare_query: [200, repeat(() => bareQuery(`SELECT ?value { <${chooseSensor()}> <http://e/value> ?value }`))],
  query: [
    200,
    repeat(() => broker.query(sparql`SELECT ?value { ${new Iri(chooseSensor())} <http://e/value> ?value }`)),
  ],
  bare_row: [
    10_000,
    async () => (await bareQuery(ROWS)).map(row => [row.item.value, row.name.value, +row.stock.value]),
  ],
  row: [10_000, async () => (await broker.query(ROWS)).map(row => [row.item, row.name, row.stock])],
};

const names = process.argv.slice(3);
const samples = Object.fromEntries(names.map(name => [name, []]));
for (let round = 0; round <= ROUNDS; round++) {
  for (const name of names) {
    const [count, run] = CASES[name];
    const startedAt = performance.now();
    const cpuBefore = process.cpuUsage();
    await run(count);
    const { user, system } = process.cpuUsage(cpuBefore);
    // The first round lets the compiler warm up.
    if (round) samples[name].push([(count / (performance.now() - startedAt)) * 1000, (user + system) / count]);
  }
}
const median = (rows, column) => rows.map(row => row[column]).sort((a, b) => a - b)[Math.floor(rows.length / 2)];
const figures = names.map(name => [name, [median(samples[name], 0), median(samples[name], 1)]]);
console.log(JSON.stringify(Object.fromEntries(figures)));
broker.close();
