// A client of a Triplewire broker for browsers and Node: one module without dependencies.
//
//   const broker = new Triplewire("http://localhost:8000");
//   const rooms = broker.store("SELECT ?room ?t { ?room <http://example.org/temperature> ?t }");
//   useSyncExternalStore(rooms.subscribe, rooms.getSnapshot)      // React; in Svelte it is $rooms

const XSD = "http://www.w3.org/2001/XMLSchema#";
const INTEGERS = /#(integer|long|int|short|byte|unsigned\w+|(non)?(positive|negative)Integer)$/i;
const FIRST_MS = 100;
const LONGEST_MS = 30_000;
const HEARTBEAT_MS = 15_000;
const MAX_PONG_INTERVALS = 16;
// A script cannot send ping frames, but every broker answers a request to unsubscribe.
const PING = JSON.stringify({ unsubscribe: { spuid: "urn:triplewire:ping" } });
// Oxigraph evaluates `?s NOT IN ()` to an error if ?s is an IRI, so an empty list gets a member that matches nothing.
const EMPTY_LIST = "<urn:triplewire:empty-list>";
const CLOSE_RESUMABLE = 4000; // after the close code 1000, the broker would forget the subscriptions
const RESULT_FORMATS = "application/sparql-results+json, application/n-triples;q=0.9";
const NOT_IN_IRIS = /[<>"{}|^`\\\x00-\x20]/;
const BINDING = Symbol("binding"); // the hidden property of a row that holds its terms
const BUSY = new Set([429, 503, 504, "too_many_requests", "overloaded", "shutting_down", "timeout"]); // its status may be SEPA's 500

export class BrokerError extends Error {
  constructor({ error, status_code: status, error_description: description }) {
    super(`${description} (${error}, ${status})`);
    this.code = error;
    this.status = status;
  }
}

// The token function failed for a subscription. The subscription is still active, and the client tries again.
export class TokenError extends BrokerError {
  constructor(cause) {
    const description = `the token function failed: ${cause?.message ?? cause}`;
    super({ error: "token_failed", status_code: 0, error_description: description });
    this.cause = cause;
  }
}

export class Iri {
  constructor(value) {
    if (NOT_IN_IRIS.test(value)) throw new TypeError(`${JSON.stringify(value)} is not an IRI`);
    this.value = String(value);
  }

  toString() {
    return this.value;
  }
}

// A literal with an exact lexical form:  new Literal("21.5", { datatype: "xsd:decimal" })
export class Literal {
  constructor(value, { datatype, language } = {}) {
    if (language && datatype) throw new TypeError("a literal has a datatype or a language, not both");
    if (language && !/^[a-z]+(-[a-z\d]+)*(--(ltr|rtl))?$/i.test(language)) {
      throw new TypeError(`${JSON.stringify(language)} is not a language tag`);
    }
    this.value = String(value);
    this.datatype = datatype && new Iri(String(datatype).replace(/^xsd:/, XSD)).value;
    this.language = language;
  }

  toString() {
    return this.value;
  }
}

// Return the exact terms of a row. Its values are primitives, which cannot tell an IRI from a string, or a decimal
// from a double.
export function termsOf(row) {
  if (!row?.[BINDING]) throw new TypeError("termsOf takes a row of results, not a copy of one");
  return mapValues(row[BINDING], termOf);
}

// Build a query or update in which no value can change the syntax:  sparql`INSERT DATA { ${new Iri(room)} ex:t ${21.5} }`
export function sparql(texts, ...values) {
  const places = placesOf(texts);
  return texts.reduce((whole, text, at) => `${whole}${write(values[at - 1], places[at - 1])}${text}`);
}

// The tokens of a template, in which \0 marks a value. No token reaches across a value.
const TOKEN = new RegExp(
  [
    /#[^\n\r\0]*/,
    /"""(?:\\[^\0]|[^\\\0])*?"""|'''(?:\\[^\0]|[^\\\0])*?'''/,
    /"(?:\\[^\0]|[^"\\\0])*"|'(?:\\[^\0]|[^'\\\0])*'/,
    /<[^<>"{}|^`\x00-\x20]*>/,
    /[?$][\w\x80-\uffff]+/,
    /[\w:\x80-\uffff](?:\.*(?:[\w:%\x80-\uffff-]|\\[^\0]))*/,
    /!=|\S/,
  ].map(pattern => pattern.source).join("|"),
  "g",
);
const STARTS_TERM = /^(?:[\0?$"'[(^+\d-]|<.|(?:a|true|false|!)$)|:/;
const BEFORE_IRI = /^(?:GRAPH|FROM|NAMED|WITH|USING|DESCRIBE)$/i;

// Classify the position of each value in a template: "count", "list" (of IN), "data" (of VALUES), "iri" or "term".
function placesOf(texts) {
  const template = texts.map(text => text.replaceAll("\0", " ")).join("\0");
  const tokens = (template.match(TOKEN) ?? []).filter(token => token[0] !== "#");
  const places = [];
  const brackets = []; // the open brackets; "data" is the brace of VALUES
  let afterValues = false;
  tokens.forEach((token, at) => {
    if (token === "\0") places.push(placeOf(tokens, at, brackets.at(-1)));
    else if (/^VALUES$/i.test(token)) afterValues = true;
    else if (token === "(" || token === "[") brackets.push(token);
    else if (token === ")" || token === "]" || token === "}") brackets.pop();
    else if (token === "{") {
      brackets.push(afterValues ? "data" : token);
      afterValues = false;
    }
  });
  return places;
}

function placeOf(tokens, at, bracket) {
  const [before = "", after = ""] = [tokens[at - 1], tokens[at + 1]];
  if (/^(?:LIMIT|OFFSET)$/i.test(before)) return "count";
  if (/^IN$/i.test(tokens[at - 2]) && before === "(" && after === ")") return "list";
  if (bracket === "data") return "data";
  // In a triple, only the subject and the predicate are directly followed by another term.
  const startsTriple = (bracket === "{" || bracket === "[") && STARTS_TERM.test(after);
  return startsTriple || BEFORE_IRI.test(before) ? "iri" : "term";
}

function write(value, place) {
  if (place === "count") {
    if (/^\d+$/.test(value)) return ` ${value} `;
    throw new TypeError(`LIMIT and OFFSET take a non-negative integer, not ${value}`);
  }
  if (Array.isArray(value) || value instanceof Set) {
    if (place === "list") return [...value].map(term).join(", ") || EMPTY_LIST;
    if (place === "data") return [...value].map(term).join(" ");
    throw new TypeError("a list of values can only stand alone in IN (...), or in VALUES { ... }");
  }
  // A literal has no meaning in this position, so a string that is an absolute IRI can only be meant as one.
  const isIri = place === "iri" && typeof value === "string" && /^[a-z][a-z\d+.-]*:/i.test(value) && !NOT_IN_IRIS.test(value);
  return term(isIri ? new Iri(value) : value);
}

// For each Date in a row, the binding that it was read from, which may have nanoseconds and a time zone.
const dateBindings = new WeakMap();

function term(value) {
  if (value instanceof Iri) return `<${value}>`;
  if (value instanceof Literal) {
    if (value.language) return `${quoted(value.value)}@${value.language}`;
    return value.datatype ? `${quoted(value.value)}^^<${value.datatype}>` : quoted(value.value);
  }
  if (value instanceof Date) {
    const binding = dateBindings.get(value);
    const isUnchanged = binding && Object.is(Date.parse(binding.value), value.getTime());
    return isUnchanged ? term(termOf(binding)) : typed(value.toISOString(), "dateTime");
  }
  switch (typeof value) {
    case "string":
      return quoted(value);
    case "boolean":
      return typed(value, "boolean");
    case "bigint":
      return typed(value, "integer");
    case "number":
      if (Number.isSafeInteger(value)) return typed(value, "integer");
      return typed(String(value).replace("Infinity", "INF"), "double");
  }
  if (value?.type === "bnode") throw new TypeError("SPARQL cannot refer to a blank node; find it by its properties");
  throw new TypeError(`${value} is no value for a query`);
}

const typed = (value, name) => `"${value}"^^<${XSD}${name}>`;
// Not \u0022 for a quote: SPARQL reads such escapes before it looks for the end of a string (19.2).
const ESCAPES = { '"': '\\"', "\\": "\\\\", "\n": "\\n", "\r": "\\r", "\t": "\\t" };
const quoted = text =>
  `"${text.replace(/["\\\x00-\x1f\x7f]/g, c => ESCAPES[c] ?? `\\u${c.charCodeAt(0).toString(16).padStart(4, "0")}`)}"`;

// Convert a binding to a JavaScript value. One without a counterpart, such as a time without a zone, becomes a string.
function valueOf(binding) {
  const { type, value, datatype = "" } = binding;
  if (type !== "literal" && type !== "typed-literal") return type === "bnode" ? `_:${value}` : value;
  if (!datatype.startsWith(XSD)) return value;
  if (INTEGERS.test(datatype) && /^[+-]?\d+$/.test(value)) {
    const number = Number(value);
    return Number.isSafeInteger(number) ? number : BigInt(value);
  }
  if (/#(decimal|double|float)$/.test(datatype)) {
    const number = Number(value.replace("INF", "Infinity"));
    return Number.isNaN(number) && value !== "NaN" ? value : number;
  }
  if (datatype === `${XSD}boolean`) return value === "true" || value === "1";
  if (/#dateTime(Stamp)?$/.test(datatype) && /(Z|[+-]\d\d:\d\d)$/.test(value)) {
    const date = new Date(value);
    dateBindings.set(date, binding);
    return date;
  }
  return value;
}

// Convert a binding to an Iri or a Literal. Blank nodes and triple terms stay as they are in SPARQL's JSON results.
function termOf(binding) {
  const { type, value, datatype, "xml:lang": language, "its:dir": direction } = binding;
  if (type === "uri") return new Iri(value);
  if (type !== "literal" && type !== "typed-literal") return { type, value };
  return new Literal(value, language ? { language: direction ? `${language}--${direction}` : language } : { datatype });
}

const mapValues = (object, convert) => Object.fromEntries(Object.entries(object).map(([name, value]) => [name, convert(value)]));

// The property is configurable because otherwise a proxy, as Vue and Svelte use them, may not wrap its value.
const rowOf = binding => Object.defineProperty(mapValues(binding, valueOf), BINDING, { value: binding, configurable: true });

const N_TRIPLES_TOKEN =
  /#.*|(<<\()|<([^>]*)>|_:([^\s<>")]*[^\s<>").])|"([^"\\]*(?:\\[^][^"\\]*)*)"(?:\^\^<([^>]*)>|@([a-z]+(?:-[a-z\d]+)*)(?:--(ltr|rtl))?)?/gi;
const UNESCAPES = { b: "\b", f: "\f", n: "\n", r: "\r", t: "\t" };
const unescaped = text =>
  text.replace(/\\(u[\dA-Fa-f]{4}|U[\dA-Fa-f]{8}|.)/g, (_, code) =>
    code.length > 1 ? String.fromCodePoint(parseInt(code.slice(1), 16)) : UNESCAPES[code] ?? code);

// Parse N-Triples into bindings of subject, predicate and object, in the form of SPARQL's JSON results.
function parseTriples(text) {
  const triples = [];
  const open = [[]]; // the terms of the current triple, then those of the triple terms nested in it
  for (const [, nested, iri, label, value, datatype, language, direction] of text.matchAll(N_TRIPLES_TOKEN)) {
    const terms = open.at(-1);
    if (nested) open.push([]);
    else if (iri !== undefined) terms.push({ type: "uri", value: unescaped(iri) });
    else if (label !== undefined) terms.push({ type: "bnode", value: label });
    else if (value !== undefined) {
      const tag = language && { "xml:lang": language, ...(direction && { "its:dir": direction }) };
      terms.push({ type: "literal", value: unescaped(value), ...(datatype && { datatype: unescaped(datatype) }), ...tag });
    }
    while (open.at(-1).length === 3) {
      const [subject, predicate, object] = open.at(-1).splice(0);
      if (open.length === 1) triples.push({ subject, predicate, object });
      else {
        open.pop();
        open.at(-1).push({ type: "triple", value: { subject, predicate, object } });
      }
    }
  }
  return triples;
}

// The results of one subscription: a bag, as rows can be there twice.
class Followed {
  constructor(query, listener, failed) {
    Object.assign(this, { query, listener, failed, spuid: undefined, sequence: 0, held: new Map(), heard: false });
  }

  take({ spuid, sequence, addedResults, removedResults }) {
    const added = addedResults.results?.bindings ?? [];
    let removed = removedResults.results?.bindings ?? [];
    // All results again: the broker could not resume, and what is different is the change
    if (sequence === 0) removed = [...this.bindings()];
    const net = new Map();
    for (const [bindings, sign] of [[removed, -1], [added, 1]]) {
      for (const binding of bindings) {
        const key = JSON.stringify(Object.keys(binding).sort().map(name => [name, binding[name]]));
        const entry = net.get(key) ?? { binding, times: 0 };
        entry.times += sign;
        net.set(key, entry);
      }
    }
    const change = { added: [], removed: [], first: !this.heard };
    for (const [key, { binding, times }] of net) {
      if (times === 0) continue;
      const there = (this.held.get(key)?.times ?? 0) + times;
      if (there > 0) this.held.set(key, { binding, times: there });
      else this.held.delete(key);
      const row = rowOf(binding);
      for (let n = Math.abs(times); n > 0; n--) (times > 0 ? change.added : change.removed).push(row);
    }
    Object.assign(this, { spuid, sequence });
    if (this.heard && !change.added.length && !change.removed.length) return;
    this.heard = true;
    Object.defineProperty(change, "rows", { get: () => [...this.bindings()].map(rowOf), enumerable: true });
    this.listener(change);
  }

  *bindings() {
    for (const { binding, times } of this.held.values()) for (let n = times; n > 0; n--) yield binding;
  }
}

export class Triplewire {
  #base;
  #token;
  #WebSocket;
  #socket;
  #followed = new Map(); // by alias
  #number = 0;
  #waitMs = FIRST_MS;
  #timer;
  #postponed = new Set(); // aliases to subscribe on the next retry: the broker was busy, or the token function failed
  #abandoned = new Set(); // spuids to unsubscribe on the next retry
  #refused = false; // the token, and no notification came since
  #isTokenFailing = false;
  #heartbeatMs;
  #heartbeat;
  #silentIntervals = 0;
  #pongIntervals = 1; // how many heartbeat intervals the client waits for a response to its ping

  constructor(url = globalThis.location?.origin ?? "http://localhost:8000", { token, WebSocket, heartbeatMs = HEARTBEAT_MS } = {}) {
    if (!(heartbeatMs >= 0 && heartbeatMs < 2 ** 31)) throw new RangeError("heartbeatMs must be from 0 to 2 ** 31 - 1");
    this.#base = String(url).replace(/\/$/, "");
    this.#token = token;
    this.#WebSocket = WebSocket ?? globalThis.WebSocket;
    this.#heartbeatMs = heartbeatMs;
  }

  // Return the rows of a query. The rows of CONSTRUCT and DESCRIBE have subject, predicate and object.
  async query(text) {
    const response = await this.#post("query", text, RESULT_FORMATS);
    if (/n-triples/i.test(response.headers.get("Content-Type"))) return parseTriples(await response.text()).map(rowOf);
    const results = await response.json();
    if (!("boolean" in results)) return results.results.bindings.map(rowOf);
    return [rowOf({ boolean: { type: "literal", value: String(results.boolean), datatype: `${XSD}boolean` } })];
  }

  async update(text) {
    const response = await this.#post("update", text, "application/json");
    await response.json(); // rejects if a proxy answered with a page of its own
  }

  // Calls the listener with the first results and with each change; returns what ends that.
  subscribe(query, listener, failed = error => console.error(error)) {
    const alias = `js${++this.#number}`;
    this.#followed.set(alias, new Followed(query, listener, failed));
    if (this.#socket?.readyState === 1) this.#ask(alias);
    else this.#connect();
    return () => this.#leave(alias);
  }

  // All rows of now, for whatever draws them.
  store(query, failed) {
    let rows = [];
    let end;
    const readers = new Set();
    const subscribe = reader => {
      const own = () => reader(rows); // each subscription by itself, even of one function
      readers.add(own);
      own();
      end ??= this.subscribe(query, change => {
        rows = change.rows;
        for (const each of [...readers]) each();
      }, failed);
      return () => {
        readers.delete(own);
        if (readers.size === 0) end = end?.();
      };
    };
    return { subscribe, getSnapshot: () => rows };
  }

  close() {
    this.#followed.clear();
    clearTimeout(this.#timer);
    this.#timer = undefined;
    this.#disconnect(1000);
  }

  async #post(operation, text, accept) {
    const token = await this.#bearer();
    const response = await fetch(`${this.#base}/${operation}`, {
      method: "POST",
      headers: { "Content-Type": `application/sparql-${operation}`, Accept: accept, ...(token && { Authorization: token }) },
      body: text,
    });
    if (response.ok) return response;
    const body = await response.text();
    let error = { error: "http_error", status_code: response.status, error_description: body.slice(0, 500) };
    try {
      error = { ...error, ...JSON.parse(body) };
    } catch {} // a proxy may answer with a page
    throw new BrokerError(error);
  }

  async #bearer() {
    const token = typeof this.#token === "function" ? await this.#token() : this.#token;
    return token && `Bearer ${token}`;
  }

  #connect() {
    if (this.#socket || this.#timer) return;
    const socket = (this.#socket = new this.#WebSocket(`${this.#base.replace(/^http/, "ws")}/subscribe`));
    socket.onopen = () => {
      if (socket !== this.#socket) return;
      this.#silentIntervals = 0;
      this.#postponed.clear();
      for (const alias of this.#followed.keys()) this.#ask(alias);
    };
    socket.onmessage = ({ data }) => {
      if (socket !== this.#socket) return;
      this.#silentIntervals = 0;
      this.#heard(JSON.parse(data));
    };
    // Node reports a refused connection by `error` alone, others by `close` as well.
    socket.onclose = socket.onerror = () => {
      if (socket === this.#socket) this.#reconnect();
    };
    this.#silentIntervals = 0;
    if (this.#heartbeatMs > 0) this.#heartbeat = setInterval(() => this.#checkConnection(), this.#heartbeatMs);
  }

  // Ping after a whole interval of silence, and reconnect if the silence lasts. Any message is a sign of life, including
  // the error with which SEPA and older brokers answer a ping.
  #checkConnection() {
    const intervals = this.#silentIntervals++;
    if (intervals === 1 && this.#socket.readyState === 1) this.#socket.send(PING);
    if (intervals <= this.#pongIntervals) return;
    // The response may be stuck behind a large message on a slow link, so the next connection gets more time.
    if (this.#socket.readyState === 1) this.#pongIntervals = Math.min(2 * this.#pongIntervals, MAX_PONG_INTERVALS);
    this.#reconnect();
  }

  // Give up the socket without waiting for the closing handshake, which a dead connection never completes.
  #disconnect(code) {
    const socket = this.#socket;
    this.#socket = undefined;
    clearInterval(this.#heartbeat);
    this.#postponed.clear();
    this.#abandoned.clear();
    socket?.close(code);
  }

  #reconnect() {
    this.#disconnect(CLOSE_RESUMABLE);
    if (this.#followed.size > 0) this.#later();
  }

  // Retry after a delay that grows each time, and is random so that clients do not retry in step.
  #later() {
    if (this.#timer) return;
    this.#timer = setTimeout(() => {
      this.#timer = undefined;
      this.#connect();
      const [aliases, spuids] = [[...this.#postponed], [...this.#abandoned]];
      this.#postponed.clear();
      this.#abandoned.clear();
      for (const alias of aliases) this.#ask(alias);
      for (const spuid of spuids) this.#goodbye(spuid);
    }, FIRST_MS + Math.random() * this.#waitMs);
    this.#waitMs = Math.min(2 * this.#waitMs, LONGEST_MS);
  }

  // Send the subscribe request of a subscription, with the position to resume from if it has one.
  async #ask(alias) {
    const socket = this.#socket;
    if (!this.#followed.has(alias)) return;
    if (this.#isTokenFailing && this.#timer) return void this.#postponed.add(alias);
    let authorization;
    try {
      authorization = await this.#bearer();
    } catch (error) {
      if (socket === this.#socket) this.#tokenFailed(alias, error);
      return;
    }
    this.#isTokenFailing = false;
    const followed = this.#followed.get(alias);
    if (!followed || socket !== this.#socket || socket.readyState !== 1) return;
    followed.isWaitingForToken = false;
    const resume = followed.spuid ? { spuid: followed.spuid, sequence: followed.sequence } : {};
    socket.send(JSON.stringify({ subscribe: { sparql: followed.query, alias, resume, ...(authorization && { authorization }) } }));
  }

  // Schedule a retry, and report the first failure of a series to the subscription.
  #tokenFailed(alias, error) {
    const followed = this.#followed.get(alias);
    if (!followed) return;
    this.#isTokenFailing = true;
    this.#postponed.add(alias);
    this.#later();
    if (followed.isWaitingForToken) return;
    followed.isWaitingForToken = true;
    followed.failed(new TokenError(error));
  }

  #leave(alias) {
    const followed = this.#followed.get(alias);
    this.#followed.delete(alias);
    if (this.#followed.size === 0) this.close();
    else if (followed?.spuid) this.#goodbye(followed.spuid);
  }

  async #goodbye(spuid) {
    const socket = this.#socket;
    let authorization;
    try {
      authorization = await this.#bearer();
    } catch {
      if (socket !== this.#socket || socket?.readyState !== 1) return;
      this.#abandoned.add(spuid);
      return this.#later();
    }
    if (this.#socket?.readyState !== 1) return;
    this.#socket.send(JSON.stringify({ unsubscribe: { spuid, ...(authorization && { authorization }) } }));
  }

  #aliasOf({ alias, spuid }) {
    if (this.#followed.has(alias)) return alias;
    for (const [name, followed] of this.#followed) if (spuid && followed.spuid === spuid) return name;
  }

  #heard(message) {
    const { notification } = message;
    const alias = this.#aliasOf(notification ?? message);
    if (notification) {
      if (!this.#timer) this.#waitMs = FIRST_MS; // not while another request is being retried
      this.#refused = false;
      // An answer to a subscribe whose caller has left meanwhile
      if (alias) this.#followed.get(alias).take(notification);
      else if (notification.sequence === 0) this.#goodbye(notification.spuid);
    } else if (message.error && alias) {
      this.#failed(alias, message);
    } else if (message.unsubscribed || message.error) {
      this.#pongIntervals = 1;
    }
  }

  #failed(alias, message) {
    const { status_code: status } = message;
    if (status === 401 && typeof this.#token === "function" && !this.#refused) {
      this.#refused = true; // it has run out: the next connection has another, and resumes
      this.#reconnect();
    } else if (BUSY.has(status) || BUSY.has(message.error)) {
      this.#postponed.add(alias);
      this.#later();
    } else {
      const { failed } = this.#followed.get(alias);
      this.#followed.delete(alias);
      if (this.#followed.size === 0) this.close();
      failed(new BrokerError(message));
    }
  }
}
