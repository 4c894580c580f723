"""The npm package of the JavaScript client: its types, and its React hook on a server and in Chromium."""

from __future__ import annotations

import shutil
import subprocess
from contextlib import chdir
from pathlib import Path

import pytest
from browser.actions import post_update
from click.testing import CliRunner
from playwright.sync_api import expect
from support.npm import install_npm_packages

from triplewire.clients.commands.npm import pack

SOURCES = Path(__file__).parent / "react"
SERVER = """
import { renderToString } from "react-dom/server";
import { Triplewire } from "triplewire";
import { createLists } from "./lists.mjs";
console.log(renderToString(createLists(new Triplewire("", { WebSocket: function () { process.exit(1); } }))));
"""
BROWSER = """
import { hydrateRoot } from "react-dom/client";
import { Triplewire } from "triplewire";
import * as lists from "./lists.mjs";
Object.assign(window, lists, { broker: new Triplewire(window.brokerUrl) });
hydrateRoot(document.querySelector("main"), lists.createLists(broker));
"""
MOVE_BACK_AND_FORTH = """async () => {
  commits.length = renderedRows.length = 0;
  for (let move = 0; move < 100; move++) {
    const state = move % 2 ? "draft" : "approved";
    await broker.update(`WITH <urn:g> DELETE { <urn:a> ?p ?o } INSERT { <urn:a> ?p "${state}" }
      WHERE { <urn:a> ?p ?o }`);
  }
  return [[...new Set(commits)], [...new Set(renderedRows)]];
}"""

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]


def run(project, *command):
    result = subprocess.run(command, cwd=project, capture_output=True, text=True, timeout=300, check=False)
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout.strip()


@pytest.fixture(scope="module")
def project(tmp_path_factory):
    """Return the folder of a project that has installed the package."""
    folder = tmp_path_factory.mktemp("project")
    for source in (install_npm_packages("react", SOURCES), SOURCES):
        shutil.copytree(source, folder, symlinks=True, dirs_exist_ok=True)
    with chdir(folder):
        package = CliRunner().invoke(pack).output.strip()
    run(folder, "npm", "install", "--prefer-offline", "--no-audit", package)
    return folder


def test_types_accept_earlier_programs_and_refuse_the_wrong_kind_of_row(project):
    assert (
        run(project, "npx", "tsc", "--strict", "--noEmit", "--target", "es2022", "--module", "preserve", "types.ts")
        == ""
    )


def test_hook_hydrates_and_commits_each_update_in_one_step_without_rendering_other_rows(project, browser, broker):
    post_update(broker, "INSERT DATA { GRAPH <urn:g> { <urn:a> <urn:state> 'draft' . <urn:b> <urn:state> 'draft' } }")
    html = run(project, "node", "--input-type=module", "-e", SERVER)
    assert html == '<ul class="loading"></ul>' * 2
    (project / "main.mjs").write_text(BROWSER, encoding="utf-8")
    run(project, "npx", "rolldown", "main.mjs", "--format", "iife", "--file", "bundle.js")
    problems = []
    with browser.new_page() as page:
        page.on("pageerror", lambda error: problems.append(str(error)))
        page.on("console", lambda message: message.type == "error" and problems.append(message.text))
        page.goto(f"{broker.http}/health")  # A blank page has the origin null, which the broker refuses.
        page.set_content(f"<main>{html}</main><script>brokerUrl = '{broker.http}'</script>")
        page.add_script_tag(path=project / "bundle.js")
        expect(page.locator("ul.live")).to_have_count(2)
        assert page.evaluate(MOVE_BACK_AND_FORTH) == [[2], ["urn:a"]]
    assert problems == []
