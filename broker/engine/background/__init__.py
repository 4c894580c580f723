"""Background evaluation: queries that are too slow for the core run on snapshots, and report back in the core's order.

Either of two things can be slow:

- Only the initial results, as for a simple query with a million rows. The subscription joins an ordinary query group
  immediately, and an `InitialResultsTask` evaluates a snapshot of that instant. Changes that the core computes in the
  meantime are deferred and merged in, so the subscriber receives results that are current when they arrive.
- The changes as well. The subscriptions move to a `BackgroundQueryGroup`, and a `FullEvaluationTask` evaluates the
  whole query whenever a write has affected it. No publisher waits for that, and the changes of several updates can
  arrive as one notification. After a delay, the subscriptions return to the core for another try, even while
  updates continue: they wait for initial results like new ones, and get the difference from the rows that they have.

So a subscription is in one of five states. `coordinator.py` makes all transitions.

| state      | kept in      | its group is         | next                                                           |
|------------|--------------|----------------------|----------------------------------------------------------------|
| queued     | `backlog.py` | none yet             | loading; background if its SPU cannot load results             |
| loading    | `loading.py` | on the core          | core; background if too slow; queued after a failed trial      |
| core       |              | on the core          | background if a change is too slow                             |
| background | `groups.py`  | a background group   | returning or core, after the delay of `core_retries.py`        |
| returning  | `loading.py` | on the core          | core; background if too slow                                   |

A *trial* is a brief attempt to evaluate a queued query that may be fast, on an extra thread while the others are busy.

The queries of triggers pass through the same states, but the core waits for their evaluations
(`broker/engine/awaited_queries.py`).

In any state but *core*, the subscribe request may still be unanswered (`replies.py`).

With a remote store, a burst of updates or an outage also *postpones* queries that are not slow. Their groups return to
the core without a delay or another evaluation, as soon as their results are current.

This package runs on the core thread and starts no threads. After each request the core calls
`collect_messages_and_tasks`, and the write queue then delivers the messages and runs the new tasks.
"""

from .coordinator import BackgroundQueryCoordinator

__all__ = ["BackgroundQueryCoordinator"]
