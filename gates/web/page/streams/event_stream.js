// A client for server-sent events. It uses fetch, because an EventSource cannot send an Authorization header.

import { createResponseError } from "../api/broker.js";
import { ConnectionError, awaitNetwork } from "../api/connection_error.js";
import { fetchAsUser } from "../api/session.js";

const INITIAL_RETRY_MS = 500;
const MAX_RETRY_MS = 15_000;
const MAX_EVENT_CHARACTERS = 16 * 1024 * 1024;

/** Stream of server-sent events that reconnects automatically and resumes after the last event ID. */
export class EventStream {
  /**
   * @param callbacks `onEvent(data)`, `onConnect()`, `onDisconnect()`, and `onEnd(reason)` for a permanent error.
   *   If the server no longer has the events since the last one, `onEvent` gets an event that says so.
   */
  constructor(url, callbacks) {
    this.url = `${url}${url.includes("?") ? "&" : "?"}gap-event=1`;
    this.callbacks = callbacks;
    this.abortController = new AbortController();
    this.lastEventId = null;
    this.readWithRetries();
  }

  close() {
    this.abortController.abort();
  }

  async readWithRetries() {
    const { signal } = this.abortController;
    let retryMs = INITIAL_RETRY_MS;
    while (!signal.aborted) {
      try {
        await this.readConnection(() => {
          retryMs = INITIAL_RETRY_MS;
        });
      } catch (error) {
        if (signal.aborted) return;
        if (!(error instanceof ConnectionError || error.status >= 500)) {
          this.callbacks.onEnd(error.message);
          return;
        }
      }
      if (signal.aborted) return;
      this.callbacks.onDisconnect();
      await new Promise(resolve => {
        setTimeout(resolve, retryMs);
      });
      retryMs = Math.min(retryMs * 2, MAX_RETRY_MS);
    }
  }

  /** Connect and dispatch events until the connection ends. */
  async readConnection(onAccepted) {
    const headers = { Accept: "text/event-stream" };
    if (this.lastEventId !== null) headers["Last-Event-ID"] = this.lastEventId;
    const response = await fetchAsUser(this.url, { headers, signal: this.abortController.signal });
    if (!response.ok) throw createResponseError(await awaitNetwork(response.text()), response.status);
    onAccepted();
    this.callbacks.onConnect();
    let buffer = "";
    for (const reader = response.body.pipeThrough(new TextDecoderStream()).getReader(); ; ) {
      const { value, done } = await awaitNetwork(reader.read());
      if (done) return;
      const events = (buffer + value).split(/\r?\n\r?\n/);
      buffer = events.pop();
      if (buffer.length > MAX_EVENT_CHARACTERS) throw new Error("an event is too large to display");
      for (const eventText of events) this.dispatch(eventText);
    }
  }

  /** Parse the fields of one event, and pass its data on (WHATWG HTML, 9.2.6). */
  dispatch(eventText) {
    const fields = eventText.split(/\r?\n/).map(line => /^([^:]*):? ?(.*)$/s.exec(line));
    const fieldValues = name => fields.filter(field => field[1] === name).map(field => field[2]);
    this.lastEventId = fieldValues("id").at(-1) ?? this.lastEventId;
    const data = fieldValues("data").join("\n");
    const name = fieldValues("event").at(-1);
    if (name === "error") throw createResponseError(data, 0);
    if (data && name !== "position") this.callbacks.onEvent(data);
  }
}
