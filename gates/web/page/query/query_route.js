// The parameters of a link to query results: #query?sparql=...&live=1&view=chart&view.value=co2

const OPTION_PREFIX = "view.";

/** Return the route parameters that show a query in a view with the given options. */
export function queryParameters({ sparql, isLive, view = "table", options = {} }) {
  const optionParameters = Object.entries(options).map(([name, value]) => [OPTION_PREFIX + name, value]);
  return {
    sparql,
    ...(isLive && { live: 1 }),
    ...(view !== "table" && { view, ...Object.fromEntries(optionParameters) }),
  };
}

/** Read URLSearchParams as { sparql, isLive, view, options }. `sparql` is null if the link has no query. */
export function readQueryParameters(parameters) {
  const options = [...parameters]
    .filter(([name]) => name.startsWith(OPTION_PREFIX))
    .map(([name, value]) => [name.slice(OPTION_PREFIX.length), value]);
  return {
    sparql: parameters.get("sparql"),
    isLive: parameters.has("live"),
    view: parameters.get("view") ?? "table",
    options: Object.fromEntries(options),
  };
}
