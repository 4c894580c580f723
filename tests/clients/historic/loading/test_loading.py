"""Tests of opening parts and of resuming a load."""

import pytest
from support.hand_made_parts import observations, write_parts

from triplewire.clients.historic.loading.loading import load_into_broker, open_part_files
from triplewire.clients.historic.loading.online import OnlineLoadSettings
from triplewire.clients.historic.part_files import PartFilesError
from triplewire.clients.sparql import SparqlClient

LINES = observations(50)


@pytest.mark.slow
def test_repeated_load_sends_nothing_unless_restarted_or_graph_differs(fake, tmp_path):
    write_parts(tmp_path, LINES)
    files = open_part_files(str(tmp_path))
    with SparqlClient(fake.http) as client:
        line_counts = [
            load_into_broker(files, client, fake.http, settings, restart=restart).sent_line_count
            for settings, restart in [
                (None, False),
                (None, False),
                (None, True),
                (OnlineLoadSettings(target_graph="g:1"), False),
            ]
        ]
    assert line_counts == [len(LINES), 0, len(LINES), len(LINES)]
    assert len(fake.store) == 2 * len(LINES)


def test_local_nquads_part_files_are_opened_without_starting_spark(tmp_path):
    write_parts(tmp_path, LINES)

    def never():
        raise AssertionError

    files = open_part_files(tmp_path.as_uri(), never)
    assert files.total_lines == len(LINES)


def test_directory_without_manifest_raises_parts_error(tmp_path):
    with pytest.raises(PartFilesError, match=r"manifest\.json"):
        open_part_files(str(tmp_path / "none"))
