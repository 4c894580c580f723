"""Print requirements for pip, each pinned to its lower bound. An argument is `dependencies` or the name of an extra."""

from __future__ import annotations

import sys

from packaging.requirements import Requirement

from .checkout import PROJECT


def pin_to_lower_bound(text: str) -> str:
    requirement = Requirement(text)
    (bound,) = (specifier.version for specifier in requirement.specifier if specifier.operator == ">=")
    requirement.specifier &= f"=={bound}"
    return str(requirement)


if __name__ == "__main__":
    groups = PROJECT["optional-dependencies"] | {"dependencies": PROJECT["dependencies"]}
    for name in sys.argv[1:]:
        print(*map(pin_to_lower_bound, groups[name]), sep="\n")
