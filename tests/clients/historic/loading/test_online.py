"""Tests of loading parts into a running broker."""

import json
import os
import threading

import httpx
import pytest
from pyoxigraph import RdfFormat, parse
from support.hand_made_parts import observations, write_parts
from support.running import RunningBroker

from triplewire.broker.errors import BrokerRefused, ConnectionLost
from triplewire.clients.historic.loading.online import (
    LoadInterrupted,
    OnlineLoader,
    OnlineLoadSettings,
    UploadChunkSettings,
)
from triplewire.clients.historic.loading.resume import START_POSITION, LoadPosition, locate_progress_file
from triplewire.clients.historic.part_files import PartFilesError
from triplewire.clients.settings import ClientSettings
from triplewire.clients.sparql import SparqlClient

pytestmark = pytest.mark.slow

LINES = observations(240, lines_each=5)  # so that the chunks below end between subjects
FIXED_CHUNKS = UploadChunkSettings(initial_lines=100, min_lines=100, max_lines=100)
SAVE_EVERY_CHUNK = OnlineLoadSettings(chunk_settings=FIXED_CHUNKS, progress_save_interval_s=0.0)


@pytest.fixture
def client(fake):
    with SparqlClient(fake.http, settings=ClientSettings(retries=0)) as client:
        yield client


def progress_file_for(files, url="http://a/"):
    return locate_progress_file(files.directory, files.manifest_hash, url, os.environ)


def parse_quads(lines):
    return set(parse(b"".join(lines), RdfFormat.N_QUADS))


def create_loader(client, files, settings=SAVE_EVERY_CHUNK, **more):
    more.setdefault("sleep", lambda _: None)
    return OnlineLoader(client, files, progress_file_for(files), settings, **more)


def reply_after_lines(fake, line_count, replies):
    """Return a progress callback that queues `replies` at the fake broker once `line_count` lines are loaded."""
    return lambda lines: fake.replies.extend(replies) if lines == line_count else None


def count_updates(fake):
    return sum(request["path"] == "/update" for request in fake.requests)


@pytest.mark.parametrize("gzipped", [False, True])
def test_loader_uploads_all_files_in_chunks_and_reports_progress_after_each(fake, client, tmp_path, gzipped):
    progress = []
    files = write_parts(tmp_path, LINES, 3, gzipped=gzipped)
    loaded = create_loader(client, files, on_progress=progress.append).run()

    assert set(fake.store) == parse_quads(LINES)
    assert (loaded.sent_line_count, loaded.previously_loaded_line_count, count_updates(fake)) == (
        len(LINES),
        0,
        3 + 12,  # Three empty updates measure the overhead of a request.
    )
    assert progress == [0, *(part * 400 + chunk for part in range(3) for chunk in (100, 200, 300, 400))]
    assert progress_file_for(files).read() == LoadPosition(3)


def test_no_subject_is_split_over_requests_even_if_a_chunk_is_halved(fake, client, tmp_path):
    files = write_parts(tmp_path, observations(100, lines_each=7), 1)
    create_loader(client, files, on_progress=reply_after_lines(fake, 0, [(413, {}, b"too much")] * 2)).run()

    assert len(fake.store) == 700
    assert {request["body"].count(" .\n") % 7 for request in fake.requests} == {0}


def test_every_load_request_carries_the_clients_priority_header(fake, tmp_path):
    with SparqlClient(fake.http, settings=ClientSettings(urgency=6)) as urgent:
        create_loader(urgent, write_parts(tmp_path, LINES)).run()

    assert {request["headers"].get("priority") for request in fake.requests} == {"u=6"}


def test_resumed_load_skips_acknowledged_lines(fake, client, tmp_path):
    files = write_parts(tmp_path, LINES, 3)
    create_loader(client, files).run()
    before = count_updates(fake)
    loaded = create_loader(client, files).run()
    assert (loaded.sent_line_count, loaded.previously_loaded_line_count, count_updates(fake) - before) == (
        0,
        len(LINES),
        3,
    )

    progress_file_for(files).save(LoadPosition(1, 250))
    loaded = create_loader(client, files).run()
    assert (loaded.sent_line_count, loaded.previously_loaded_line_count) == (len(LINES) - 650, 650)
    assert not loaded.restarted_after_data_loss


@pytest.mark.parametrize("position", [LoadPosition(0, 1), LoadPosition(1), LoadPosition(1, 250), LoadPosition(3)])
def test_load_restarts_if_broker_lost_acknowledged_lines(fake, client, tmp_path, position):
    files = write_parts(tmp_path, LINES, 3)
    progress_file_for(files).save(position)
    loaded = create_loader(client, files).run()

    assert loaded.restarted_after_data_loss
    assert set(fake.store) == parse_quads(LINES)


def test_one_deleted_quad_does_not_restart_the_load(fake, client, tmp_path):
    files = write_parts(tmp_path, LINES, 3)
    create_loader(client, files).run()
    gone = next(iter(parse_quads([LINES[-1]])))
    fake.store.remove(gone)
    loaded = create_loader(client, files).run()

    assert not loaded.restarted_after_data_loss
    assert gone not in fake.store


def test_load_resumes_at_saved_position_if_its_verification_query_gets_403(fake, client, tmp_path):
    files = write_parts(tmp_path, LINES, 3)
    progress_file_for(files).save(LoadPosition(1))
    loaded = create_loader(client, files, on_progress=reply_after_lines(fake, 400, [(403, {}, b"no")])).run()

    assert loaded.sent_line_count == 800
    assert set(fake.store) == parse_quads(LINES[400:])


@pytest.mark.parametrize("status", [429, 500, 503, 504])
def test_retryable_status_is_retried_with_backoff(fake, client, tmp_path, status):
    waits = []
    on_progress = reply_after_lines(fake, 0, [(status, {}, b"not now")] * 5)
    loaded = create_loader(client, write_parts(tmp_path, LINES), sleep=waits.append, on_progress=on_progress).run()

    assert set(fake.store) == parse_quads(LINES)
    assert len(waits) == 5
    assert all(0 < wait <= 30 for wait in waits)
    assert loaded.sent_line_count == len(LINES)


def test_long_outage_interrupts_load_and_saves_progress(fake, client, tmp_path):
    files = write_parts(tmp_path, LINES)
    on_progress = reply_after_lines(fake, 200, [(503, {}, b"not now")] * 10_000)
    settings = OnlineLoadSettings(chunk_settings=FIXED_CHUNKS, retry_timeout_s=0.05)
    with pytest.raises(LoadInterrupted, match=r"not now.*200 of 1200 lines are loaded"):
        create_loader(client, files, settings, on_progress=on_progress).run()

    assert progress_file_for(files).read() == LoadPosition(0, 200)
    fake.replies.clear()
    assert create_loader(client, files).run().previously_loaded_line_count == 200
    assert set(fake.store) == parse_quads(LINES)


def test_broker_unreachable_from_the_start_is_not_retried(tmp_path):
    """The URL may be wrong."""
    files = write_parts(tmp_path, LINES)
    with (
        SparqlClient("http://127.0.0.1:9/") as client,
        pytest.raises(ConnectionLost, match="can't reach") as caught,
    ):
        create_loader(client, files).run()

    assert not isinstance(caught.value, LoadInterrupted)


@pytest.mark.parametrize("status", [400, 401, 403])
def test_client_error_status_ends_load_and_saves_progress(fake, client, tmp_path, status):
    files = write_parts(tmp_path, LINES)
    on_progress = reply_after_lines(fake, 100, [(status, {}, b"never")])
    with pytest.raises(BrokerRefused, match="never"):
        create_loader(client, files, on_progress=on_progress).run()

    assert progress_file_for(files).read() == LoadPosition(0, 100)


def test_chunk_rejected_as_too_large_is_halved(fake, client, tmp_path):
    files = write_parts(tmp_path, LINES, 1)
    loaded = create_loader(client, files, on_progress=reply_after_lines(fake, 0, [(413, {}, b"too much")] * 2)).run()

    assert set(fake.store) == parse_quads(LINES)
    sizes = [request["body"].count(" .\n") for request in fake.requests[3:]]
    assert sizes[:5] == [100, 50, 25, 25, 50]
    assert max(sizes[6:]) <= 25
    assert loaded.sent_line_count == len(LINES)


def test_single_line_rejected_as_too_large_ends_the_load(fake, client, tmp_path):
    on_progress = reply_after_lines(fake, 0, [(413, {}, b"too much")] * 100)
    with pytest.raises(BrokerRefused, match="too much"):
        create_loader(client, write_parts(tmp_path, LINES, 1), on_progress=on_progress).run()


def test_invalid_line_is_reported_by_part_and_line_number(fake, client, tmp_path):
    files = write_parts(tmp_path, [*LINES[:250], b"nonsense\n", *LINES[250:]], 1)
    with pytest.raises(PartFilesError, match=r"part-00000\.nq, line 251: .*N-Quads.*200 of 1201 lines are loaded"):
        create_loader(client, files).run()

    assert set(fake.store) == parse_quads(LINES[:200])


@pytest.mark.parametrize("change", [1, -1])
def test_file_whose_line_count_differs_from_the_manifest_fails_the_load(client, tmp_path, change):
    files = write_parts(tmp_path, LINES, 1)
    manifest = json.loads((tmp_path / "manifest.json").read_text())
    manifest["parts"][0]["lines"] += change
    (tmp_path / "manifest.json").write_text(json.dumps(manifest))
    files = type(files)(str(tmp_path))

    with pytest.raises(PartFilesError, match="its manifest says"):
        create_loader(client, files).run()
    assert progress_file_for(files).read() != LoadPosition(1)


def test_repeated_load_into_named_graph_finds_its_data_there_and_does_not_restart(fake, client, tmp_path):
    files = write_parts(tmp_path, LINES, 2)
    settings = OnlineLoadSettings(chunk_settings=FIXED_CHUNKS, target_graph="g:1")
    create_loader(client, files, settings).run()

    assert {quad.graph_name.value for quad in fake.store} == {"g:1"}
    assert not create_loader(client, files, settings).run().restarted_after_data_loss


def test_load_completes_after_broker_is_killed_and_restarted(tmp_path):
    files = write_parts(tmp_path / "parts", observations(20_000), 4)
    arguments = ["--data", str(tmp_path / "data"), "--set=log.level=WARNING"]
    broker = RunningBroker.start(*arguments, memory=False)
    port = httpx.URL(broker.http).port
    half = threading.Event()
    result = []
    try:
        with SparqlClient(broker.http, settings=ClientSettings(urgency=6)) as client:
            load = OnlineLoader(
                client,
                files,
                progress_file_for(files),
                OnlineLoadSettings(progress_save_interval_s=0.1),
                on_progress=lambda lines: half.set() if lines > files.total_lines // 3 else None,
            )
            thread = threading.Thread(target=lambda: result.append(load.run()))
            thread.start()
            assert half.wait(60)
            broker.kill()
            broker = RunningBroker.start(*arguments, "--http-port", str(port), memory=False)
            thread.join(60)
            assert result
            assert not result[0].restarted_after_data_loss
            dump = httpx.get(
                f"{broker.http}/rdf-graph-store?default",
                headers={"Accept": "application/n-triples"},
            )
    finally:
        broker.kill()

    assert parse_quads([dump.content]) == parse_quads(observations(20_000))


def test_restarted_broker_without_journal_receives_everything_again(tmp_path):
    files = write_parts(tmp_path / "parts", LINES, 4)
    broker = RunningBroker.start()
    port = httpx.URL(broker.http).port
    try:
        with SparqlClient(broker.http) as client:
            create_loader(client, files).run()
            broker.kill()
            broker = RunningBroker.start("--http-port", str(port))
            loaded = create_loader(client, files).run()
            assert loaded.restarted_after_data_loss
            assert client.ask(f"ASK {{ {LINES[0].decode()} }}")
    finally:
        broker.kill()


def test_saved_load_progress_is_ignored_for_a_different_set_of_files(tmp_path):
    files = write_parts(tmp_path, LINES, 4)
    progress_file_for(files).save(LoadPosition(2))
    assert progress_file_for(write_parts(tmp_path, LINES, 3)).read() == START_POSITION
