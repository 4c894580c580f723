/** A value in a row. IRIs, and literals without a JavaScript counterpart, are strings. */
export type Value = string | number | bigint | boolean | Date;

/** A row of results. Unbound variables are omitted. */
export type Row = Record<string, Value>;

export interface Change<R = Row> {
  added: R[];
  removed: R[];
  /** All results after this change. Only valid until the next change arrives. */
  readonly rows: R[];
  /** Whether these are the initial results. */
  first: boolean;
}

/** Live results that work with React's `useSyncExternalStore` and as a Svelte store. */
export interface Store<R = Row> {
  subscribe(reader: (rows: R[]) => void): () => void;
  getSnapshot(): R[];
}

export interface Options {
  /** A bearer token, or a function that returns one for each request. */
  token?: string | (() => string | Promise<string>);
  /** The WebSocket class to use if there is no global one, such as `ws` for Node before 22. */
  WebSocket?: new (
    url: string,
  ) => unknown;
  /** Milliseconds of silence after which the client pings the broker; 15,000 by default, and 0 for never. */
  heartbeatMs?: number;
}

/** An error response from the broker. */
export class BrokerError extends Error {
  readonly code: string;
  readonly status: number;
}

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
  /** The start of the period, inclusive. */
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
  /** The aggregates to compute, such as `["sum", "increase"]`. Without `every`, they cover the whole period. */
  aggregates?: readonly string[];
  /** Carry the last earlier value into each interval, or into the period. */
  fill?: "previous";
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
}

/** A literal with an exact lexical form. The datatype is an IRI, or a name such as `xsd:decimal`. */
export class Literal {
  constructor(value: string | number | bigint, options?: { datatype?: string | Iri; language?: string });
  readonly value: string;
  readonly datatype?: string;
  readonly language?: string;
}

/** A blank node or a triple term, as in SPARQL's JSON results. `sparql` throws a TypeError for it. */
export interface OtherTerm {
  readonly type: "bnode" | "triple";
  readonly value: unknown;
}

export type Term = Iri | Literal | OtherTerm;

/** Return the exact terms of a row, to use them in `sparql`. Throws a TypeError for a copy of a row. */
export function termsOf<R extends object>(row: R): { [Name in keyof R]: Term };

/** Build a query or update in which no value can change the syntax. Arrays and sets are for IN and VALUES. */
export function sparql(
  texts: TemplateStringsArray,
  ...values: (Value | Term | readonly (Value | Term)[] | ReadonlySet<Value | Term>)[]
): string;

export class Triplewire {
  /** Create a client for the broker at an HTTP URL. In a browser, the default is the page's origin. */
  constructor(url?: string | URL, options?: Options);
  /** Return the rows of a query. The rows of CONSTRUCT and DESCRIBE have `subject`, `predicate` and `object`. */
  query<R = Row>(text: string): Promise<R[]>;
  update(text: string): Promise<void>;
  /** Return the histories that the broker records and the client may read. */
  histories(): Promise<History[]>;
  /** Return points of a history, with `key`, `time` and `value`, or with aggregates in place of `value`. */
  points<R = Row>(name: string, options?: PointOptions): Promise<R[]>;
  /** Subscribe to a query, and return a function that unsubscribes. The subscription resumes after a lost connection. */
  subscribe<R = Row>(
    query: string,
    listener: (change: Change<R>) => void,
    failed?: (error: BrokerError) => void,
  ): () => void;
  store<R = Row>(query: string, failed?: (error: BrokerError) => void): Store<R>;
  close(): void;
}
