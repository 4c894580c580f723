// The React hook for live queries. react.d.ts documents it.

import { useEffect, useMemo, useRef, useSyncExternalStore } from "react";

const LOADING = Object.freeze({ rows: Object.freeze([]), status: "loading", error: undefined });
const NO_QUERY = { subscribe: () => () => {}, getSnapshot: () => LOADING };

export function useLiveQuery(broker, query, { keepPreviousRows = false, parameters, ...others } = {}) {
  const shown = useRef(null);
  // A fragment and the parameters are new objects in each render, so their texts are compared.
  const text = query && String(query);
  const parametersJson = JSON.stringify(parameters ?? {});
  // Creating a store has no effect, so React may discard a render. A server never subscribes to the store.
  const live = useMemo(() => {
    const previous = keepPreviousRows ? shown.current : null;
    // `live` reports the unknown options.
    return text ? broker.live(text, { ...others, previous, parameters: JSON.parse(parametersJson) }) : null;
  }, [broker, text, parametersJson, keepPreviousRows]);
  useEffect(() => {
    shown.current = live;
  }, [live]);
  const { subscribe, getSnapshot } = live ?? NO_QUERY;
  return useSyncExternalStore(subscribe, getSnapshot, NO_QUERY.getSnapshot);
}
