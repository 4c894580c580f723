// The dashboards that are stored in the broker, as three triples each in one named graph:
//
//   <urn:triplewire:dashboard:ID> tw:title "Office" ; tw:revision "5f0c…" ; tw:definition "{…}" .
//
// The definition is the JSON of dashboard_format.js, without the title. Each write sets a new random revision, and is
// conditional on the revision that it is based on. If another editor was faster, the change is applied to that editor's
// version instead. A change that no longer fits there throws, so nothing is overwritten unnoticed.

import { selectRows, sendUpdate } from "../api/broker.js";
import { hasToken, session } from "../api/session.js";
import { DASHBOARDS_GRAPH } from "../rdf/derived_graphs.js";
import { QueryResults } from "../results/query_results.js";
import { limitText } from "../ui/format.js";
import { checkSize, parseJson, toFileName, validateDashboard } from "./dashboard_format.js";
import { randomHex } from "./random_hex.js";
import { Retrier } from "./retrier.js";

const IRI_PREFIX = "urn:triplewire:dashboard:";
const ID = /^[A-Za-z\d][\w.-]{0,99}$/;
const MAX_WRITE_ATTEMPTS = 5;
const PROLOGUE = "PREFIX tw: <urn:triplewire:>";
const inGraph = pattern => `GRAPH <${DASHBOARDS_GRAPH}> { ${pattern} }`;
const LIST_QUERY = `${PROLOGUE} SELECT ?dashboard ?title { ${inGraph("?dashboard tw:title ?title")} }`;

let unconfirmedCreation = null;

/** The error of a change to a dashboard that no longer exists. */
export class DashboardDeletedError extends Error {
  message = "This dashboard has been deleted.";
}

/** The error of reading a dashboard that the broker has, but that is not in the right format. */
export class InvalidDashboardError extends Error {}

/** Fetch [[id, title], ...], sorted by title. */
export const fetchStoredDashboards = async signal => readList(await selectRows(LIST_QUERY, signal));

/** Call `onChange` with the list of `fetchStoredDashboards`, now and after each change. */
export const watchStoredDashboards = (onChange, onError) =>
  new Watch(LIST_QUERY, rows => onChange(readList(rows)), onError);

/** Call `onChange` with a dashboard, or with null if it is missing, now and after each change. */
export const watchStoredDashboard = (id, onChange, onError) =>
  new Watch(buildQuery(id), rows => onChange(rows.length ? readDashboard(rows) : null), onError);

/** Store a new dashboard, and return its ID. If the last attempt to store it has failed, repeat that request. */
export async function createStoredDashboard(dashboard) {
  const json = JSON.stringify(dashboard);
  if (unconfirmedCreation?.json !== json) {
    const words = toFileName(dashboard.title).match(/[a-z\d]+/g) ?? ["dashboard"];
    unconfirmedCreation = { json, id: `${words.join("-").slice(0, 40)}-${randomHex(4)}`, revision: randomHex(16) };
  }
  const { id, revision } = unconfirmedCreation;
  await write(`INSERT DATA { ${buildQuads(id, dashboard, revision)} }`, revision);
  unconfirmedCreation = null;
  return id;
}

/**
 * Replace a dashboard by `change(dashboard)`. `change` gets the latest version, and may be called more than once.
 *
 * If the outcome is unknown, the error has `repeat()`. That sends the same request again, which the broker applies only
 * once. It resolves to whether the change is saved, or to null if the broker cannot tell.
 */
export async function changeStoredDashboard(id, change) {
  for (let attempt = 0; attempt < MAX_WRITE_ATTEMPTS; attempt += 1) {
    const rows = await selectRows(buildQuery(id)).catch(error => {
      throw new Error(`Not saved: ${error.message}`, { cause: error });
    });
    if (rows.length === 0) throw new DashboardDeletedError();
    const [subject, revision] = [toSubject(id), randomHex(16)];
    const update = `DELETE { ${inGraph(`${subject} ?property ?value`)} }
      INSERT { ${buildQuads(id, change(readDashboard(rows)), revision)} }
      WHERE { ${inGraph(`${subject} tw:revision ?revision ; ?property ?value`)}
        FILTER(STR(?revision) = ${JSON.stringify(rows[0].revision.value)})
        FILTER(?property IN (tw:title, tw:revision, tw:definition)) }`;
    const send = async () => {
      const { added } = await write(update, revision);
      if (added !== undefined) return added > 0;
      // A remote store reports no counts and ignores keys. There, a later change hides whether this one was saved.
      return (await selectRows(buildQuery(id))).some(row => row.revision?.value === revision) || null;
    };
    try {
      if (await send()) return;
    } catch (error) {
      throw error.mayBeApplied === false ? error : Object.assign(error, { repeat: send });
    }
  }
  throw new Error("Not saved, because others are changing this dashboard right now. Try again.");
}

export const deleteStoredDashboard = id => write(`DELETE WHERE { ${inGraph(`${toSubject(id)} ?property ?value`)} }`);

async function write(update, key = undefined) {
  try {
    return await sendUpdate(`${PROLOGUE} ${update}`, {}, key);
  } catch (error) {
    const message =
      error.status === 403
        ? `You may not change the broker's dashboards. That needs the right to write ${DASHBOARDS_GRAPH}.`
        : `${error.mayBeApplied ? "The broker did not confirm the change" : "Not saved"}: ${error.reason}`;
    throw Object.assign(new Error(message), { mayBeApplied: Boolean(error.mayBeApplied) });
  }
}

function toSubject(id) {
  if (!ID.test(id)) throw new Error("the link has no valid ID");
  return `<${IRI_PREFIX}${id}>`;
}

function buildQuery(id) {
  const subject = toSubject(id);
  const pattern = `${subject} tw:title ?title
    OPTIONAL { ${subject} tw:revision ?revision } OPTIONAL { ${subject} tw:definition ?definition }`;
  return `${PROLOGUE} SELECT ?title ?revision ?definition { ${inGraph(pattern)} }`;
}

function buildQuads(id, dashboard, revision) {
  const { title, ...definition } = validateDashboard(dashboard);
  const json = JSON.stringify(definition);
  checkSize(new Blob([json]).size);
  return inGraph(
    `${toSubject(id)} tw:title ${JSON.stringify(title.toWellFormed())} ; tw:revision "${revision}" ;
      tw:definition ${JSON.stringify(json)}`,
  );
}

function readDashboard([{ title, revision, definition }, ...otherRows]) {
  try {
    if (otherRows.length) throw new Error("the broker has several versions of it, as after loading a dump twice");
    if (!revision || !definition) throw new Error(`it has no tw:${revision ? "definition" : "revision"}`);
    return validateDashboard({ ...parseJson(definition.value), title: title.value });
  } catch (error) {
    throw new InvalidDashboardError(error.message);
  }
}

function readList(rows) {
  const entries = rows
    .filter(({ dashboard }) => dashboard.type === "uri" && dashboard.value.startsWith(IRI_PREFIX))
    .map(({ dashboard, title }) => [dashboard.value.slice(IRI_PREFIX.length), limitText(String(title.value))]);
  return [...new Map(entries)].filter(([id]) => ID.test(id)).sort(([, a], [, b]) => a.localeCompare(b));
}

/** Live query that starts again after a login or a failure. A client that may not subscribe gets the rows at intervals. */
class Watch {
  constructor(sparql, onRows, onError) {
    const results = (this.results = new QueryResults());
    let isSubscribing = false;
    this.refresh = () => {
      if (results.isLive) return;
      isSubscribing = true;
      results.run(sparql, { isLive: true });
    };
    this.retrier = new Retrier(this.refresh);
    results.addEventListener("rejected", ({ detail }) => {
      this.retrier.schedule();
      if (isSubscribing) results.run(sparql);
      else onError(new Error(detail.message));
      isSubscribing = false;
    });
    results.addEventListener("rows", () => {
      try {
        if (!this.isStopped) onRows(results.rows());
      } catch (error) {
        onError(error);
      }
    });
    this.refreshAfterLogin = () => hasToken() && this.refresh();
    session.addEventListener("change", this.refreshAfterLogin);
    this.refresh();
  }

  stop() {
    this.isStopped = true;
    this.retrier.cancel();
    session.removeEventListener("change", this.refreshAfterLogin);
    this.results.stop();
  }
}
