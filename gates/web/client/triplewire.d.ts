/** A number, boolean, date or string; an IRI is a string, and so is what JavaScript has nothing for. */
export type Value = string | number | bigint | boolean | Date;

/** A row of results; a variable that is unbound is not there. */
export type Row = Record<string, Value>;

export interface Change<R = Row> {
  added: R[];
  removed: R[];
  /** All results after this change, while no other has come. */
  readonly rows: R[];
  /** Whether these are the initial results. */
  first: boolean;
}

/** For React's `useSyncExternalStore`, and a store of Svelte's. */
export interface Store<R = Row> {
  subscribe(reader: (rows: R[]) => void): () => void;
  getSnapshot(): R[];
}

export interface Options {
  /** A bearer token, or what gives one each time. */
  token?: string | (() => string | Promise<string>);
  /** Where there is none: `ws`, for Node before 22. */
  WebSocket?: new (url: string) => unknown;
  /** Milliseconds of silence after which the client pings the broker; 15,000 by default, and 0 for never. */
  heartbeatMs?: number;
}

/** The broker's own error. */
export class BrokerError extends Error {
  readonly code: string;
  readonly status: number;
}

/** The token function failed for a subscription, which is still active and is retried.  Its `status` is 0. */
export class TokenError extends BrokerError {
  readonly cause: unknown;
}

export class Iri {
  constructor(value: string);
  readonly value: string;
}

/** A literal with an exact lexical form.  The datatype is an IRI, or a name such as `xsd:decimal`. */
export class Literal {
  constructor(value: string | number | bigint, options?: { datatype?: string | Iri; language?: string });
  readonly value: string;
  readonly datatype?: string;
  readonly language?: string;
}

/** A blank node or a triple term, as in SPARQL's JSON results.  `sparql` throws a TypeError for it. */
export interface OtherTerm {
  readonly type: "bnode" | "triple";
  readonly value: unknown;
}

export type Term = Iri | Literal | OtherTerm;

/** Return the exact terms of a row, to use them in `sparql`.  Throws a TypeError for a copy of a row. */
export function termsOf<R extends object>(row: R): { [Name in keyof R]: Term };

/** Build a query or update in which no value can change the syntax.  Arrays and sets are for IN and VALUES. */
export function sparql(
  texts: TemplateStringsArray,
  ...values: (Value | Term | readonly (Value | Term)[] | ReadonlySet<Value | Term>)[]
): string;

export class Triplewire {
  /** A broker by its HTTP port; in a page, the page's own. */
  constructor(url?: string | URL, options?: Options);
  /** The rows of CONSTRUCT and DESCRIBE have `subject`, `predicate` and `object`. */
  query<R = Row>(text: string): Promise<R[]>;
  update(text: string): Promise<void>;
  /** Returns what ends the subscription.  A lost connection is resumed. */
  subscribe<R = Row>(query: string, listener: (change: Change<R>) => void, failed?: (error: BrokerError) => void): () => void;
  store<R = Row>(query: string, failed?: (error: BrokerError) => void): Store<R>;
  close(): void;
}
