"""The data model that the gates, the core and the clients share. Importing this package starts nothing.

Terms are pyoxigraph's `NamedNode`, `BlankNode`, `Literal` and `Triple`, which are immutable and hashable. A row is a
tuple of terms in the order of the query's variables, with None for an unbound variable. Results are bags of rows. A
delta is two disjoint bags, and consecutive deltas can be added up.

Classes that are created for every update have `Final` fields instead of `frozen=True`, which makes construction five
times slower.
"""

from .core import ClockTick, CoreRequest, CoreRequestOutcome, FollowUp, OffloadedTaskDone, OffloadedWork
from .deferrals import BatchCuts, Claim, Deferral, Portions, Splitting, Wait, WriteDeferred
from .deltas import ElementOutcome, PossibleDatasetChanges, QuadCounts, QuadDelta, QuadPattern
from .queries import Bindings, BindingsDelta, QuadDump, Query, QueryForm, QueryTables, new_row_counter
from .subscriptions import (
    CoreOutputMessage,
    Failure,
    Notification,
    SubscribeRequest,
    SubscriberId,
    SubscriberLeft,
    SubscriberMessage,
    SubscribesAbandoned,
    Subscription,
    SubscriptionResumed,
    SubscriptionResumePoint,
    SubscriptionsBehind,
    Unsubscribed,
    UnsubscribeRequest,
)
from .terms import GraphName, Row, Term, VariableValues
from .views import DatasetView, QuadMatcher, SnapshotPurpose
from .writes import (
    ANY_DIGEST,
    HISTORY_EDIT_PREFIX,
    DeclaredReading,
    EarlyPlan,
    Elements,
    FeedGraph,
    GraphPrecondition,
    GraphStoreOperation,
    GraphStoreWrite,
    HistoryEditRequest,
    IdempotencyReceipt,
    JournalReplayRequest,
    LateReading,
    MergedRecord,
    NamedCall,
    Refusal,
    Update,
    UpdateResult,
)

__all__ = [
    "ANY_DIGEST",
    "HISTORY_EDIT_PREFIX",
    "BatchCuts",
    "Bindings",
    "BindingsDelta",
    "Claim",
    "ClockTick",
    "CoreOutputMessage",
    "CoreRequest",
    "CoreRequestOutcome",
    "DatasetView",
    "DeclaredReading",
    "Deferral",
    "EarlyPlan",
    "ElementOutcome",
    "Elements",
    "Failure",
    "FeedGraph",
    "FollowUp",
    "GraphName",
    "GraphPrecondition",
    "GraphStoreOperation",
    "GraphStoreWrite",
    "HistoryEditRequest",
    "IdempotencyReceipt",
    "JournalReplayRequest",
    "LateReading",
    "MergedRecord",
    "NamedCall",
    "Notification",
    "OffloadedTaskDone",
    "OffloadedWork",
    "Portions",
    "PossibleDatasetChanges",
    "QuadCounts",
    "QuadDelta",
    "QuadDump",
    "QuadMatcher",
    "QuadPattern",
    "Query",
    "QueryForm",
    "QueryTables",
    "Refusal",
    "Row",
    "SnapshotPurpose",
    "Splitting",
    "SubscribeRequest",
    "SubscriberId",
    "SubscriberLeft",
    "SubscriberMessage",
    "SubscribesAbandoned",
    "Subscription",
    "SubscriptionResumePoint",
    "SubscriptionResumed",
    "SubscriptionsBehind",
    "Term",
    "UnsubscribeRequest",
    "Unsubscribed",
    "Update",
    "UpdateResult",
    "VariableValues",
    "Wait",
    "WriteDeferred",
    "new_row_counter",
]
