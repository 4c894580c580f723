// The React hook for live queries. react.d.ts documents it.

"use client";

import { useEffect, useMemo, useRef, useSyncExternalStore } from "react";

const LOADING = Object.freeze({ rows: Object.freeze([]), status: "loading", error: undefined });
const NO_QUERY = { subscribe: () => () => {}, getSnapshot: () => LOADING };

export function useLiveQuery(broker, query, { keepPreviousRows = false } = {}) {
  const shown = useRef(null);
  const text = query && String(query); // a fragment is a new object in each render
  // Creating a store has no effect, so React may discard a render. A server never subscribes to the store.
  const live = useMemo(
    () => (text ? broker.live(text, { previous: keepPreviousRows ? shown.current : null }) : null),
    [broker, text, keepPreviousRows],
  );
  useEffect(() => {
    shown.current = live;
  }, [live]);
  const { subscribe, getSnapshot } = live ?? NO_QUERY;
  return useSyncExternalStore(subscribe, getSnapshot, NO_QUERY.getSnapshot);
}
