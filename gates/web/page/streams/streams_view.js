// The Streams view: the list of streams, and the live events of one stream. Both stop when the view is hidden.

import { getJson } from "../api/broker.js";
import { paths } from "../api/settings.js";
import { badge, formatRate, renderTime } from "../operations/figures.js";
import { PolledTable } from "../operations/polled_table.js";
import { Poller } from "../ui/poller.js";
import { emptyState } from "../ui/controls.js";
import { button, el, setText, viewHeader } from "../ui/dom.js";
import { labeledButton } from "../ui/icons.js";
import { recordRoute } from "../ui/router.js";
import { EventLog } from "./event_log.js";
import { EventStream } from "./event_stream.js";

const POLL_INTERVAL_MS = 2000;

export function createStreamsView() {
  const poller = new Poller(refresh, POLL_INTERVAL_MS);
  const problem = el("output", { class: "notice error", hidden: true });
  const table = createStreamTable(choose, ({ url }) => url === subscribedUrl);
  const state = el("output", { id: "stream-state" });
  const stopButton = labeledButton("Square", "Stop", () => choose(null));
  const eventLog = new EventLog(stopButton, state);
  const introduction = el(
    "div",
    { hidden: true },
    emptyState(
      "Radio",
      "See events as they arrive",
      "A stream carries events from publishers to any number of consumers. Subscribe to one above to see its events and their rate.",
    ),
  );
  let eventStream = null;
  let subscribedUrl = null;
  let streams = [];
  let requestedTitle = null; // from the address, until the list has that stream

  function showState(text, style = "") {
    state.textContent = text;
    state.className = `badge ${style}`;
  }

  /** Subscribe to a stream, or with null to none, and write that choice to the address. */
  function choose(stream) {
    requestedTitle = null;
    recordRoute("streams", { parameters: stream ? { stream: stream.title } : {} }, true);
    if (stream) subscribe(stream);
    else stop();
  }

  function subscribeToRequested() {
    const stream = streams.find(({ title }) => title === requestedTitle);
    if (!stream) return;
    requestedTitle = null;
    if (stream.url !== subscribedUrl) subscribe(stream);
  }

  function subscribe(stream) {
    stop();
    introduction.remove();
    eventLog.start(stream);
    subscribedUrl = stream.url;
    table.show(streams);
    stopButton.disabled = false;
    stopButton.focus();
    showState(`connecting to ${stream.title}…`);
    eventStream = new EventStream(stream.url, {
      onEvent: data => eventLog.push(data),
      onConnect: () => showState(`subscribed to ${stream.title}`, "success"),
      onDisconnect: () => showState("connection lost, retrying", "warning"),
      onEnd: reason => stop(reason, "error"),
    });
    state.scrollIntoView({ block: "nearest" });
  }

  function stop(text = "stopped", style = "") {
    if (eventStream === null) return;
    eventStream.close();
    eventStream = subscribedUrl = null;
    table.show(streams);
    eventLog.stop();
    stopButton.disabled = true;
    showState(text, style);
  }

  async function refresh(signal) {
    try {
      streams = (await getJson(paths.streams, "application/ld+json"))["dcat:dataset"].map(parseStream);
      if (signal.aborted) return;
      table.show(streams);
      introduction.hidden = streams.length === 0;
      subscribeToRequested();
      problem.hidden = requestedTitle === null;
      if (requestedTitle !== null) setText(problem, `There is no stream “${requestedTitle}” that you may read.`);
    } catch (error) {
      if (signal.aborted) return;
      problem.hidden = false;
      problem.textContent = `Cannot list the streams: ${error.message}`;
      if (error.status < 500) poller.stop(); // the same request would be rejected again
    }
  }

  const header = viewHeader(
    el("h2", { class: "spacer" }, "Streams"),
    labeledButton("RefreshCw", "Refresh", () => poller.start(), { class: "quiet" }),
  );
  return {
    id: "streams",
    title: "Streams",
    icon: "Radio",
    element: el("div", { class: "view streams" }, header, problem, table.element, introduction, eventLog.element),
    onShow: () => poller.start(),
    onNavigate(parameters) {
      requestedTitle = parameters.get("stream");
      if (requestedTitle === null) stop();
      else subscribeToRequested();
    },
    onHide() {
      poller.stop();
      stop("stopped when you left this view");
    },
  };
}

function createStreamTable(onSubscribe, isSubscribed) {
  const renderAction = stream =>
    isSubscribed(stream)
      ? badge("Subscribed")
      : button("Subscribe", () => onSubscribe(stream), { "aria-label": `Subscribe to ${stream.title}` });
  return new PolledTable(
    "Streams",
    [
      ["Name", renderName, "name"],
      ["Type", stream => badge(stream.type), "secondary"],
      ["Rate, 1 min", stream => formatRate(stream.rate), "number"],
      ["Buffered events", stream => stream.historySize, "number secondary"],
      ["Sources", stream => stream.sourceCount, "number secondary"],
      ["Last event", stream => renderTime(stream.newestTime), "number"],
      ["Action", renderAction, "actions"],
    ],
    {
      key: stream => stream.url,
      placeholder: emptyState(
        "Radio",
        "No streams",
        "The broker has no streams that you may read. A section [streams.NAME] in its settings creates one.",
      ),
    },
  );
}

function renderName({ title, overlayUrl }) {
  const attributes = {
    href: overlayUrl,
    target: "_blank",
    rel: "noopener noreferrer",
    "aria-label": `Overlay of ${title}`,
  };
  return el("span", {}, title, overlayUrl && el("a", attributes, "Overlay"));
}

/** Extract what the table shows from a stream's DCAT description. */
function parseStream(dataset) {
  const sse = dataset["dcat:distribution"].find(distribution => distribution["dcat:mediaType"] === "text/event-stream");
  return {
    url: sse["dcat:accessURL"],
    title: dataset["dct:title"],
    type: dataset["dct:type"],
    rate: dataset["tw:itemsPerSecond"],
    historySize: dataset["tw:itemsKept"],
    newestTime: dataset["dct:temporal"]?.["dcat:endDate"],
    sourceCount: dataset["sosa:madeBySensor"].length + dataset["tw:sensorsNotListed"],
    overlayUrl: dataset["tw:tracker"]?.map(tracker => tracker["@id"]).find(url => /^https?:/i.test(url)),
  };
}
