"""Tests that a run removes only the output of earlier runs."""

import pytest

from triplewire.clients.historic.errors import HistoryError
from triplewire.clients.historic.parts.output import PartsManifest, prepare_output_folder
from triplewire.clients.historic.plain.local_folder import LocalFolder


@pytest.fixture(params=["local", pytest.param("hadoop", marks=pytest.mark.slow)])
def folder(request, tmp_path):
    if request.param == "local":
        return LocalFolder(str(tmp_path))
    from triplewire.clients.historic.spark.hadoop import HadoopFolder

    return HadoopFolder(request.getfixturevalue("spark"), str(tmp_path))


def test_files_with_similar_names_stay(folder, tmp_path):
    names = {"records-2024.csv", "records-202401011200/a.csv", "records-202401011300", "records-old/kind=quads/part-0"}
    for name in (*names, f"{prepare_output_folder(folder, overwrite=False)}/kind=quads/part-0"):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).touch()
    PartsManifest(()).write(folder)

    prepare_output_folder(folder, overwrite=True)

    assert {str(path.relative_to(tmp_path)) for path in tmp_path.rglob("*") if path.is_file()} == names


@pytest.mark.parametrize("content", [b'{"name": "app", "parts": []}', b"[]", b"\xff"])
def test_manifest_of_another_program_stays(folder, tmp_path, content):
    (tmp_path / "manifest.json").write_bytes(content)
    with pytest.raises(HistoryError):
        prepare_output_folder(folder, overwrite=True)
    assert (tmp_path / "manifest.json").read_bytes() == content
