// JSON values in localStorage. Each value has its own key, so that two windows do not overwrite each other's work. What
// both can edit has a copy in each window's sessionStorage.
// If the browser denies storage, the page still works, but forgets its state when it is closed.
//
// The keys of a user who is logged in have a prefix that names the user, so that people can share a browser.

const BROWSER_PREFIX = "triplewire-";
const USER_MARK = "user/";
const HAS_USERS_KEY = "has-users";
const BROWSER_KEYS = /^(theme|pending-logout:.*|user\/.*)$/;
/** The keys of what a user has written or imported. All others are removed when the login ends. */
const WORK_KEYS = /^(query-.*|dashboard-.*|open-queries|update|unconfirmed-updates|profile|prefixes)$/;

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

/** Return a value of this window, which survives a reload, or null. */
export const loadWindowValue = key => readItem(keyPrefix + key, "sessionStorage");
export const saveWindowValue = (key, value) => !isClosed && writeItem(keyPrefix + key, value, "sessionStorage");

/** Return what the user was working on in this window, or in a new window what any window has saved last. */
export const loadDraft = key => loadWindowValue(key) ?? loadValue(key);

export function saveDraft(key, value) {
  saveValue(key, value);
  if (!saveWindowValue(key, value)) saveWindowValue(key, null); // an outdated copy would hide the saved value
}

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
  if (keyPrefix !== BROWSER_PREFIX) removeItems(keyPrefix, key => !WORK_KEYS.test(key));
  isClosed = true;
}

export const hasUserStorage = userId => listKeys(buildUserPrefix(userId)).length > 0;

export const deleteUserStorage = userId => removeItems(buildUserPrefix(userId), () => true);

function removeItems(prefix, isUnwanted) {
  for (const area of ["localStorage", "sessionStorage"])
    for (const key of listKeys(prefix, area).filter(isUnwanted)) writeItem(prefix + key, null, area);
}

const buildUserPrefix = userId => `${BROWSER_PREFIX}${USER_MARK}${encodeURIComponent(userId)}/`;

// The storage area is passed by its name, because a browser that denies storage throws when it is accessed.
function readItem(name, area = "localStorage") {
  try {
    return JSON.parse(window[area].getItem(name));
  } catch {
    return null;
  }
}

function writeItem(name, value, area = "localStorage") {
  try {
    if (value === null) window[area].removeItem(name);
    else window[area].setItem(name, JSON.stringify(value));
    return true;
  } catch {
    return false;
  }
}

/** Return the sorted names of the items that start with `prefix`, without it. */
function listKeys(prefix, area = "localStorage") {
  try {
    return Object.keys(window[area])
      .filter(name => name.startsWith(prefix))
      .map(name => name.slice(prefix.length))
      .sort();
  } catch {
    return [];
  }
}
