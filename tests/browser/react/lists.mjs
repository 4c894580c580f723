// Two lists that record what React commits, and how often it renders each row.

import { StrictMode, createElement, memo, useLayoutEffect } from "react";
import { useLiveQuery } from "triplewire/react";

export const commits = [];
export const renderedRows = [];

const Item = memo(({ row }) => {
  renderedRows.push(row.s);
  return createElement("li", null, row.s);
});

function List({ broker, state }) {
  const { rows, status } = useLiveQuery(broker, `SELECT ?s { ?s <urn:state> "${state}" } ORDER BY ?s`, {
    parameters: { "default-graph-uri": ["urn:g"] },
  });
  useLayoutEffect(() => {
    commits.push(document.querySelectorAll("li").length);
  });
  return createElement(
    "ul",
    { className: status },
    rows.map(row => createElement(Item, { key: row.s, row })),
  );
}

export const createLists = broker =>
  createElement(StrictMode, null, ...["draft", "approved"].map(state => createElement(List, { broker, state })));
