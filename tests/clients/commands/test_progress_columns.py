"""The columns of the progress bars."""

from rich.progress import Progress

from triplewire.clients.commands.progress_columns import RunningTimeColumn


def test_time_keeps_counting_when_the_bar_is_full():
    now_s = 0
    progress = Progress(get_time=lambda: now_s)
    progress.advance(progress.add_task("loading", total=1))
    now_s = 200
    (task,) = progress.tasks
    assert task.finished
    assert "200" in RunningTimeColumn().render(task)
