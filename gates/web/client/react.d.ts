import type { LiveState, ProtocolParameters, Row, Term, TermRow, Triplewire, Value } from "./triplewire.js";

export interface LiveQueryOptions {
  /** While a changed query is loading, return the rows of the previous one. A change of user still clears them. */
  keepPreviousRows?: boolean;
  parameters?: ProtocolParameters;
}

/**
 * Subscribe to a query while the component is mounted, and return its rows and status.
 *
 * A row stays the same object until it changes. Without a query, and in server rendering, the status is "loading".
 */
export function useLiveQuery<R extends { [Name in keyof R]: Term | undefined } = TermRow>(
  broker: Triplewire<"terms">,
  query: string | null | undefined,
  options?: LiveQueryOptions,
): LiveState<R>;
export function useLiveQuery<R extends { [Name in keyof R]: Value | undefined } = Row>(
  broker: Triplewire<"values">,
  query: string | null | undefined,
  options?: LiveQueryOptions,
): LiveState<R>;
