"""The command `triplewire top`, which shows a broker's load, latencies and queues."""

from __future__ import annotations

import shutil
import sys
import time
from collections.abc import Iterator

import click
from rich import filesize

from triplewire.broker.errors import BrokerRefused, ConnectionLost
from triplewire.clients.prefixes import escape_control_characters
from triplewire.clients.settings import ClientSettings

from .broker_lists import SeveralUrls
from .common import CredentialAndTlsOptions, broker_options, is_terminal
from .help import SectionedCommand, format_examples
from .top_metrics import MetricsClient, MetricsInterval, MetricsSnapshot

_DISPLAYED_LATENCY_QUANTILES = (0.5, 0.9, 0.99)
_MAX_SUBSCRIPTION_KINDS_SHOWN = 8
# For each row: its label, its counter, and the histogram of its durations.
_RATE_TABLE_ROWS = (
    ("updates", "triplewire_updates_total", "triplewire_update_seconds"),
    ("queries", "triplewire_queries_total", "triplewire_query_seconds"),
    ("waiting in queue", "triplewire_core_wait_seconds_count", "triplewire_core_wait_seconds"),
    ("processing", "triplewire_core_work_seconds_count", "triplewire_core_work_seconds"),
    ("journal syncs", "triplewire_journal_sync_seconds_count", "triplewire_journal_sync_seconds"),
    ("subscribes", "triplewire_subscribes_total", ""),
    ("notifications", "triplewire_notifications_total", ""),
    ("rows in these", "triplewire_notification_rows_total", ""),
    ("stream events", "triplewire_stream_items_total", ""),
)


def format_screen(interval: MetricsInterval, url: str) -> Iterator[str]:
    """Yield the lines that `triplewire top` shows: a broker's rates, latencies and gauges between two readings."""
    now = interval.end_snapshot
    yield _format_title(now, url)
    yield ""
    yield f"{'':<20}{'per second':>10}" + "".join(f"{f'p{part * 100:g}':>10}" for part in _DISPLAYED_LATENCY_QUANTILES)
    for label, counter, histogram in _RATE_TABLE_ROWS:
        times = [
            interval.histogram_quantile(part, histogram) if histogram else None for part in _DISPLAYED_LATENCY_QUANTILES
        ]
        quantile_cells = "".join(f"{format_duration(seconds) if seconds is not None else '':>10}" for seconds in times)
        yield f"{label:<20}{format_number(interval.counter_rate(counter)):>10}{quantile_cells}".rstrip()
    yield (
        f"{'errors':<20}{format_number(interval.counter_rate('triplewire_errors_total')):>10}"
        f"{_format_error_rates(interval)}"
    )
    yield ""
    yield from _format_gauges(interval)


def _format_title(now: MetricsSnapshot, url: str) -> str:
    releases = now.sum_by_labels("triplewire_build_info", "version")
    release = next(iter(releases), ("",))[0]
    uptime = format_duration(now.sum_matching_samples("triplewire_uptime_seconds") or 0.0)
    return (
        f"triplewire {escape_control_characters(release)} at {escape_control_characters(url)}: {_format_health(now)}, "
        f"up for {uptime}"
    )


def _format_health(now: MetricsSnapshot) -> str:
    if not now.sum_matching_samples("triplewire_healthy"):
        return "STUCK"
    failing = [
        escape_control_characters(part)
        for (part,), fails in now.sum_by_labels("triplewire_problem", "part").items()
        if fails
    ]
    return f"UNHEALTHY ({', '.join(failing)})" if failing else "healthy"


def _format_error_rates(interval: MetricsInterval) -> str:
    by_status = sorted(interval.counter_rates_by_label("triplewire_errors_total", "status").items())
    return "".join(f"   {escape_control_characters(status)}: {format_number(rate)}" for status, rate in by_status)


def _format_gauges(interval: MetricsInterval) -> Iterator[str]:
    now = interval.end_snapshot

    def count(name: str) -> str:
        return format_number(now.sum_matching_samples(f"triplewire_{name}"))

    limit, active = count("requests_waiting_limit"), count("queries_active")
    yield f"queue          {count('requests_waiting')} of {limit}, {active} queries active"
    subscriptions, units = count("subscriptions"), count("units")
    yield f"subscriptions  {subscriptions} to {units} queries, {count('subscriptions_away')} disconnected"
    yield from _format_subscription_counts(now)
    slow = interval.counter_rates_by_label("triplewire_slow_subscribers_total", "outcome")
    yield (
        f"subscribers    {count('subscribers')} connected; slow ones per second: "
        f"{format_number(slow.get('composed', 0.0))} coalesced, {format_number(slow.get('closed', 0.0))} closed"
    )
    yield f"dataset        {count('dataset_quads')} quads, {count('dataset_dead_quads')} deleted and not freed"
    if now.sum_matching_samples("triplewire_journal_bytes") is not None:
        yield _format_journal_metrics(now)
    if now.sum_matching_samples("triplewire_following_connected") is not None:
        state = "connected" if now.sum_matching_samples("triplewire_following_connected") else "NOT CONNECTED"
        yield (
            f"leader         {state}, "
            f"{format_duration(now.sum_matching_samples('triplewire_following_lag_seconds') or 0.0)} behind"
        )
    consumers, encodings = count("stream_consumers"), count("stream_lanes")
    yield (
        f"streams        {count('streams')}, {consumers} consumers in {encodings} encodings, "
        f"{count('stream_workers')} workers, "
        f"{format_size(interval.counter_rate('triplewire_stream_items_bytes_total'))}/s"
    )
    yield _format_process_metrics(interval)


def _format_subscription_counts(now: MetricsSnapshot) -> Iterator[str]:
    counts = now.sum_by_labels("triplewire_subscriptions_by_kind", "followed", "form")
    ranked = sorted(counts.items(), key=lambda entry: (-entry[1], entry[0]))
    for kind, subscriptions in ranked[:_MAX_SUBSCRIPTION_KINDS_SHOWN]:
        if subscriptions:
            yield f"  {escape_control_characters(' '.join(kind)):<24}{format_number(subscriptions):>10}"


def _format_journal_metrics(now: MetricsSnapshot) -> str:
    def value(name: str) -> float | None:
        return now.sum_matching_samples(f"triplewire_journal_{name}")

    free = value("free_bytes")
    free_space = "" if free is None else f", {format_size(free)} free"
    followers = format_number(value("followers"))
    behind = format_number(value("followers_behind_records"))
    return (
        f"journal        {format_size(value('bytes'))}, {format_size(value('unsynced_bytes'))} not synced{free_space}; "
        f"{followers} followers, {behind} records behind"
    )


def _format_process_metrics(interval: MetricsInterval) -> str:
    now = interval.end_snapshot
    busy = interval.counter_rate("process_cpu_seconds_total")
    cpu = "-" if busy is None else f"{busy * 100:.0f} %"
    files = format_number(now.sum_matching_samples("process_open_fds"))
    max_files = format_number(now.sum_matching_samples("process_max_fds"))
    return (
        f"process        {cpu} of a core, {format_size(now.sum_matching_samples('process_resident_memory_bytes'))}, "
        f"{files} of {max_files} files"
    )


def format_number(value: float | None) -> str:
    """Format a number for display, or `-` for None. Fractions below 100 get two significant digits."""
    if value is None:
        return "-"
    return f"{value:,.0f}" if value >= 100 or value == int(value) else f"{value:.2g}"


def format_duration(seconds: float) -> str:
    """Format a duration in a suitable unit."""
    if seconds < 1e-3:
        return f"{seconds * 1e6:.0f} us"
    if seconds < 1:
        return f"{seconds * 1e3:.3g} ms"
    if seconds < 120:
        return f"{seconds:.3g} s"
    minutes = int(seconds // 60)
    return f"{minutes} min" if minutes < 120 else f"{minutes // 60} h {minutes % 60} min"


def format_size(value: float | None) -> str:
    """Format a number of bytes in a suitable unit, or `-` for None."""
    return "-" if value is None else filesize.decimal(round(value))


# ANSI escape sequences. Full screen is the alternate screen with a hidden cursor.
_ENTER_FULL_SCREEN = "\x1b[?1049h\x1b[?25l"
_LEAVE_FULL_SCREEN = "\x1b[?25h\x1b[?1049l"
_CURSOR_HOME = "\x1b[H"
_CLEAR_REST_OF_LINE = "\x1b[K"
_CLEAR_REST_OF_SCREEN = "\x1b[J"


@click.command(cls=SectionedCommand, epilog=format_examples("triplewire top --once"))
@broker_options(several_urls=SeveralUrls.REFUSE)
@click.option(
    "--interval",
    type=click.FloatRange(min=0.1, max=3600),
    default=2.0,
    show_default=True,
    metavar="SECONDS",
    help="Time between two readings.",
)
@click.option("--once", is_flag=True, help="Print the metrics of one interval, and exit.")
def top(url: str, interval: float, once: bool, access: CredentialAndTlsOptions) -> None:
    """Show a broker's rates, latencies, queue, subscriptions, journal and streams, until Ctrl+C.

    The numbers come from /metrics. With authentication enabled, the client needs the scope admin.
    """
    access = access.limit_wait(10.0)
    authorization = access.create_token_source(url)
    # No retries, because the next interval reads the metrics again anyway.
    settings = access.build_settings(ClientSettings(retries=0))
    client = MetricsClient(url, settings=settings, authorization=authorization)
    try:
        before = _read_metrics(client)
        if once:
            time.sleep(interval)
            print("\n".join(format_screen(MetricsInterval(before, _read_metrics(client)), url)))
        else:
            _refresh_forever(client, before, url, interval)
    finally:
        client.close()


def _refresh_forever(client: MetricsClient, before: MetricsSnapshot, url: str, interval: float) -> None:
    """Refresh the display until Ctrl+C, and keep trying while the broker is unreachable."""
    on_screen = is_terminal()
    show = _draw_screen if on_screen else _print_lines
    if on_screen:
        sys.stdout.write(_ENTER_FULL_SCREEN)
    try:
        screen_lines: list[str] = [f"reading {escape_control_characters(url)} every {interval:g} s"]
        show(screen_lines)
        while True:
            time.sleep(interval)
            try:
                now = _read_metrics(client)
            except ConnectionLost as error:
                show(
                    [
                        f"{escape_control_characters(str(error))}; trying again",
                        "",
                        *(screen_lines if on_screen else []),
                    ]
                )
                continue
            screen_lines = list(format_screen(MetricsInterval(before, now), url))
            before = now
            show(screen_lines)
    finally:
        if on_screen:
            sys.stdout.write(_LEAVE_FULL_SCREEN)
            sys.stdout.flush()


def _read_metrics(client: MetricsClient) -> MetricsSnapshot:
    try:
        return client.read()
    except BrokerRefused as error:
        if error.status in {401, 403}:
            hint = "the metrics are for clients with the scope admin: see --identity and --token-file"
            raise click.ClickException(f"{error}; {hint}") from error
        raise


def _draw_screen(screen_lines: list[str]) -> None:
    """Redraw the terminal with as much of the text as fits."""
    width, height = shutil.get_terminal_size()
    fitting = [line[:width] + _CLEAR_REST_OF_LINE for line in screen_lines[:height]]
    sys.stdout.write(_CURSOR_HOME + "\r\n".join(fitting) + _CLEAR_REST_OF_SCREEN)
    sys.stdout.flush()


def _print_lines(screen_lines: list[str]) -> None:
    print("\n".join([*screen_lines, ""]), flush=True)
