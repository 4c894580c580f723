import ssl

import pytest

from triplewire.broker.errors import ClientError
from triplewire.broker.runtime.tls import client_context


def test_certificates_and_host_names_are_verified_by_default():
    context = client_context(None)

    assert context.verify_mode is ssl.CERT_REQUIRED
    assert context.check_hostname
    assert context.minimum_version is ssl.TLSVersion.TLSv1_2


def test_verify_false_accepts_any_certificate():
    context = client_context(None, verify=False)

    assert context.verify_mode is ssl.CERT_NONE
    assert not context.check_hostname


@pytest.mark.parametrize("content", [None, "no certificate"])
def test_unusable_ca_file_raises_error_with_its_path(tmp_path, content):
    path = tmp_path / "ca.pem"
    if content is not None:
        path.write_text(content)

    with pytest.raises(ClientError, match=r"ca\.pem: expected a PEM file"):
        client_context(str(path))
