"""Stream clients: blocking and asyncio consumers and publishers, and event filters.

Events are instances of `triplewire.broker.wire.items.Item`.
"""

from triplewire.broker.wire.items import Item

from .consumer import AsyncStreamConsumer, StreamConsumer
from .continuous import AsyncContinuousPublisher, ContinuousPublisher
from .following import Gap
from .new_items import new_item
from .publisher import AsyncStreamPublisher, StreamPublisher
from .settings import StreamSettings

__all__ = [
    "AsyncContinuousPublisher",
    "AsyncStreamConsumer",
    "AsyncStreamPublisher",
    "ContinuousPublisher",
    "Gap",
    "Item",
    "StreamConsumer",
    "StreamPublisher",
    "StreamSettings",
    "new_item",
]
