"""Which queued updates share a request."""

from triplewire.broker.model import QuadCounts, Update
from triplewire.clients.application import OperationWithEndpoint
from triplewire.clients.connections.bundling import UpdateBundler
from triplewire.clients.connections.queued_update import QueuedUpdate
from triplewire.clients.protocol.delivery import UpdateDeliveryOutcome
from triplewire.clients.protocol.flows import UpdateReceipt


def test_bundle_ends_before_an_update_for_another_url():
    urls = [f"http://127.0.0.1/{path}" for path in "aaba"]
    queue = [QueuedUpdate(number, OperationWithEndpoint(Update("CLEAR ALL"), url)) for number, url in enumerate(urls)]
    bundler = UpdateBundler()
    bundler.record_attempt(urls[0], UpdateDeliveryOutcome.APPLIED, UpdateReceipt(QuadCounts(0, 0)))
    assert bundler.choose_bundle(queue[0], queue) == queue[:2]
