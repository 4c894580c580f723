/** A value in a row. IRIs, and literals without a JavaScript counterpart, are strings. */
export type Value = string | number | bigint | boolean | Date;

/** A row of results. Unbound variables are omitted. */
export type Row = Record<string, Value>;

/** A row of a client with `rows: "terms"`. Its members go back into `sparql` exactly as they are stored. */
export type TermRow = Record<string, Iri | Literal | BlankNode>;

/** A row of a client with `rows: "json"`, as in the SPARQL Query Results JSON Format. */
export type JsonRow = Record<string, { type: string; value: string; datatype?: string; "xml:lang"?: string }>;

/** The type of a row for each value of the option `rows`. */
export interface RowFormats {
  values: Row;
  terms: TermRow;
  json: JsonRow;
}

/**
 * - "loading": there are no results yet.
 * - "live": the rows are current.
 * - "behind": the rows may lack an update, because the broker evaluates the query in the background, or has lost its
 *   leader.
 * - "offline": the rows are the last known ones, and the client is retrying.
 * - "failed": the broker has refused or ended the subscription. If it has refused the login, the rows are cleared.
 */
export type Status = "loading" | "live" | "behind" | "offline" | "failed";

export interface LiveState<R = Row> {
  /** The results in the query's order. A row stays the same object until it changes. */
  readonly rows: readonly R[];
  readonly status: Status;
  /** Why the subscription has failed, or is being retried. */
  readonly error?: BrokerError;
}

/** The state of a query as a store. It is subscribed while it has readers. */
export interface LiveQuery<R = Row> {
  /** Call `reader` with the current state and each later one. Return a function that stops the calls. */
  subscribe(reader: (state: LiveState<R>) => void): () => void;
  getSnapshot(): LiveState<R>;
}

/** Parameters of the SPARQL protocol, such as `default-graph-uri` or `using-graph-uri`. */
export type ProtocolParameters = Record<string, string | readonly string[]>;

export interface SubscribeOptions {
  /** Receives a `TokenError`, or the error that has ended the subscription. The default logs the error. */
  failed?: (error: BrokerError) => void;
  onStatus?: (status: Status, error?: BrokerError) => void;
  parameters?: ProtocolParameters;
}

export interface QueryOptions {
  /** Cancels the query. The call then rejects with the signal's reason. */
  signal?: AbortSignal;
  parameters?: ProtocolParameters;
}

export interface UpdateOptions {
  /** An idempotency key of your own, with which you can repeat an update whose outcome is unknown. */
  key?: string;
  /** Withdraws the update if it has not been sent yet. The call then rejects with the signal's reason. */
  signal?: AbortSignal;
  parameters?: ProtocolParameters;
}

/** The effect of an update. A number is null if the broker does not know it, or does not tell this client. */
export interface Receipt {
  /** The numbers of quads, in the graphs that the client may read. */
  added: number | null;
  removed: number | null;
  notifications: number | null;
  /** The broker's warnings about mistakes in the updates of the same request, one on each line. */
  warning?: string;
}

/** The user as whom the broker knows a client. */
export interface Identity {
  /** The name of the login, or null without a login. */
  name: string | null;
  /** The IRI that named updates get as their `caller`, and the name of the user's own graph. Null if there is none. */
  caller: string | null;
  /** The groups in an identity provider's token. */
  groups: string[];
  scopes: string[];
}

/** An OAuth token response. The client caches its token, and replaces it before it expires. */
export interface TokenResponse {
  access_token: string;
  expires_in?: number;
}

type TokenResult = string | TokenResponse | null | undefined;

/** A bearer token, or a function that returns one. `refused` says that the broker has refused the last token. */
export type TokenSource = string | ((context: { refused: boolean }) => TokenResult | Promise<TokenResult>);

export interface Change<R = Row> {
  added: R[];
  removed: R[];
  /** All results after this change, in the query's order. Only valid until the next change arrives. */
  readonly rows: R[];
  /** Whether these are the initial results. */
  first: boolean;
  /** The names of the columns. */
  variables: string[];
  /** Whether `rows` follows an ORDER BY. Otherwise new rows come last. */
  ordered: boolean;
  /** The broker's warnings about mistakes in the query, one on each line. */
  warning?: string;
}

/** A store like `LiveQuery`, of the rows alone. */
export interface Store<R = Row> {
  subscribe(reader: (rows: R[]) => void): () => void;
  getSnapshot(): R[];
}

export interface Options<Format extends keyof RowFormats = "values"> {
  token?: TokenSource;
  /** What a row holds: JavaScript "values" (the default), exact RDF "terms", or SPARQL's "json". */
  rows?: Format;
  /** For how many milliseconds an update is retried, or a query after a proxy's 502, 503 or 504; 30,000 by default. */
  retryMs?: number;
  /** How many milliseconds a query or an update waits for one response; 120,000 by default. */
  timeoutMs?: number;
  /** The broker's section `[paths]`, if it differs from the default. */
  paths?: { query?: string; update?: string; subscribe?: string; token?: string };
  /** The function that sends HTTP requests, in place of the global one. */
  fetch?: (url: string, options: RequestInit) => Promise<Response>;
  /** The WebSocket class to use if there is no global one, such as `ws` for Node before 22. */
  WebSocket?: new (
    url: string,
  ) => unknown;
  /** Milliseconds of silence after which the client pings the broker; 10,000 by default. 0 turns all checks off. */
  heartbeatMs?: number;
}

/** An error response from the broker. */
export class BrokerError extends Error {
  readonly code: string;
  readonly status: number;
  /** The message without the code and the status. */
  readonly description: string;
  /** For an update: whether the broker may have applied it nevertheless. */
  readonly mayBeApplied?: boolean;
  /** For an update that validation has refused: the violations. */
  readonly results?: unknown[];
}

/** A subscription has lost its connection, or a request has got no response. Its `status` is 0. */
export class ConnectionLost extends BrokerError {}

/** The token function failed for a subscription, which is still active and is retried. Its `status` is 0. */
export class TokenError extends BrokerError {
  readonly cause: unknown;
}

/** A period of time. `from` is null if it has no beginning, and `to` is null if it still lasts. */
export interface Period {
  from: Date | null;
  to: Date | null;
}

/** The broker lacks the points of a part of the requested period. Its `status` is 0. */
export class HistoryIncomplete extends BrokerError {
  readonly periods: Period[];
}

/** The description of a history that a broker records. */
export interface History {
  name: string;
  query: string;
  /** The variables that identify a series of points. */
  key: string[];
  /** For each of those variables, the name of its column in the points. */
  keyColumns: string[];
  value: string;
  /** The times of the oldest and the newest point, or null if there are no points. */
  first: Date | null;
  last: Date | null;
  missing: Period[];
}

/** One key or several. A string matches an IRI or a literal's text. */
export type Keys = Value | Term | readonly (Value | Term)[] | ReadonlySet<Value | Term>;

export interface PointOptions {
  /** If the key has several variables, an object with the keys for any of them. */
  key?: Keys | Record<string, Keys>;
  /** The start of the period, inclusive. "newest-1h" counts from each key's newest point. */
  from?: Date | string;
  /** The end of the period, exclusive. */
  to?: Date | string;
  /** Read only this many of each key's newest points. */
  last?: number;
  /** Read only each key's last point at or before this time. */
  at?: Date | string;
  /** Aggregate the points of each interval of this length: milliseconds, or a duration such as "15m" or "P1M". */
  every?: number | string;
  /** The zone in which days start, and of times that have none. The default is UTC. */
  timezone?: string;
  /** Start weeks on Monday, and intervals of less than a day at local midnight. */
  align?: "calendar";
  /** With "end", a point counts for the interval that it ends, as suits an amount of rain. */
  closed?: "start" | "end";
  /** The aggregates to compute, such as `["sum", "increase"]`. Without `every`, they cover the whole period. */
  aggregates?: readonly string[];
  /** Carry the last earlier value into each interval, or into the period. */
  fill?: "previous";
  /** The longest time for which a value holds: milliseconds, a duration, or "none". The default is the history's. */
  maxHold?: number | string;
  /** For `increase`: whether the meters start again from zero, unlike lifetime totals. The default is the history's. */
  restarts?: boolean | "auto";
  /** A SELECT. Its columns that are named like the key's variables choose the keys, and the others label the rows. */
  keys?: string;
  /** Combine the aggregates of the keys that have the same labels. */
  combine?: "sum" | "mean" | "min" | "max";
  /** What to sort the rows by first. The default is the key. */
  order?: "key" | "time";
  /** Called if the broker lacks points, instead of rejecting with `HistoryIncomplete`. */
  onMissing?: (periods: Period[]) => void;
}

export class Iri {
  constructor(value: string);
  readonly value: string;
  equals(other: unknown): boolean;
}

/** A literal with an exact lexical form. The datatype is an IRI, or a name such as `xsd:decimal`. */
export class Literal {
  constructor(value: string | number | bigint, options?: { datatype?: string | Iri; language?: string });
  readonly value: string;
  readonly datatype?: string;
  readonly language?: string;
  /** Return whether `other` is the same RDF term. The case of a language tag does not matter. */
  equals(other: unknown): boolean;
  /** Return the number, boolean or Date that the literal stands for, or else its text. */
  toValue(): Value;
}

/** A blank node or a triple term, as in SPARQL's JSON results. `sparql` throws a TypeError for it. */
export interface OtherTerm {
  readonly type: "bnode" | "triple";
  readonly value: unknown;
}

export interface BlankNode extends OtherTerm {
  readonly type: "bnode";
  readonly value: string;
}

/** A term of the RDF/JS data model. */
export interface RdfJsTerm {
  readonly termType: string;
  readonly value: string;
  equals(other: never): boolean;
}

declare const fragmentBrand: unique symbol;

/** A part of a query or update, for use in another template. */
export interface Fragment {
  readonly [fragmentBrand]: true;
}

export type Term = Iri | Literal | OtherTerm;

/** Return the exact terms of a row, to use them in `sparql`. Throws a TypeError for a copy of a row. */
export function termsOf<R extends object>(row: R): { [Name in keyof R]: Term };

type SingleValue = Value | Term | RdfJsTerm;
export type TemplateValue = SingleValue | Fragment | readonly SingleValue[] | ReadonlySet<SingleValue>;

/**
 * Build a query or update in which no value can change the syntax. Arrays and sets are for IN and VALUES. A value inside
 * quotes or an IRI throws a TypeError. So does a plain value that may have come from a row, in which it stood for
 * another term: use `termsOf`, `Iri` or `Literal` then.
 */
export function sparql(texts: TemplateStringsArray, ...values: TemplateValue[]): string;
export namespace sparql {
  /** Build a part for another template. The result of `sparql` itself is a string, and would become a literal. */
  function fragment(texts: TemplateStringsArray, ...values: TemplateValue[]): Fragment;
  /** Join fragments or values, by default with spaces. */
  function join(parts: Iterable<SingleValue | Fragment>, separator?: Fragment): Fragment;
}

declare const rowFormat: unique symbol;

export class Triplewire<Format extends keyof RowFormats = "values"> {
  readonly [rowFormat]?: Format;
  /** Create a client for the broker at an HTTP URL. In a browser, the default is the page's origin. */
  constructor(url?: string | URL, options?: Options<Format>);
  /** A store of the number of updates that are neither applied nor rejected. */
  readonly unsaved: { subscribe(reader: (count: number) => void): () => void; getSnapshot(): number };
  /** Return the rows of a query. The rows of CONSTRUCT and DESCRIBE have `subject`, `predicate` and `object`. */
  query<R = RowFormats[Format]>(text: string, options?: QueryOptions): Promise<R[]>;
  /** Return the answer of an ASK query. */
  ask(text: string, options?: QueryOptions): Promise<boolean>;
  /** Apply an update once, after this client's earlier ones. Resolve when this client's live rows include it. */
  // biome-ignore lint/suspicious/noConfusingVoidType: the result stays assignable to Promise<void>, as in version 0.4
  update(text: string, options?: UpdateOptions): Promise<Receipt & void>;
  /**
   * Like `update`, but run a named update of the broker. A string can also stand for an IRI, a number or a time. If the
   * update refuses the call, the BrokerError has the code "refused", and the reason as its `description`.
   */
  run(
    name: string,
    values?: Record<string, SingleValue | readonly SingleValue[] | ReadonlySet<SingleValue> | null | undefined>,
    options?: Omit<UpdateOptions, "parameters">,
  ): Promise<Receipt>;
  /** Return the name and the IRI under which the broker knows the current user. */
  whoami(): Promise<Identity>;
  /** Return the histories that the broker records and the client may read. */
  histories(): Promise<History[]>;
  /** Return points of a history, with `key`, `time` and `value`, or with aggregates in place of `value`. */
  points<R = RowFormats[Format]>(name: string, options?: PointOptions): Promise<R[]>;
  /** Call `listener` with the initial results and each change. Return a function that unsubscribes. */
  subscribe<R = RowFormats[Format]>(
    query: string,
    listener: (change: Change<R>) => void,
    options?: SubscribeOptions | SubscribeOptions["failed"],
  ): () => void;
  /** Return a store of a query's rows and status. While it loads, it has the rows of `previous`. */
  live<R = RowFormats[Format]>(
    query: string,
    options?: { previous?: LiveQuery<R> | null; parameters?: ProtocolParameters },
  ): LiveQuery<R>;
  store<R = RowFormats[Format]>(query: string, failed?: (error: BrokerError) => void): Store<R>;
  /** Change to a client that is registered at the broker, and keep its token fresh. Reject if the secret is wrong. */
  logIn(clientId: string, secret: string): Promise<void>;
  /** Continue without a token. */
  logOut(): void;
  /** Change the user. All subscriptions lose their rows at once, and start again. */
  setToken(token: TokenSource | undefined): void;
  /** Present the token function's current token, or new cookies, to the broker. Retry failed live queries. */
  refreshToken(): void;
  /** End all subscriptions. Queued updates are still sent. */
  close(): void;
}
