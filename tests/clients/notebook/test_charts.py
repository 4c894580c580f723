"""Tests of charts of live queries."""

import io

import pytest
from PIL import Image
from support.waiting import wait_until

from triplewire.clients import ClientSettings
from triplewire.clients.notebook import Live, chart

pytestmark = pytest.mark.slow

FAST_RECONNECT = ClientSettings(backoff_first_s=0.01, backoff_longest_s=0.05)
SELECT = "SELECT ?room ?t { ?room <urn:t> ?t }"


def insert(room, value):
    return f"INSERT DATA {{ <urn:{room}> <urn:t> {value} }}"


@pytest.fixture
def live(fake):
    with Live(fake.ws, SELECT, settings=FAST_RECONNECT) as live:
        yield live


def count_bars(live_chart):
    with live_chart._draw_lock:
        return len(live_chart._figure.axes[0].patches)


def lines(figure):
    return {line.get_label(): line.get_ydata().tolist() for line in figure.axes[0].lines}


def test_chart_without_x_plots_arrival_time_with_line_per_group(fake, live):
    live_chart = chart(live, y="t", by="room")
    fake.update(insert("a", 1))
    fake.update(insert("b", 2))
    fake.update("DELETE DATA { <urn:a> <urn:t> 1 } ; INSERT DATA { <urn:a> <urn:t> 3 }")
    live.wait(3, timeout_s=30)

    assert lines(live_chart.draw()) == {"a": [1, 3], "b": [2]}


def test_png_file_is_updated_until_live_query_closes(fake, live, tmp_path):
    path = tmp_path / "chart.png"
    live_chart = chart(live, y="t", to=path, every_s=0.05, size=(2, 1))
    first = path.read_bytes()
    assert Image.open(io.BytesIO(first)).size == (200, 100)

    fake.update(insert("a", 1))
    wait_until(lambda: path.read_bytes() != first)
    live.close()
    wait_until(lambda: not live_chart._redraw_thread.is_alive())
    assert repr(live_chart) == "<Chart of t: stopped>"


def test_redraws_are_rate_limited_and_include_last_change(fake, live, tmp_path):
    with (
        chart(live, x="room", y="t", to=tmp_path / "hourly.png", every_s=3600) as hourly,
        chart(live, x="room", y="t", to=tmp_path / "frequent.png", every_s=0.05) as frequent,
    ):
        for number in range(50):
            fake.update(insert(f"room{number}", number))
            live.wait()
        wait_until(lambda: count_bars(frequent) == 50)

    assert hourly.drawn <= 2  # the initial picture, and one for the first change


def test_stopped_chart_is_not_redrawn(fake, live, tmp_path):
    with chart(live, y="t", to=tmp_path / "chart.png", every_s=0.01) as live_chart:
        pass
    drawn = live_chart.drawn
    fake.update(insert("a", 1))
    live.wait(timeout_s=30)

    assert not live_chart._redraw_thread.is_alive()
    assert live_chart.drawn == drawn


def test_chart_shows_error_message_instead_of_plot_while_a_y_value_is_not_numeric(fake, live):
    live_chart = chart(live, x="room", y="t")
    fake.update(insert("a", '"hot"'))
    live.wait(timeout_s=30)
    assert live_chart.draw().texts[0].get_text() == "t has a value that is not a number: 'hot'"

    fake.update('DELETE DATA { <urn:a> <urn:t> "hot" } ; INSERT DATA { <urn:a> <urn:t> 1 }')
    live.wait(timeout_s=30)
    assert [bar.get_height() for bar in live_chart.draw().axes[0].patches] == [1]


def test_chart_shows_a_note_when_the_broker_connection_is_lost(fake, live):
    live_chart = chart(live, y="t")
    fake.stop()
    wait_until(lambda: not live.connected)

    assert "connection is lost" in live_chart.draw().get_supxlabel()
    fake.start()


def test_invalid_chart_arguments_raise_immediately_to_the_caller(fake, live):
    for mistake in ({"y": "w"}, {"y": "t", "x": "w"}, {"y": "t", "by": "w"}):
        with pytest.raises(ValueError, match="w: not a variable"):
            chart(live, **mistake)
    for mistake in ({"y": ()}, {"y": "t", "points": 0}, {"y": "t", "every_s": 0}):
        with pytest.raises(ValueError, match="at least"):
            chart(live, **mistake)
    with pytest.raises(FileNotFoundError):
        chart(live, y="t", to="/absent/chart.png")
    fake.update(insert("a", '"hot"'))
    live.wait(timeout_s=30)
    with pytest.raises(ValueError, match="'hot'"):
        chart(live, y="t")


def test_save_uses_format_of_file_extension(live, tmp_path):
    live_chart = chart(live, y="t", title="Rooms")
    live_chart.save(tmp_path / "chart.svg")

    assert b"<svg" in (tmp_path / "chart.svg").read_bytes()
    assert live_chart._redraw_thread is None
