// A page for booking instruments. Everybody sees who has booked what, and only their own purposes and door codes.

const url = new URLSearchParams(location.search).get("broker");
const { Triplewire } = await import(`${url}/triplewire.js`);
const broker = new Triplewire(url);
const { login, book } = document.forms;
const problem = document.querySelector("[role=alert]");

const BOOKINGS = `
  SELECT ?booking ?item ?from ?by ?name ?purpose ?code (GROUP_CONCAT(STR(?extra)) AS ?extras) {
    ?booking ex:of ?item ; ex:from ?from ; ex:by ?by ; ex:name ?name
    OPTIONAL { ?booking ex:with ?extra }
    OPTIONAL { GRAPH ?by { ?booking ex:purpose ?purpose } }
    OPTIONAL { GRAPH ?by { ?booking ex:doorCode ?code } }
  } GROUP BY ?booking ?item ?from ?by ?name ?purpose ?code ORDER BY ?from`;

const shorten = text => text.replaceAll("http://example.org/", "");

async function run(name, values) {
  problem.textContent = "";
  await broker.run(name, values).catch(error => (problem.textContent = error.description));
}

function renderBooking({ booking, item, from, by, name, purpose, code, extras = "" }, caller) {
  const element = document.createElement("li");
  const parts = [shorten(item), from.toLocaleString(), name, shorten(extras), purpose, code && `door code ${code}`];
  element.append(parts.filter(Boolean).join(", "), " ");
  if (by === caller) {
    const onclick = () => run("cancel", { booking });
    element.append(Object.assign(document.createElement("button"), { textContent: "Cancel", onclick }));
  }
  return element;
}

async function fillOptions(select, kind) {
  const rows = await broker.query(`SELECT ?thing { ?thing a ${kind} } ORDER BY ?thing`);
  select.replaceChildren(...rows.map(({ thing }) => new Option(shorten(thing), thing)));
}

login.onsubmit = async event => {
  event.preventDefault();
  await broker.logIn(login.user.value, login.secret.value);
  const { name, caller } = await broker.whoami();
  await Promise.all([fillOptions(book.item, "ex:Instrument"), fillOptions(book.extras, "ex:Extra")]);
  document.querySelector("h1").textContent = name;
  login.hidden = true;
  book.hidden = false;
  broker.live(BOOKINGS).subscribe(({ rows }) => {
    document.querySelector("ul").replaceChildren(...rows.map(row => renderBooking(row, caller)));
  });
};

book.onsubmit = event => {
  event.preventDefault();
  const form = new FormData(book);
  run("book", {
    booking: `urn:uuid:${crypto.randomUUID()}`,
    item: form.get("item"),
    from: new Date(form.get("from")),
    to: new Date(form.get("to")),
    purpose: form.get("purpose") || null,
    extras: form.getAll("extras"),
  });
};
