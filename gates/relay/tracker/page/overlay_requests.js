// Requests to the tracker, with the token that the user has pasted. The token is held only in this module's memory.

let token = "";

/** Source of the event "change", which follows each new or removed token. */
export const tokenEvents = new EventTarget();

export const hasToken = () => token !== "";

/** Use a token for all further requests. An empty text removes it. */
export function setToken(newToken) {
  token = newToken;
  tokenEvents.dispatchEvent(new Event("change"));
}

/** Return the JSON at a path. An error response is thrown as an Error with the tracker's description and `status`. */
export async function getJson(path) {
  const headers = { Accept: "application/json", ...(hasToken() && { Authorization: `Bearer ${token}` }) };
  const response = await fetch(path, { headers, cache: "no-store" });
  if (response.ok) return response.json();
  const { status } = response;
  const { error_description: description } = await response.json().catch(() => ({}));
  throw Object.assign(new Error(description ?? `the server responded with status ${status}`), { status });
}
