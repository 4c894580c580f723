// The page's routes. A route is a tab and its parameters in the URL's fragment, as in #query?sparql=...&live=1.
// Each route is an entry in the browser's history, so Back works and the URL can be shared.

let owner = null;

/** Name the user in the state of all further entries, as `owner`. */
export function setRouteOwner(userId) {
  owner = userId;
}

/** Return the current route as { id, parameters, state }. */
export function currentRoute() {
  const [id, queryString = ""] = location.hash.slice(1).split(/\?(.*)/s);
  return { id, parameters: new URLSearchParams(queryString), state: history.state };
}

/** Build the link to a tab with the given parameters. */
export function routeHref(id, parameters = {}) {
  const queryString = new URLSearchParams(parameters).toString();
  return `#${id}${queryString && `?${queryString}`}`;
}

/** Write a route to the browser's history without showing it. With `replace`, overwrite the current entry. */
export function recordRoute(id, { parameters = {}, state = null } = {}, replace = false) {
  const href = routeHref(id, parameters);
  const entryState = owner === null ? state : { ...state, owner };
  if (replace || location.hash === href) history.replaceState(entryState, "", href);
  else history.pushState(entryState, "", href);
}

/** Show a route, as if the user had followed a link to it. */
export function navigate(id, parameters = {}) {
  recordRoute(id, { parameters });
  dispatchEvent(new PopStateEvent("popstate"));
}
