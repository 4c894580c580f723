"""`triplewire top`: a broker's load, latencies and queues, on a screen that is refreshed."""

from __future__ import annotations

import shutil
import sys
import time
from collections.abc import Iterator

import click

from triplewire.broker.errors import BrokerRefused, ConnectionLost
from triplewire.clients.prefixes import escaped
from triplewire.clients.protocol.addresses import Addresses
from triplewire.clients.settings import ClientSettings

from .common import Access, access_options, is_terminal, url_option
from .help import example
from .top_figures import Interval, MetricsClient, Reading

_QUANTILES = (0.5, 0.9, 0.99)
_KINDS = 8
# What is counted, and the histogram that tells how long it took.
_WORK = (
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


def lines(between: Interval, url: str) -> Iterator[str]:
    """The lines of the screen."""
    now = between.now
    yield _head(now, url)
    yield ""
    yield f"{'':<20}{'a second':>10}" + "".join(f"{f'p{part * 100:g}':>10}" for part in _QUANTILES)
    for what, counter, histogram in _WORK:
        times = [between.quantile(part, histogram) if histogram else None for part in _QUANTILES]
        shown = "".join(f"{duration(each) if each is not None else '':>10}" for each in times)
        yield f"{what:<20}{number(between.rate(counter)):>10}{shown}".rstrip()
    yield f"{'errors':<20}{number(between.rate('triplewire_errors_total')):>10}{_errors(between)}"
    yield ""
    yield from _holdings(between)


def _head(now: Reading, url: str) -> str:
    releases = now.by("triplewire_build_info", "version")
    release = next(iter(releases), ("",))[0]
    uptime = duration(now.value("triplewire_uptime_seconds") or 0.0)
    return f"triplewire {escaped(release)} at {escaped(url)}: {_state(now)}, up for {uptime}"


def _state(now: Reading) -> str:
    if not now.value("triplewire_healthy"):
        return "STUCK"
    failing = [escaped(part) for (part,), fails in now.by("triplewire_problem", "part").items() if fails]
    return f"NOT WELL ({', '.join(failing)})" if failing else "well"


def _errors(between: Interval) -> str:
    by_status = sorted(between.rates("triplewire_errors_total", "status").items())
    return "".join(f"   {escaped(status)}: {number(rate)}" for status, rate in by_status)


def _holdings(between: Interval) -> Iterator[str]:
    now = between.now

    def count(name: str) -> str:
        return number(now.value(f"triplewire_{name}"))

    limit, active = count("requests_waiting_limit"), count("queries_active")
    yield f"queue          {count('requests_waiting')} of {limit}, {active} queries active"
    held, units = count("subscriptions"), count("units")
    yield f"subscriptions  {held} to {units} queries, {count('subscriptions_away')} disconnected"
    yield from _kinds(now)
    slow = between.rates("triplewire_slow_subscribers_total", "outcome")
    yield (
        f"subscribers    {count('subscribers')} connected; slow ones a second: "
        f"{number(slow.get('composed', 0.0))} coalesced, {number(slow.get('closed', 0.0))} closed"
    )
    yield f"dataset        {count('dataset_quads')} quads, {count('dataset_dead_quads')} deleted and not freed"
    if now.value("triplewire_journal_bytes") is not None:
        yield _journal(now)
    if now.value("triplewire_following_connected") is not None:
        state = "connected" if now.value("triplewire_following_connected") else "NOT CONNECTED"
        yield f"leader         {state}, {duration(now.value('triplewire_following_lag_seconds') or 0.0)} behind"
    consumers, lanes = count("stream_consumers"), count("stream_lanes")
    yield (
        f"streams        {count('streams')}, {consumers} consumers in {lanes} encodings, "
        f"{count('stream_workers')} workers, {size(between.rate('triplewire_stream_items_bytes_total'))}/s"
    )
    yield _process(between)


def _kinds(now: Reading) -> Iterator[str]:
    held = now.by("triplewire_subscriptions_by_kind", "followed", "form")
    most = sorted(held.items(), key=lambda one: (-one[1], one[0]))
    for kind, subscriptions in most[:_KINDS]:
        if subscriptions:
            yield f"  {escaped(' '.join(kind)):<24}{number(subscriptions):>10}"


def _journal(now: Reading) -> str:
    def value(name: str) -> float | None:
        return now.value(f"triplewire_journal_{name}")

    free = value("free_bytes")
    room = "" if free is None else f", {size(free)} free"
    followers, behind = number(value("followers")), number(value("followers_behind_records"))
    return (
        f"journal        {size(value('bytes'))}, {size(value('unsynced_bytes'))} not synced{room}; "
        f"{followers} followers, {behind} records behind"
    )


def _process(between: Interval) -> str:
    now = between.now
    busy = between.rate("process_cpu_seconds_total")
    cpu = "-" if busy is None else f"{busy * 100:.0f} %"
    files, most = number(now.value("process_open_fds")), number(now.value("process_max_fds"))
    return f"process        {cpu} of a core, {size(now.value('process_resident_memory_bytes'))}, {files} of {most} files"


def number(value: float | None) -> str:
    """With as many digits as matter; - for none."""
    if value is None:
        return "-"
    return f"{value:,.0f}" if value >= 100 or value == int(value) else f"{value:.2g}"


def duration(seconds: float) -> str:
    """In the unit that suits."""
    if seconds < 1e-3:
        return f"{seconds * 1e6:.0f} us"
    if seconds < 1:
        return f"{seconds * 1e3:.3g} ms"
    if seconds < 120:
        return f"{seconds:.3g} s"
    minutes = int(seconds // 60)
    return f"{minutes} min" if minutes < 120 else f"{minutes // 60} h {minutes % 60} min"


def size(value: float | None) -> str:
    """Bytes, in the unit that suits; - for none."""
    if value is None:
        return "-"
    for unit in ("B", "KiB", "MiB", "GiB"):
        if abs(value) < 1024:
            return f"{value:.3g} {unit}" if abs(value) < 1000 else f"{value:.0f} {unit}"
        value /= 1024
    return f"{value:.3g} TiB"


# What a terminal is told: another screen and no cursor, the way back, the first line, the rest of a line, and of all.
_BEGIN, _END = "\x1b[?1049h\x1b[?25l", "\x1b[?25h\x1b[?1049l"
_HOME, _REST_OF_LINE, _REST = "\x1b[H", "\x1b[K", "\x1b[J"


@click.command(epilog=example("triplewire top --once"))
@url_option
@access_options
@click.option(
    "--interval",
    type=click.FloatRange(min=0.1, max=3600),
    default=2.0,
    show_default=True,
    metavar="SECONDS",
    help="Time between two readings.",
)
@click.option("--once", is_flag=True, help="Print the figures of one interval, and end.")
def top(url: str, interval: float, once: bool, access: Access) -> None:
    """Show a broker's rates, latencies, queue, subscriptions, journal and streams, until Ctrl-C.

    The figures come from /metrics.  With authentication enabled, the client needs the scope admin.
    """
    authorization = access.authorization(Addresses.of(url))
    # What comes too late is asked for again anyway.
    settings = access.settings(ClientSettings(timeout_s=10.0, retries=0))
    client = MetricsClient(url, settings=settings, authorization=authorization)
    try:
        before = _read(client)
        if once:
            time.sleep(interval)
            print("\n".join(lines(Interval(before, _read(client)), url)))
        else:
            _watch(client, before, url, interval)
    finally:
        client.close()


def _watch(client: MetricsClient, before: Reading, url: str, interval: float) -> None:
    """Until Ctrl-C; a broker that has gone may come back."""
    on_screen = is_terminal()
    show = _draw if on_screen else _print
    if on_screen:
        sys.stdout.write(_BEGIN)
    try:
        shown: list[str] = [f"reading {escaped(url)} every {interval:g} s"]
        show(shown)
        while True:
            time.sleep(interval)
            try:
                now = _read(client)
            except ConnectionLost as error:
                show([f"{escaped(str(error))}; trying again", "", *(shown if on_screen else [])])
                continue
            shown = list(lines(Interval(before, now), url))
            before = now
            show(shown)
    finally:
        if on_screen:
            sys.stdout.write(_END)
            sys.stdout.flush()


def _read(client: MetricsClient) -> Reading:
    try:
        return client.read()
    except BrokerRefused as error:
        if error.status in {401, 403}:
            hint = "the metrics are for clients with the scope admin: see --identity and --token-file"
            raise click.ClickException(f"{error}; {hint}") from error
        raise


def _draw(shown: list[str]) -> None:
    """On the whole screen, as much of it as there is room for."""
    width, height = shutil.get_terminal_size()
    fitting = [line[:width] + _REST_OF_LINE for line in shown[:height]]
    sys.stdout.write(_HOME + "\r\n".join(fitting) + _REST)
    sys.stdout.flush()


def _print(shown: list[str]) -> None:
    print("\n".join([*shown, ""]), flush=True)
