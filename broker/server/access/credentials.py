"""The certificate and the permissions of a broker, relay or tracker: reloading them, and reporting their problems."""

from __future__ import annotations

from collections.abc import Callable
from datetime import UTC, datetime
from typing import Any

from triplewire.broker.model.lifecycle import Status
from triplewire.gates.tls import ServerCertificate


class ReloadableCredentials:
    """The certificate and the permissions, which SIGHUP reloads.

    `reload_permissions` is a function that reloads the permissions, and returns whether it has succeeded.
    """

    def __init__(self, tls: ServerCertificate | None, reload_permissions: Callable[[], bool]) -> None:
        self._tls = tls
        self._reload_permissions = reload_permissions
        self._are_permissions_current = True

    def reload(self) -> None:
        """Reload the certificate and the permissions. If a file is invalid, its previous version stays in use."""
        if self._tls is not None:
            self._tls.reload()
        self._are_permissions_current = self._reload_permissions()

    def status(self) -> Status:
        """Report the expiry of the certificate, if there is one, and the files that could not be reloaded."""
        return Status(self._report_certificate(), self._find_problems())

    def _report_certificate(self) -> dict[str, Any]:
        if self._tls is None or (expires_at := self._tls.expires_at) is None:
            return {}
        remaining_s = round((expires_at - datetime.now(UTC)).total_seconds())
        return {"certificate": {"expires_at": expires_at.isoformat(), "remaining_s": remaining_s}}

    def _find_problems(self) -> dict[str, str]:
        failures = []
        if self._tls is not None and self._tls.reload_error:
            failures.append(f"the previous certificate is still in use: {self._tls.reload_error}")
        if not self._are_permissions_current:
            failures.append("the previous permissions are still in force; the log has the error in their file")
        return {"certificate": "" if self._tls is None else self._tls.describe_expiry(), "reload": "; ".join(failures)}
