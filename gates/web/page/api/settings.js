// The paths of the broker's endpoints and other settings, which the broker writes into a <meta> element of the page.

const settings = document.querySelector('meta[name="triplewire"]').dataset;
const rootPath = settings.below || new URL(".", location.href).pathname.slice(0, -1); // set behind a reverse proxy
const resolve = path => path && rootPath + path;

export const brokerUrl = location.origin + rootPath;
export const mapSettings = JSON.parse(settings.map); // the section [map]
export const isValidationEnabled = settings.validation === "on";
export const hasAlarms = settings.alarms === "on";
export const isDatasetDescribed = settings.dataset === "described";
export const hasOwnStreams = settings.streams === "own"; // every broker has the stream "events" by default

export const paths = Object.freeze({
  query: resolve(settings.query),
  update: resolve(settings.update),
  subscribe: resolve(settings.subscribe),
  token: resolve(settings.token),
  session: resolve(settings.session), // empty if the broker issues no tokens
  graphs: resolve(settings.graphs),
  namedUpdates: resolve("/updates"),
  health: resolve("/health"),
  whoami: resolve("/whoami"),
  prefixes: resolve("/prefixes"),
  history: resolve("/history"),
  explain: resolve("/explain"),
  filePreview: resolve("/import/preview"),
  jsap: resolve("/jsap"),
  metrics: resolve("/metrics"),
  streams: resolve("/streams"),
  alarms: resolve("/alarms"),
  alerts: resolve("/alerts"),
  errors: resolve("/errors"),
  triggers: resolve("/triggers"),
  connections: resolve("/connections"),
  subscriptions: resolve("/subscriptions"),
});
