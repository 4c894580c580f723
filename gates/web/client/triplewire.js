// A Triplewire client for browsers and Node, in one module without dependencies.
//
//   const broker = new Triplewire("http://localhost:8000");
//   const rooms = broker.store("SELECT ?room ?t { ?room <http://example.org/temperature> ?t }");
//   useSyncExternalStore(rooms.subscribe, rooms.getSnapshot)      // React; in Svelte it is $rooms

const XSD = "http://www.w3.org/2001/XMLSchema#";
const INTEGER_DATATYPE = /#(integer|long|int|short|byte|unsigned\w+|(non)?(positive|negative)Integer)$/i;
const INITIAL_RETRY_MS = 100;
const MAX_RETRY_MS = 30_000;
const HEARTBEAT_MS = 15_000;
const MAX_PONG_INTERVALS = 16;
// A script cannot send ping frames, but every broker answers a request to unsubscribe.
const PING = JSON.stringify({ unsubscribe: { spuid: "urn:triplewire:ping" } });
// Oxigraph evaluates `?s NOT IN ()` to an error if ?s is an IRI, so an empty list gets a member that matches nothing.
const EMPTY_LIST = "<urn:triplewire:empty-list>";
const CLOSE_RESUMABLE = 4000; // after the close code 1000, the broker would forget the subscriptions
const RESULT_FORMATS = "application/sparql-results+json, application/n-triples;q=0.9";
const POINTS_PER_PAGE = 10_000;
const POINT_OPTIONS = [
  "key",
  "from",
  "to",
  "last",
  "at",
  "every",
  "timezone",
  "align",
  "aggregates",
  "fill",
  "keys",
  "combine",
  "order",
  "onMissing",
];
const INVALID_IRI_CHARACTER = /[<>"{}|^`\\\x00-\x20]/;
const BINDING = Symbol("binding"); // the hidden property of a row that holds its terms
// Statuses and error codes. The codes are needed because the broker may send them with SEPA's status 500.
const RETRYABLE_ERRORS = new Set([429, 503, 504, "too_many_requests", "overloaded", "shutting_down", "timeout"]);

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

// The broker lacks the points of a part of the requested period.
export class HistoryIncomplete extends BrokerError {
  constructor(name, periods) {
    const texts = periods.map(({ from, to }) => `${from?.toISOString() ?? ".."}/${to?.toISOString() ?? ".."}`);
    const description = `this broker lacks the points of ${name} for ${texts.join(", ")}`;
    super({ error: "history_incomplete", status_code: 0, error_description: description });
    this.periods = periods;
  }
}

export class Iri {
  constructor(value) {
    if (INVALID_IRI_CHARACTER.test(value)) throw new TypeError(`${JSON.stringify(value)} is not an IRI`);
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
  return mapValues(row[BINDING], bindingToTerm);
}

// Build a query or update in which no value can change the syntax:  sparql`INSERT DATA { ${new Iri(room)} ex:t ${21.5} }`
export function sparql(texts, ...values) {
  const positions = classifyPositions(texts);
  return texts.reduce(
    (result, text, index) => `${result}${serializeValue(values[index - 1], positions[index - 1])}${text}`,
  );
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
  ]
    .map(pattern => pattern.source)
    .join("|"),
  "g",
);
const STARTS_TERM = /^(?:[\0?$"'[(^+\d-]|<.|(?:a|true|false|!)$)|:/;
const BEFORE_IRI = /^(?:GRAPH|FROM|NAMED|WITH|USING|DESCRIBE)$/i;

// Classify the position of each value in a template: "count", "list" (of IN), "data" (of VALUES), "iri" or "term".
function classifyPositions(texts) {
  const template = texts.map(text => text.replaceAll("\0", " ")).join("\0");
  const tokens = (template.match(TOKEN) ?? []).filter(token => token[0] !== "#");
  const positions = [];
  const brackets = []; // the open brackets; "data" is the brace of VALUES
  let isAfterValues = false;
  tokens.forEach((token, index) => {
    if (token === "\0") positions.push(classifyPosition(tokens, index, brackets.at(-1)));
    else if (/^VALUES$/i.test(token)) isAfterValues = true;
    else if (token === "(" || token === "[") brackets.push(token);
    else if (token === ")" || token === "]" || token === "}") brackets.pop();
    else if (token === "{") {
      brackets.push(isAfterValues ? "data" : token);
      isAfterValues = false;
    }
  });
  return positions;
}

function classifyPosition(tokens, index, bracket) {
  const [before = "", after = ""] = [tokens[index - 1], tokens[index + 1]];
  if (/^(?:LIMIT|OFFSET)$/i.test(before)) return "count";
  if (/^IN$/i.test(tokens[index - 2]) && before === "(" && after === ")") return "list";
  if (bracket === "data") return "data";
  // In a triple, only the subject and the predicate are directly followed by another term.
  const startsTriple = (bracket === "{" || bracket === "[") && STARTS_TERM.test(after);
  return startsTriple || BEFORE_IRI.test(before) ? "iri" : "term";
}

function serializeValue(value, position) {
  if (position === "count") {
    if (/^\d+$/.test(value)) return ` ${value} `;
    throw new TypeError(`LIMIT and OFFSET take a non-negative integer, not ${value}`);
  }
  if (Array.isArray(value) || value instanceof Set) {
    if (position === "list") return [...value].map(serializeTerm).join(", ") || EMPTY_LIST;
    if (position === "data") return [...value].map(serializeTerm).join(" ");
    throw new TypeError("a list of values is only allowed as the whole content of IN (...), or in VALUES { ... }");
  }
  // A literal has no meaning in this position, so a string that is an absolute IRI can only be meant as one.
  const isIri =
    position === "iri" &&
    typeof value === "string" &&
    /^[a-z][a-z\d+.-]*:/i.test(value) &&
    !INVALID_IRI_CHARACTER.test(value);
  return serializeTerm(isIri ? new Iri(value) : value);
}

// For each Date in a row, the binding that it was read from, which may have nanoseconds and a time zone.
const dateBindings = new WeakMap();

function serializeTerm(value) {
  if (value instanceof Iri) return `<${value}>`;
  if (value instanceof Literal) {
    if (value.language) return `${quoteString(value.value)}@${value.language}`;
    return value.datatype ? `${quoteString(value.value)}^^<${value.datatype}>` : quoteString(value.value);
  }
  if (value instanceof Date) {
    const binding = dateBindings.get(value);
    const isUnchanged = binding && Object.is(Date.parse(binding.value), value.getTime());
    return isUnchanged ? serializeTerm(bindingToTerm(binding)) : typedLiteral(value.toISOString(), "dateTime");
  }
  switch (typeof value) {
    case "string":
      return quoteString(value);
    case "boolean":
      return typedLiteral(value, "boolean");
    case "bigint":
      return typedLiteral(value, "integer");
    case "number":
      if (Number.isSafeInteger(value)) return typedLiteral(value, "integer");
      return typedLiteral(String(value).replace("Infinity", "INF"), "double");
  }
  if (value?.type === "bnode") throw new TypeError("SPARQL cannot refer to a blank node; find it by its properties");
  throw new TypeError(`${value} cannot be used as a value in SPARQL`);
}

const typedLiteral = (value, name) => `"${value}"^^<${XSD}${name}>`;
// Not \u0022 for a quote: SPARQL reads such escapes before it looks for the end of a string (19.2).
const ESCAPES = { '"': '\\"', "\\": "\\\\", "\n": "\\n", "\r": "\\r", "\t": "\\t" };
const quoteString = text =>
  `"${text.replace(/["\\\x00-\x1f\x7f]/g, char => ESCAPES[char] ?? `\\u${char.charCodeAt(0).toString(16).padStart(4, "0")}`)}"`;

// Convert a binding to a JavaScript value. One without a counterpart, such as a time without a zone, becomes a string.
function bindingToValue(binding) {
  const { type, value, datatype = "" } = binding;
  if (type !== "literal" && type !== "typed-literal") return type === "bnode" ? `_:${value}` : value;
  if (!datatype.startsWith(XSD)) return value;
  if (INTEGER_DATATYPE.test(datatype) && /^[+-]?\d+$/.test(value)) {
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
function bindingToTerm(binding) {
  const { type, value, datatype, "xml:lang": language, "its:dir": direction } = binding;
  if (type === "uri") return new Iri(value);
  if (type !== "literal" && type !== "typed-literal") return { type, value };
  return new Literal(value, language ? { language: direction ? `${language}--${direction}` : language } : { datatype });
}

const mapValues = (object, convert) =>
  Object.fromEntries(Object.entries(object).map(([name, value]) => [name, convert(value)]));

// The property is configurable because otherwise a proxy, as Vue and Svelte use them, may not wrap its value.
const bindingToRow = binding =>
  Object.defineProperty(mapValues(binding, bindingToValue), BINDING, { value: binding, configurable: true });

const N_TRIPLES_TOKEN =
  /#.*|(<<\()|<([^>]*)>|_:([^\s<>")]*[^\s<>").])|"([^"\\]*(?:\\[^][^"\\]*)*)"(?:\^\^<([^>]*)>|@([a-z]+(?:-[a-z\d]+)*)(?:--(ltr|rtl))?)?/gi;
const UNESCAPES = { b: "\b", f: "\f", n: "\n", r: "\r", t: "\t" };
const unescapeString = text =>
  text.replace(/\\(u[\dA-Fa-f]{4}|U[\dA-Fa-f]{8}|.)/g, (_, code) =>
    code.length > 1 ? String.fromCodePoint(parseInt(code.slice(1), 16)) : (UNESCAPES[code] ?? code),
  );

// Parse N-Triples into bindings of subject, predicate and object, in the form of SPARQL's JSON results.
function parseTriples(text) {
  const triples = [];
  const openTriples = [[]]; // the terms of the current triple, then those of the triple terms nested in it
  for (const [, nested, iri, label, value, datatype, language, direction] of text.matchAll(N_TRIPLES_TOKEN)) {
    const terms = openTriples.at(-1);
    if (nested) openTriples.push([]);
    else if (iri !== undefined) terms.push({ type: "uri", value: unescapeString(iri) });
    else if (label !== undefined) terms.push({ type: "bnode", value: label });
    else if (value !== undefined) {
      const tag = language && { "xml:lang": language, ...(direction && { "its:dir": direction }) };
      terms.push({
        type: "literal",
        value: unescapeString(value),
        ...(datatype && { datatype: unescapeString(datatype) }),
        ...tag,
      });
    }
    while (openTriples.at(-1).length === 3) {
      const [subject, predicate, object] = openTriples.at(-1).splice(0);
      if (openTriples.length === 1) triples.push({ subject, predicate, object });
      else {
        openTriples.pop();
        openTriples.at(-1).push({ type: "triple", value: { subject, predicate, object } });
      }
    }
  }
  return triples;
}

const parseTime = text => (text && text !== ".." ? new Date(text) : null);
const parsePeriod = (from, to) => ({ from: parseTime(from), to: parseTime(to) });

// Write one key of a history, or several. A string is bare text, which matches an IRI or a literal.
function serializeKeys(keys) {
  const list = Array.isArray(keys) || keys instanceof Set ? [...keys] : [keys];
  if (list.length === 0) return [EMPTY_LIST]; // a request without a key would select all keys
  return list.map(key => (typeof key === "string" && /^[^<"]/.test(key) ? key : serializeTerm(key)));
}

// Convert an option of `points` to pairs of a parameter's name and its value.
function serializePointOption([name, value]) {
  // The broker ignores unknown parameters, and would return other points than the caller wants.
  if (!POINT_OPTIONS.includes(name)) throw new TypeError(`${name} is not one of ${POINT_OPTIONS.join(", ")}`);
  if (value === undefined || value === null || name === "onMissing") return [];
  if (name === "key") {
    if (Object.getPrototypeOf(value) !== Object.prototype) return serializeKeys(value).map(key => [name, key]);
    return Object.entries(value).flatMap(([variable, keys]) =>
      serializeKeys(keys).map(key => [`key_${variable}`, key]),
    );
  }
  if (name === "aggregates" && typeof value !== "string") return [[name, [...value].join(",")]];
  if (name === "every" && typeof value === "number") return [[name, `PT${value / 1000}S`]];
  // The term of a point's time has the microseconds that its Date lacks.
  return [[name, value instanceof Date ? serializeTerm(value).split('"')[1] : value]];
}

// The state of one subscription. Its results are a bag, in which a row can occur more than once.
class SubscriptionState {
  constructor(query, listener, onError) {
    Object.assign(this, {
      query,
      listener,
      onError,
      spuid: undefined,
      sequence: 0,
      rowsByKey: new Map(),
      hasResults: false,
    });
  }

  // Apply a notification to the results, and call the listener with the net change.
  applyNotification({ spuid, sequence, addedResults, removedResults }) {
    const added = addedResults.results?.bindings ?? [];
    let removed = removedResults.results?.bindings ?? [];
    // Initial results replace all rows. After a failed resume, the listener therefore gets only the difference.
    if (sequence === 0) removed = [...this.bindings()];
    const netCounts = new Map();
    for (const [bindings, sign] of [
      [removed, -1],
      [added, 1],
    ]) {
      for (const binding of bindings) {
        const key = JSON.stringify(
          Object.keys(binding)
            .sort()
            .map(name => [name, binding[name]]),
        );
        const entry = netCounts.get(key) ?? { binding, count: 0 };
        entry.count += sign;
        netCounts.set(key, entry);
      }
    }
    const change = { added: [], removed: [], first: !this.hasResults };
    for (const [key, { binding, count }] of netCounts) {
      if (count === 0) continue;
      const newCount = (this.rowsByKey.get(key)?.count ?? 0) + count;
      if (newCount > 0) this.rowsByKey.set(key, { binding, count: newCount });
      else this.rowsByKey.delete(key);
      const row = bindingToRow(binding);
      for (let n = Math.abs(count); n > 0; n--) (count > 0 ? change.added : change.removed).push(row);
    }
    Object.assign(this, { spuid, sequence });
    if (this.hasResults && !change.added.length && !change.removed.length) return;
    this.hasResults = true;
    Object.defineProperty(change, "rows", { get: () => [...this.bindings()].map(bindingToRow), enumerable: true });
    this.listener(change);
  }

  *bindings() {
    for (const { binding, count } of this.rowsByKey.values()) for (let n = count; n > 0; n--) yield binding;
  }
}

export class Triplewire {
  #baseUrl;
  #token;
  #WebSocket;
  #socket;
  #subscriptions = new Map(); // by alias
  #aliasCounter = 0;
  #retryMs = INITIAL_RETRY_MS;
  #retryTimer;
  #pendingSubscribes = new Set(); // aliases to subscribe on the next retry: the broker was busy, or the token function failed
  #pendingUnsubscribes = new Set(); // spuids to unsubscribe on the next retry
  #wasTokenRejected = false; // since the last notification
  #isTokenFailing = false;
  #heartbeatMs;
  #heartbeatTimer;
  #silentIntervals = 0;
  #pongIntervals = 1; // how many heartbeat intervals the client waits for a response to its ping

  constructor(
    url = globalThis.location?.origin ?? "http://localhost:8000",
    { token, WebSocket, heartbeatMs = HEARTBEAT_MS } = {},
  ) {
    if (!(heartbeatMs >= 0 && heartbeatMs < 2 ** 31)) throw new RangeError("heartbeatMs must be from 0 to 2 ** 31 - 1");
    this.#baseUrl = String(url).replace(/\/$/, "");
    this.#token = token;
    this.#WebSocket = WebSocket ?? globalThis.WebSocket;
    this.#heartbeatMs = heartbeatMs;
  }

  // Return the rows of a query. The rows of CONSTRUCT and DESCRIBE have subject, predicate and object.
  async query(text) {
    const response = await this.#post("query", text, RESULT_FORMATS);
    if (/n-triples/i.test(response.headers.get("Content-Type")))
      return parseTriples(await response.text()).map(bindingToRow);
    const results = await response.json();
    if (!("boolean" in results)) return results.results.bindings.map(bindingToRow);
    return [bindingToRow({ boolean: { type: "literal", value: String(results.boolean), datatype: `${XSD}boolean` } })];
  }

  async update(text) {
    const response = await this.#post("update", text, "application/json");
    await response.json(); // rejects if a proxy answered with a page of its own
  }

  // Return the descriptions of the histories that the client may read.
  async histories() {
    const { histories } = await (await this.#fetch("history", { Accept: "application/json" })).json();
    return histories.map(({ name, query, key, key_columns: keyColumns, value, first, last, missing }) => ({
      name,
      query,
      key,
      keyColumns,
      value,
      first: parseTime(first),
      last: parseTime(last),
      missing: missing.map(({ from, to }) => parsePeriod(from, to)),
    }));
  }

  // Return points of a history as rows, by default ordered by key and then by time.
  async points(name, options = {}) {
    if (!/^[\w-]+$/.test(name)) throw new TypeError(`${JSON.stringify(name)} is not the name of a history`);
    const parameters = new URLSearchParams(Object.entries(options).flatMap(serializePointOption));
    if (!options.combine && options.order !== "time") parameters.set("limit", POINTS_PER_PAGE); // those have no pages
    const rows = [];
    const missing = new Set();
    for (;;) {
      const headers = { Accept: RESULT_FORMATS };
      const response = await (parameters.has("keys") // a query can be too long for a URL
        ? this.#fetch(`history/${name}/query`, headers, { method: "POST", body: parameters })
        : this.#fetch(`history/${name}?${parameters}`, headers));
      for (const binding of (await response.json()).results.bindings) rows.push(bindingToRow(binding));
      for (const period of response.headers.get("Triplewire-Missing")?.split(",") ?? []) missing.add(period.trim());
      const page = response.headers.get("Triplewire-Next-Page");
      if (!page || (missing.size > 0 && !options.onMissing)) break;
      parameters.set("page", page);
    }
    if (missing.size > 0) {
      const periods = [...missing].map(period => parsePeriod(...period.split("/")));
      if (!options.onMissing) throw new HistoryIncomplete(name, periods);
      options.onMissing(periods);
    }
    return rows;
  }

  // Call the listener with the initial results and with each change. Return a function that unsubscribes.
  subscribe(query, listener, failed = error => console.error(error)) {
    const alias = `js${++this.#aliasCounter}`;
    this.#subscriptions.set(alias, new SubscriptionState(query, listener, failed));
    if (this.#socket?.readyState === 1) this.#sendSubscribe(alias);
    else this.#connect();
    return () => this.#unsubscribe(alias);
  }

  // Return a store with the current rows of a query. It is subscribed while it has readers.
  store(query, failed) {
    let rows = [];
    let unsubscribe;
    const readers = new Set();
    const subscribe = reader => {
      const notify = () => reader(rows); // a new function, so that the same reader can subscribe twice
      readers.add(notify);
      notify();
      unsubscribe ??= this.subscribe(
        query,
        change => {
          rows = change.rows;
          for (const notifyReader of [...readers]) notifyReader();
        },
        failed,
      );
      return () => {
        readers.delete(notify);
        if (readers.size === 0) unsubscribe = unsubscribe?.();
      };
    };
    return { subscribe, getSnapshot: () => rows };
  }

  close() {
    this.#subscriptions.clear();
    clearTimeout(this.#retryTimer);
    this.#retryTimer = undefined;
    this.#disconnect(1000);
  }

  #post(operation, text, accept) {
    const headers = { "Content-Type": `application/sparql-${operation}`, Accept: accept };
    return this.#fetch(operation, headers, { method: "POST", body: text });
  }

  async #fetch(path, headers, request) {
    const token = await this.#getAuthorization();
    const response = await fetch(`${this.#baseUrl}/${path}`, {
      ...request,
      headers: { ...headers, ...(token && { Authorization: token }) },
    });
    if (response.ok) return response;
    const body = await response.text();
    let error = { error: "http_error", status_code: response.status, error_description: body.slice(0, 500) };
    try {
      error = { ...error, ...JSON.parse(body) };
    } catch {} // a proxy may answer with a page
    throw new BrokerError(error);
  }

  async #getAuthorization() {
    const token = typeof this.#token === "function" ? await this.#token() : this.#token;
    return token && `Bearer ${token}`;
  }

  #connect() {
    if (this.#socket || this.#retryTimer) return;
    const socket = (this.#socket = new this.#WebSocket(`${this.#baseUrl.replace(/^http/, "ws")}/subscribe`));
    socket.onopen = () => {
      if (socket !== this.#socket) return;
      this.#silentIntervals = 0;
      this.#pendingSubscribes.clear();
      for (const alias of this.#subscriptions.keys()) this.#sendSubscribe(alias);
    };
    socket.onmessage = ({ data }) => {
      if (socket !== this.#socket) return;
      this.#silentIntervals = 0;
      this.#handleMessage(JSON.parse(data));
    };
    // Node reports a refused connection by `error` alone, others by `close` as well.
    socket.onclose = socket.onerror = () => {
      if (socket === this.#socket) this.#reconnect();
    };
    this.#silentIntervals = 0;
    if (this.#heartbeatMs > 0) this.#heartbeatTimer = setInterval(() => this.#checkConnection(), this.#heartbeatMs);
  }

  // Ping after a whole interval of silence, and reconnect if the silence lasts. Any message ends the silence, including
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
    clearInterval(this.#heartbeatTimer);
    this.#pendingSubscribes.clear();
    this.#pendingUnsubscribes.clear();
    socket?.close(code);
  }

  #reconnect() {
    this.#disconnect(CLOSE_RESUMABLE);
    if (this.#subscriptions.size > 0) this.#scheduleRetry();
  }

  // Retry after a delay that grows each time, and is random so that clients do not retry in step.
  #scheduleRetry() {
    if (this.#retryTimer) return;
    this.#retryTimer = setTimeout(
      () => {
        this.#retryTimer = undefined;
        this.#connect();
        const [aliases, spuids] = [[...this.#pendingSubscribes], [...this.#pendingUnsubscribes]];
        this.#pendingSubscribes.clear();
        this.#pendingUnsubscribes.clear();
        for (const alias of aliases) this.#sendSubscribe(alias);
        for (const spuid of spuids) this.#sendUnsubscribe(spuid);
      },
      INITIAL_RETRY_MS + Math.random() * this.#retryMs,
    );
    this.#retryMs = Math.min(2 * this.#retryMs, MAX_RETRY_MS);
  }

  // Send the subscribe request of a subscription, with the position to resume from if it has one.
  async #sendSubscribe(alias) {
    const socket = this.#socket;
    if (!this.#subscriptions.has(alias)) return;
    if (this.#isTokenFailing && this.#retryTimer) return void this.#pendingSubscribes.add(alias);
    let authorization;
    try {
      authorization = await this.#getAuthorization();
    } catch (error) {
      if (socket === this.#socket) this.#handleTokenFailure(alias, error);
      return;
    }
    this.#isTokenFailing = false;
    const subscription = this.#subscriptions.get(alias);
    if (!subscription || socket !== this.#socket || socket.readyState !== 1) return;
    subscription.isWaitingForToken = false;
    const resume = subscription.spuid ? { spuid: subscription.spuid, sequence: subscription.sequence } : {};
    socket.send(
      JSON.stringify({
        subscribe: { sparql: subscription.query, alias, resume, ...(authorization && { authorization }) },
      }),
    );
  }

  // Schedule a retry, and report the first failure of a series to the subscription.
  #handleTokenFailure(alias, error) {
    const subscription = this.#subscriptions.get(alias);
    if (!subscription) return;
    this.#isTokenFailing = true;
    this.#pendingSubscribes.add(alias);
    this.#scheduleRetry();
    if (subscription.isWaitingForToken) return;
    subscription.isWaitingForToken = true;
    subscription.onError(new TokenError(error));
  }

  #unsubscribe(alias) {
    const subscription = this.#subscriptions.get(alias);
    this.#subscriptions.delete(alias);
    if (this.#subscriptions.size === 0) this.close();
    else if (subscription?.spuid) this.#sendUnsubscribe(subscription.spuid);
  }

  async #sendUnsubscribe(spuid) {
    const socket = this.#socket;
    let authorization;
    try {
      authorization = await this.#getAuthorization();
    } catch {
      if (socket !== this.#socket || socket?.readyState !== 1) return;
      this.#pendingUnsubscribes.add(spuid);
      return this.#scheduleRetry();
    }
    if (this.#socket?.readyState !== 1) return;
    this.#socket.send(JSON.stringify({ unsubscribe: { spuid, ...(authorization && { authorization }) } }));
  }

  #findAlias({ alias, spuid }) {
    if (this.#subscriptions.has(alias)) return alias;
    for (const [name, subscription] of this.#subscriptions) if (spuid && subscription.spuid === spuid) return name;
  }

  #handleMessage(message) {
    const { notification } = message;
    const alias = this.#findAlias(notification ?? message);
    if (notification) {
      if (!this.#retryTimer) this.#retryMs = INITIAL_RETRY_MS; // not while another request is being retried
      this.#wasTokenRejected = false;
      // Initial results without an alias belong to a subscription that the caller has ended in the meantime.
      if (alias) this.#subscriptions.get(alias).applyNotification(notification);
      else if (notification.sequence === 0) this.#sendUnsubscribe(notification.spuid);
    } else if (message.error && alias) {
      this.#handleError(alias, message);
    } else if (message.unsubscribed || message.error) {
      this.#pongIntervals = 1;
    }
  }

  #handleError(alias, message) {
    const { status_code: status } = message;
    if (status === 401 && typeof this.#token === "function" && !this.#wasTokenRejected) {
      this.#wasTokenRejected = true; // probably expired, so get a new token and resume on a new connection
      this.#reconnect();
    } else if (RETRYABLE_ERRORS.has(status) || RETRYABLE_ERRORS.has(message.error)) {
      this.#pendingSubscribes.add(alias);
      this.#scheduleRetry();
    } else {
      const { onError } = this.#subscriptions.get(alias);
      this.#subscriptions.delete(alias);
      if (this.#subscriptions.size === 0) this.close();
      onError(new BrokerError(message));
    }
  }
}
