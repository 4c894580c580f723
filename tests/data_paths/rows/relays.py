"""Links between relays. The numbers are published at one relay, and read from the replay buffer of another.

Of two relays, the one with the lower name connects. So all links of the watched node `z` pass through the proxy. The
publisher's relay has a second neighbor, because it would refuse events without any.
"""

from __future__ import annotations

import time

from support.running import free_port
from support.running_relay import RunningRelay
from support.running_tracker import RunningTracker
from support.value_histories import HTTP
from support.waiting import wait_until

from data_paths.link import HOST
from data_paths.row import TIMEOUT_S, CannotOccur, Row
from triplewire.broker.wire.gap_markers import GAP_EVENT_TYPE

PUBLISHER_SOURCE_ID = "publisher"


class RelayLinks(Row):
    covers = (("relay link", "relay"),)
    part = "streams"
    first_sync = "*/news.items"
    refuses_one = CannotOccur("The publisher's relay has accepted each event by the rules that all relays apply.")

    def __init__(self, site):
        super().__init__(site)
        tracker = site.adopt(RunningTracker.start("--set=tracker.collect_s=0", "--set=tracker.relink_s=1"))
        self.common_settings = [f"relay.trackers={tracker.http}", f"relay.dial_s={TIMEOUT_S}", "relay.gap_tries=2"]
        self.link = site.link_to(free_port())
        self.publisher = self.streams_url = None

    def start_relay(self, *settings):
        arguments = [f"--set={setting}" for setting in (*self.common_settings, *settings)]
        return self.site.adopt(RunningRelay.start(*arguments))

    def start(self, *settings):
        if self.publisher is None:
            self.publisher = self.start_relay("relay.node=a", f"streams.news.source_id={PUBLISHER_SOURCE_ID}")
            self.start_relay("relay.node=b")
        if self.site.optional_data:
            settings += (f"store.data={self.site.folder / 'data'}", "streams.news.keep=true")
        self.start_watched("relay.node=z", f"relay.links_at=ws://{self.link.address}/links", *settings)

    def start_watched(self, *settings):
        arguments = [f"--set={setting}" for setting in (*self.common_settings, *settings)]
        self.broker = self.site.adopt(
            RunningRelay.start(*arguments, f"--link-port={self.link.peer_port}", env=self.site.env)
        )
        self.streams_url = self.broker.streams

    def read_health(self):
        return HTTP.get(f"http://{HOST}:{self.link.peer_port}/health").json()

    def send(self, numbers):
        events = [{"Event-Id": str(n), "Source-Id": "test", "Syntax": "text/plain", "Body": "x"} for n in numbers]
        wait_until(lambda: HTTP.post(f"{self.publisher.streams}/news/publish", json=events).is_success)

    def list_events(self):
        url = f"{self.streams_url}/news/long-polling?non-blocking=1&past-events-limit=1000"
        response = HTTP.get(url, headers={"Accept": "application/json"})
        return response.json() if response.is_success else []  # A relay that is cut off refuses consumers.

    def read(self):
        return [int(event["Event-Id"]) for event in self.list_events() if event["Source-Id"] == "test"]

    def lost_position(self):
        self.common_settings.append("relay.kept_s=1")
        self.start_working()
        self.link.cut()
        self.expect_problem(self.outage_cause)
        self.send(self.take_numbers())
        time.sleep(2)  # Those events expire at the other relays. Only the newest batch is retained longer.
        self.send_more()
        self.link.restore()
        self.expect_delivery()  # before a newer batch lets this one expire too
        self.expect_recovery()
        assert GAP_EVENT_TYPE in [event.get("Event-Type") for event in self.list_events()]

    def no_effect(self):
        self.start(f"streams.news.source_id={PUBLISHER_SOURCE_ID}")
        self.send_more()
        self.expect_problem("source_id")
        self.broker.stop()
        self.start()
        self.expect_recovery()


class OverlayBrokerLinks(RelayLinks):
    covers = (("relay link", "broker"),)

    def start_watched(self, *settings):
        own_settings = f"relay.port={self.link.peer_port}", "streams.news.overlay=true"
        self.broker = self.site.start_broker(*self.common_settings, *own_settings, *settings, data=None)
        self.streams_url = self.broker.streams

    def read_health(self):
        return Row.read_health(self)
