"""Tracking how many threads are free for background tasks."""

from __future__ import annotations

from triplewire.broker.model import OffloadedWork

from .tasks import BackgroundQueryTask


class TaskSlots:
    """The unfinished background tasks. `thread_count` of them run at the same time, besides one trial.

    Attributes:
        new_tasks: The tasks that the write queue has not been asked to run yet.
        awaited_tasks: The unfinished tasks of awaited queries.
    """

    def __init__(self, thread_count: int) -> None:
        self.new_tasks: list[OffloadedWork] = []
        self.awaited_tasks: list[BackgroundQueryTask] = []
        self._thread_count = thread_count
        self._tasks: set[OffloadedWork] = set()
        self._trial: OffloadedWork | None = None

    def __len__(self) -> int:
        return len(self._tasks)

    def __contains__(self, task: OffloadedWork) -> bool:
        return task in self._tasks

    @property
    def is_trial_running(self) -> bool:
        """Whether the thread for trials is in use."""
        return self._trial is not None

    @property
    def free_thread_count(self) -> int:
        """The number of further tasks that can run at once. It is negative while tasks wait for a thread."""
        return self._thread_count - len(self._tasks) + self.is_trial_running

    def add(self, task: BackgroundQueryTask) -> None:
        """Count a task that is about to start."""
        self._tasks.add(task)
        self.new_tasks.append(task)
        if task.is_awaited:
            self.awaited_tasks.append(task)
        if task.is_short:
            self._trial = task

    def remove(self, task: BackgroundQueryTask) -> None:
        """Free the thread of a finished task."""
        self._tasks.remove(task)
        if task.is_awaited:
            self.awaited_tasks.remove(task)
            if task in self.new_tasks:  # the core thread has run it
                self.new_tasks.remove(task)
        if task is self._trial:
            self._trial = None

    def take_new_tasks(self) -> tuple[OffloadedWork, ...]:
        """Return the tasks in `new_tasks`, and clear that list."""
        tasks = tuple(self.new_tasks)
        self.new_tasks.clear()
        return tasks
