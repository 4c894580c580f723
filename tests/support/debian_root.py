"""A minimal Debian system in a folder, with only Python, make and git, and an ordinary user.

Each command runs in its own mount and process namespaces, so it leaves no mounts or processes behind. The packages come
from the sources that this machine's apt and pip are configured to use.
"""

from __future__ import annotations

import ast
import os
import shutil
import ssl
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

from .checkout import copy_project
from .requirements import missing, not_permitted, program

_PACKAGES = ("git", "make", "python3", "python3-venv")
_USER_ID = 1000
_HOME = Path("/home/user")
_CERTIFICATES = Path("/etc/host-certificates.pem")
_PIP_NETWORK_SETTINGS = ("default-timeout", "extra-index-url", "index-url", "proxy", "timeout", "trusted-host")
_PROXY_VARIABLES = ("http_proxy", "https_proxy", "no_proxy")
# The shell must not exec chroot, because the kernel forgets --kill-child for a process that changes its user.
_ENTER_ROOT_SCRIPT = f"""
mount -t proc proc "$1/proc"
mount --rbind /dev "$1/dev"
chroot --userspec={_USER_ID}:{_USER_ID} "$@" || exit
"""


class DebianRoot:
    """A new Debian system in `folder`, of this machine's release.

    Attributes:
        project: The copy of the project in which commands run, as a path outside the system.
    """

    def __init__(self, folder: Path) -> None:
        if os.geteuid() != 0 or _run(program("unshare"), "--mount", "--pid", "--net", "--fork", "true").returncode:
            not_permitted("permission to create namespaces")
        release, mirror = _find_debian_source()
        debootstrap = (program("debootstrap"), "--variant=minbase", f"--include={','.join(_PACKAGES)}")
        process = _run("unshare", "--mount", *debootstrap, release, folder, mirror)
        assert process.returncode == 0, process.stdout[-4000:]
        self._folder = folder
        self._enter_network = ()
        folder.chmod(0o755)
        _run("chroot", folder, "useradd", "--create-home", f"--uid={_USER_ID}", _HOME.name).check_returncode()
        self.project = copy_project(self._locate(_HOME))
        _run("chown", "-R", f"{_USER_ID}:{_USER_ID}", self.project).check_returncode()
        shutil.copyfile("/etc/hosts", self._locate(Path("/etc/hosts")))
        self._environment = {
            "HOME": _HOME,
            "LANG": "C.UTF-8",
            "PATH": "/usr/local/bin:/usr/bin:/bin",
            **self._copy_pip_settings(),
        }

    def run(self, script: str) -> str:
        """Run a shell script, check that it succeeds, and return its output and errors."""
        process = _run(*self._build_command(script))
        assert process.returncode == 0, process.stdout[-4000:]
        return process.stdout

    @contextmanager
    def start(self, script: str):
        """Run a shell script during the block, and yield its process, whose `stdout` is a pipe."""
        with subprocess.Popen(self._build_command(script), stdout=subprocess.PIPE, text=True) as process:
            try:
                yield process
            finally:
                process.kill()

    @contextmanager
    def offline(self):
        """Give the commands in the block a network that has only loopback, and in which the default ports are free."""
        command = ["unshare", "--net", "sh", "-ec", f"{program('ip')} link set lo up; echo ready; exec cat"]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as network:
            assert network.stdout.readline() == "ready\n"
            self._enter_network = (program("nsenter"), f"--target={network.pid}", "--net")
            try:
                yield
            finally:
                self._enter_network = ()

    def _build_command(self, script: str) -> list:
        variables = [f"{name}={value}" for name, value in self._environment.items()]
        return [
            *self._enter_network,
            *("unshare", "--mount", "--pid", "--fork", "--kill-child"),
            *("sh", "-ec", _ENTER_ROOT_SCRIPT, "sh", self._folder),
            *("env", "--ignore-environment", f"--chdir={_HOME / self.project.name}", *variables),
            *("bash", "-ec", script),
        ]

    def _locate(self, path: Path) -> Path:
        return self._folder / path.relative_to("/")

    def _copy_pip_settings(self) -> dict[str, str | Path]:
        """Copy the certificates that this machine's pip trusts, and return the variables for reaching its index."""
        lines = _run(sys.executable, "-m", "pip", "config", "list").stdout.splitlines()
        entries = [line.partition("=") for line in lines if line.startswith(("global.", "install.", ":env:."))]
        # Environment variables override the files.
        entries.sort(key=lambda entry: entry[0].startswith(":env:"))
        settings = {key.partition(".")[2]: ast.literal_eval(value) for key, _, value in entries}
        variables = {name: value for name, value in os.environ.items() if name.lower() in _PROXY_VARIABLES}
        for name in settings.keys() & _PIP_NETWORK_SETTINGS:
            variables[f"PIP_{name.upper().replace('-', '_')}"] = settings[name]
        if certificates := settings.get("cert") or ssl.get_default_verify_paths().cafile:
            shutil.copyfile(certificates, self._locate(_CERTIFICATES))
            variables["PIP_CERT"] = _CERTIFICATES
        return variables


def _find_debian_source() -> list[str]:
    """Return the release and the mirror from which this machine's apt installs."""
    query = ("indextargets", "--format", "$(CODENAME) $(REPO_URI)", "Label: Debian", "Component: main")
    sources = [line.split() for line in _run(program("apt-get"), *query).stdout.splitlines()]
    # Suites such as bookworm-updates hold only a few packages.
    releases = [source for source in sources if "-" not in source[0]]
    return releases[0] if releases else missing("Debian's package lists (apt-get update)")


def _run(*command) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
