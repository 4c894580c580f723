"""Tests for grouping IP addresses for rate limits."""

from __future__ import annotations

import pytest

from triplewire.broker.security.sites import rate_limit_key

IPV4_ADDRESS = "192.0.2.1"


@pytest.mark.parametrize(
    ("address", "site"),
    [
        (IPV4_ADDRESS, IPV4_ADDRESS),
        ("2001:db8:1:2:3:4:5:6", "2001:db8:1:2::"),
        ("2001:db8:1:2::", "2001:db8:1:2::"),
        ("::1", "::"),
        ("::ffff:192.0.2.1", IPV4_ADDRESS),
        ("fe80::1%eth0", "fe80::"),
        ("no:address", "no:address"),
    ],
)
def test_ipv6_address_maps_to_its_64_bit_prefix(address, site):
    assert rate_limit_key(address) == site
