// The parameters of a link to query results: #query?sparql=...&live=1&view=chart&view.value=co2&search=hall

const OPTION_PREFIX = "view.";

/** Return the route parameters that show a query in a view with the given options. */
export function queryParameters({ sparql, isLive, view = "table", options = {}, search = "" }) {
  const optionParameters = Object.entries(options).map(([name, value]) => [OPTION_PREFIX + name, value]);
  return {
    sparql,
    ...(isLive && { live: 1 }),
    ...(view !== "table" && { view, ...Object.fromEntries(optionParameters) }),
    ...(search && { search }),
  };
}

/** Read URLSearchParams as { sparql, isLive, view, options, search }. `sparql` is null if the link has no query. */
export function readQueryParameters(parameters) {
  const options = [...parameters]
    .filter(([name]) => name.startsWith(OPTION_PREFIX))
    .map(([name, value]) => [name.slice(OPTION_PREFIX.length), value]);
  return {
    sparql: parameters.get("sparql"),
    isLive: parameters.has("live"),
    view: parameters.get("view") ?? "table",
    options: Object.fromEntries(options),
    search: parameters.get("search") ?? "",
  };
}
