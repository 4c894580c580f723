"""The time that quotas add to each request."""

from __future__ import annotations

import time
from dataclasses import replace

from triplewire.broker.config import LimitsConfig
from triplewire.gates.quotas import Quotas

ADDRESS = "192.0.2.1"


def test_reports_time_to_count_a_request_against_rate_limits():
    limits = replace(LimitsConfig(), client_requests_per_s=1e9, client_burst=10**6, address_requests_per_s=1e9)
    quotas, none = Quotas(limits), Quotas(LimitsConfig())

    def cost(call):
        best = 1.0
        for _ in range(20):
            start = time.perf_counter()
            for _ in range(1000):
                call()
            best = min(best, (time.perf_counter() - start) / 1000)
        return best * 1e6

    both = cost(lambda: quotas.count_request("a", ADDRESS))
    nothing = cost(lambda: none.count_request("", ADDRESS))
    print(f"{both:.2f} us with a client and an address, {nothing:.2f} us without limits")
