"""Driver for Ztreamy's clients under Python 2.7. driver_process.py describes the protocol."""

import json
import sys
import threading

import tornado.ioloop
from ztreamy import Event
from ztreamy.client import (
    AsyncStreamingClient,
    Client,
    ContinuousEventPublisher,
    EventPublisher,
    SynchronousClient,
    SynchronousEventPublisher,
)
from ztreamy.server import RelayStream, StreamServer

OUTPUT = sys.stdout
OUTPUT_LOCK = threading.Lock()
sys.stdout = sys.stderr  # keep Ztreamy's prints out of the protocol
LOOP = tornado.ioloop.IOLoop.instance()
DEFERRED = object()


def emit(**document):
    with OUTPUT_LOCK:
        OUTPUT.write(json.dumps(document) + "\n")
        OUTPUT.flush()


def describe_event(event):
    return {
        "id": event.event_id,
        "source": event.source_id,
        "syntax": event.syntax,
        "type": event.event_type,
        "body": event.serialize_body().decode("utf-8"),
        "aggregators": event.aggregator_id,
        "more": dict(event.extra_headers),
    }


def build_event(item):
    extra = item.get("more", {})
    return Event(
        item["source"].encode("utf-8"),
        item.get("syntax", "text/turtle").encode("utf-8"),
        item["body"].encode("utf-8"),
        event_id=item["id"].encode("utf-8"),
        event_type=item["type"].encode("utf-8") if "type" in item else None,
        extra_headers={str(name): value.encode("utf-8") for name, value in extra.items()},
    )


class Driver:
    """Commands of the driver. A method returns its result, or returns DEFERRED and calls `respond` later."""

    def __init__(self):
        self.running = {}

    def follow(self, respond, name, url, kind, **settings):
        make = {"async": AsyncStreamingClient, "client": Client}[kind]
        settings["event_callback"] = lambda event: emit(of=name, event="item", value=describe_event(event))
        settings["error_callback"] = lambda message, http_error=None: emit(
            of=name, event="error", value=[message, str(http_error)]
        )
        client = make(str(url), **settings)  # Python 2.7 forbids a trailing comma here
        client.start(False)
        self.running[name] = client

    def relay(self, respond, name, url, port):
        server = StreamServer(port)
        server.add_stream(RelayStream("/relay", [str(url)]))
        server.start(False)
        self.running[name] = server

    def stop(self, respond, name):
        self.running.pop(name).stop()

    def poll(self, respond, url, last_seen=None):
        def ask():
            try:
                client = SynchronousClient(str(url), parse_event_body=False, last_event_seen=last_seen)
                respond(value=[describe_event(event) for event in client.receive_events()])
            except Exception as error:  # noqa: BLE001 - reported to the test
                respond(raised=type(error).__name__, message=str(error))

        threading.Thread(target=ask).start()
        return DEFERRED

    def publish(self, respond, url, items):
        events = [build_event(item) for item in items]
        publisher = EventPublisher(str(url))
        self.running[url] = publisher
        publisher.publish_events(events, lambda response: respond(value=response.code))
        return DEFERRED

    def publish_now(self, respond, url, items):
        return SynchronousEventPublisher(str(url)).publish_events([build_event(item) for item in items])

    def publish_on(self, respond, name, url, items):
        if name not in self.running:
            self.running[name] = ContinuousEventPublisher(str(url), buffering_time=0.1)
            self.running[name].start()
        for item in items:
            self.running[name].publish(build_event(item))


def main():
    driver = Driver()

    def execute(command):
        def respond(**reply):
            emit(n=command["n"], **reply)

        try:
            value = getattr(driver, command["do"])(respond, **command["with"])
        except Exception as error:  # noqa: BLE001 - reported to the test
            respond(raised=type(error).__name__, message=str(error))
        else:
            if value is not DEFERRED:
                respond(value=value)

    def read():
        for line in iter(sys.stdin.readline, ""):
            LOOP.add_callback(execute, json.loads(line))
        LOOP.add_callback(LOOP.stop)

    reader = threading.Thread(target=read)
    reader.daemon = True
    reader.start()
    LOOP.start()


main()
