"""The IRIs of callers."""

from __future__ import annotations

from dataclasses import replace

import pytest
from pyoxigraph import NamedNode

from triplewire.broker.config import Config, build_section
from triplewire.broker.errors import Forbidden
from triplewire.broker.rights import NO_RIGHTS, OWNER_CLIENT_ID, UNRESTRICTED_ACCESS, Access, qualify_client_id
from triplewire.broker.security.callers import CallerIris
from triplewire.gates.http.admission import Grant

BROKER, PROVIDER, FOLLOWER = "https://broker.example", "https://id.example", "https://follower.example"


def create_names(leader="", **security):
    return CallerIris(build_section(Config, {"security": security, "follow": {"url": leader}}))


def test_no_two_users_have_the_same_iri():
    leader = create_names(provider=PROVIDER, directory="security")
    only_provider = create_names(provider="https://other.example")
    follower = create_names(BROKER, provider=BROKER, issuer=FOLLOWER)
    owner = Access(OWNER_CLIENT_ID)
    iris = [leader.identify(UNRESTRICTED_ACCESS), leader.identify(owner), follower.identify(owner)]
    for name in ("ann", "Ann", "owner", "ann%40x", "ann@x", "person:ann", f"ann@{PROVIDER}", "ä <>"):
        iris += [
            leader.identify(Access(name, issuer=BROKER)),
            leader.identify(Access(name, issuer=BROKER, is_invited=True)),
            leader.identify(Grant(name).access),
            follower.identify(Access(qualify_client_id(name, FOLLOWER), issuer=FOLLOWER)),
            leader.identify(Access(qualify_client_id("webapp", PROVIDER), issuer=PROVIDER, subject=name)),
            only_provider.identify(Access(OWNER_CLIENT_ID, issuer="https://other.example", subject=name)),
        ]
    assert len(set(map(NamedNode, iris))) == len(iris)


@pytest.mark.parametrize(("is_invited", "kind"), [(False, "client"), (True, "person")])
def test_user_of_the_leader_has_the_same_iri_at_a_follower(is_invited, kind):
    access = Access("ann", issuer=BROKER, is_invited=is_invited)
    qualified = replace(access, client_id=qualify_client_id("ann", BROKER))
    assert {
        create_names().identify(access),
        create_names(BROKER, provider=BROKER).identify(access),
        create_names(BROKER, provider=BROKER, provider_kind="external").identify(qualified),
    } == {f"urn:triplewire:user:{kind}:ann"}


@pytest.mark.parametrize(
    ("leader", "access"),
    [
        (BROKER, Access("ann", issuer="https://localhost:8443")),
        ("", replace(UNRESTRICTED_ACCESS, rights=NO_RIGHTS)),
        ("", Access("webapp", issuer=PROVIDER)),
    ],
)
def test_caller_who_could_be_mistaken_for_another_is_refused(leader, access):
    with pytest.raises(Forbidden):
        create_names(leader, provider=PROVIDER).identify(access)
