// JSON values in localStorage. Each value has its own key, so that two windows do not overwrite each other's work.
// If the browser denies storage, the page still works, but forgets its state when it is closed.
//
// The keys of a user who is logged in have a prefix that names the user, so that people can share a browser.

const BROWSER_PREFIX = "triplewire-";
const USER_MARK = "user/";
const HAS_USERS_KEY = "has-users";
const BROWSER_KEYS = /^(theme|pending-logout:.*|user\/.*)$/;
/** The keys of what a user has written or imported. All others are removed when the login ends. */
const WORK_KEYS = /^(query-.*|dashboard-.*|update|profile|prefixes)$/;

let keyPrefix = BROWSER_PREFIX;
let isClosed = false;

/** Return the stored value of a key, or null. */
export const loadValue = key => readItem(keyPrefix + key);
/** Store a value, or remove the key if the value is null. Return false if the storage is full or denied. */
export const saveValue = (key, value) => !isClosed && writeItem(keyPrefix + key, value);
/** Return the sorted keys that start with `prefix`. */
export const storedKeys = prefix => listKeys(keyPrefix).filter(key => key.startsWith(prefix));
/** Return a new key that starts with `prefix`, and sorts after the earlier ones. */
export const generateKey = prefix => prefix + Date.now().toString(36) + Math.random().toString(36).slice(2, 6);

/** Return a value that all users of this browser share. */
export const loadBrowserValue = key => readItem(BROWSER_PREFIX + key);
export const saveBrowserValue = (key, value) => writeItem(BROWSER_PREFIX + key, value);

/** Switch to a user's values. The first user of a browser takes over the values that name no user. */
export function openUserStorage(userId) {
  keyPrefix = buildUserPrefix(userId);
  if (loadBrowserValue(HAS_USERS_KEY)) return;
  for (const key of listKeys(BROWSER_PREFIX)) {
    const value = BROWSER_KEYS.test(key) ? null : loadBrowserValue(key);
    if (value === null) continue;
    saveBrowserValue(key, null); // first, because the storage may have no room for a copy
    if (!saveValue(key, value)) saveBrowserValue(key, value);
  }
  saveBrowserValue(HAS_USERS_KEY, true);
}

/** Remove all of the current user's values except the user's work, and store no further ones. */
export function closeStorage() {
  if (keyPrefix !== BROWSER_PREFIX) for (const key of storedKeys("")) if (!WORK_KEYS.test(key)) saveValue(key, null);
  isClosed = true;
}

export const hasUserStorage = userId => listKeys(buildUserPrefix(userId)).length > 0;

export function deleteUserStorage(userId) {
  const prefix = buildUserPrefix(userId);
  for (const key of listKeys(prefix)) writeItem(prefix + key, null);
}

const buildUserPrefix = userId => `${BROWSER_PREFIX}${USER_MARK}${encodeURIComponent(userId)}/`;

function readItem(name) {
  try {
    return JSON.parse(localStorage.getItem(name));
  } catch {
    return null;
  }
}

function writeItem(name, value) {
  try {
    if (value === null) localStorage.removeItem(name);
    else localStorage.setItem(name, JSON.stringify(value));
    return true;
  } catch {
    return false;
  }
}

/** Return the sorted names of the items that start with `prefix`, without it. */
function listKeys(prefix) {
  try {
    return Object.keys(localStorage)
      .filter(name => name.startsWith(prefix))
      .map(name => name.slice(prefix.length))
      .sort();
  } catch {
    return [];
  }
}
