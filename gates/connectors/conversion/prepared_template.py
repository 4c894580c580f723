"""Fast path for filling an input's update with the values of a message.

The update is split once: into the texts between its variables, and into operations as a prepared update needs them
(`broker/update/split.py`). A message then only supplies terms. The result is the text that the profile would build,
because leaders, remote stores and the general planner read that, with the split operations attached.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from decimal import Decimal
from functools import lru_cache

from pyoxigraph import NamedNode

from triplewire.broker.errors import ProfileError
from triplewire.broker.sparql import placeholders
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.update.split import Parameter, SplitOperation, SplitUpdateText, TermCache, split_update
from triplewire.jsap.profile import Profile
from triplewire.jsap.terms import UNDEF, format_term
from triplewire.jsap.variable_scan import VariableRole, scan_variables

_MARKER_PATTERN = re.compile(f"<{placeholders.CONSTANT_IRI_PREFIX}([0-9]+)>")
_RECURRING_TYPES = {str, int, Decimal}  # names of sensors, their readings, and the time of a message
_MAX_CACHED_VALUES = 4096
_MAX_CACHED_VALUE_CHARS = 200


class PreparedTemplate:
    """An update of a profile, split at its forced bindings. Those in `unbound_names` remain variables.

    Raises:
        ValueError: The update names a dataset, a variable stands where no plain term can, or the text can't be split.
    """

    def __init__(self, profile: Profile, update_id: str, unbound_names: Collection[str] = ()) -> None:
        entry = profile.updates[update_id]
        self._bindings = {name: binding for name, binding in entry.forced_bindings.items() if name not in unbound_names}
        self._namespaces = profile.namespaces
        self._terms_by_text = TermCache(Prologue())
        # The spelling is part of the key, because 1.0 equals 1.00.
        self._convert_recurring_value = lru_cache(_MAX_CACHED_VALUES, typed=True)(
            lambda name, value, _spelling: self._convert_value(name, value)
        )
        uses = [use for use in scan_variables(entry.sparql).variable_uses if use.name in self._bindings]
        markers = [NamedNode(f"{placeholders.CONSTANT_IRI_PREFIX}{index}") for index in range(len(self._bindings))]
        values = {**dict(zip(self._bindings, markers, strict=True)), **dict.fromkeys(unbound_names, UNDEF)}
        try:
            example = profile.update(update_id, values)
        except ProfileError as error:
            raise ValueError(str(error)) from error
        if example.using_graphs or example.using_named_graphs:
            raise ValueError("the update names a dataset")

        self._fragments = _MARKER_PATTERN.split(example.sparql)
        self._variable_indexes = list(map(int, self._fragments[1::2]))
        # A row has the terms of the variables, and then the update's own terms.
        self._own_terms: list[Parameter] = []
        self._operations_and_columns: list[tuple[SplitOperation, list[int]]] = []
        marker_count = 0
        for operation in split_update(example.sparql, Prologue()):
            self._own_terms += [term for term in operation.terms if term not in markers]
            row = [*markers, *self._own_terms]
            self._operations_and_columns.append((operation, [row.index(term) for term in operation.terms]))
            marker_count += sum(term in markers for term in operation.terms)
        if marker_count != len(uses) or any(use.role is not VariableRole.ORDINARY_TERM for use in uses):
            raise ValueError("a variable is not an ordinary term")

    def fill(self, values: Mapping[str, object]) -> SplitUpdateText | None:
        """Return the update with a value for each variable, or None if only the profile can build or refuse it."""
        texts = []
        row = []
        try:
            for name in self._bindings:
                value = values[name]
                if type(value) in _RECURRING_TYPES and len(spelling := str(value)) <= _MAX_CACHED_VALUE_CHARS:
                    text, term = self._convert_recurring_value(name, value, spelling)
                else:
                    text, term = self._convert_value(name, value)
                texts.append(text)
                row.append(term)
        except (ProfileError, ValueError):
            return None
        row += self._own_terms
        fragments = self._fragments.copy()
        fragments[1::2] = [texts[index] for index in self._variable_indexes]
        operations = [
            SplitOperation(example.prologue, example.shape, [row[column] for column in columns], example.values_rows)
            for example, columns in self._operations_and_columns
        ]
        return SplitUpdateText("".join(fragments), operations)

    def _convert_value(self, name: str, value: object) -> tuple[str, Parameter]:
        """Return a value as SPARQL text and as a term. Raise `ProfileError` or `ValueError` if it is no plain term."""
        binding = self._bindings[name]
        if value is None and not binding.is_required:
            value = binding.value
        text = format_term(value, binding, self._namespaces)
        term = self._terms_by_text[text]
        if term is None:
            raise ValueError("UNDEF leaves the variable in the text")
        return text, term
