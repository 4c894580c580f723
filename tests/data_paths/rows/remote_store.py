"""An input whose broker writes to a remote store. The numbers are published to MQTT, and read from that store."""

from __future__ import annotations

from types import SimpleNamespace

import httpx
from support.numbered_readings import fetch_readings
from support.running import RunningOxigraph
from support.value_histories import HTTP

from data_paths.row import TIMEOUT_S, CannotOccur

from .inputs import MqttInput, build_reading


class RemoteStore(MqttInput):
    """The link leads to the store, and not to Mosquitto."""

    covers = (("store", "remote"),)
    outage_cause = "endpoint"
    lost_position = CannotOccur("The input has the position, and the store has none.")
    loses_power = CannotOccur("A broker with a remote store has no data directory.")

    def __init__(self, site):
        super().__init__(site)
        self.store = RunningOxigraph.start()
        site.callback(self.store.stop)
        HTTP.post(self.store.update, data={"update": "CREATE GRAPH <urn:readings>"}).raise_for_status()
        self.link = site.link_to(httpx.URL(self.store.url).port)
        self.settings["update"] = "CLEAR GRAPH ?g ; INSERT { [] <urn:n> ?n ; <urn:at> ?at } WHERE {}"

    def start_with(self, overrides):
        return self.site.start_broker(
            *overrides,
            f"store.query_endpoint=http://{self.link.address}/query",
            f"store.update_endpoint=http://{self.link.address}/update",
            f"store.endpoint_timeout_s={TIMEOUT_S}",
            data=None,
        )

    def read(self):
        return fetch_readings(SimpleNamespace(http=self.store.url))

    def send_before_first_contact(self):
        self.wait_until_connected()
        self.send_more()

    def refuses_one(self):
        """The store cannot clear a graph that it does not have."""
        self.start_working()
        self.expect_set_aside(build_reading(0, graph="urn:unknown"), "urn:unknown")

    def no_effect(self):
        """The readings lack their value, which `filters` permits."""
        self.settings |= {"filters": True, "max_silence_s": TIMEOUT_S}
        self.start_working()
        self.expect_silence(lambda: build_reading(None))
