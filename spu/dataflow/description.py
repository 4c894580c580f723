"""Descriptions of a plan: its label in the metrics, a summary, and its rules."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from triplewire.spu.units.unit import EvaluationStrategy

from .operators.sources import CHOOSING_AGGREGATES
from .planner.queries import PlannedQuery
from .rules import (
    IN_LIST,
    AggregateStage,
    AskStage,
    Body,
    Call,
    Chain,
    Compute,
    ConstructStage,
    DeadlineStage,
    Distinct,
    DistinctStage,
    Equal,
    Exists,
    Expression,
    Filter,
    GraphMode,
    Item,
    Link,
    Lookup,
    OperatorSource,
    Path,
    PathSource,
    Plan,
    QuadSource,
    RankingStage,
    Repetition,
    Rule,
    SliceStage,
    Slot,
    Stage,
    TimedCompute,
    TimeTest,
    Union,
    ValuesSource,
    list_inner_bodies,
    list_links,
    list_slots,
    walk_items,
)


def choose_label(plan: Plan) -> EvaluationStrategy:
    """Return the label of a plan, which depends on its last operator."""
    match [stage for stage in plan.stages if not isinstance(stage, DeadlineStage)]:
        case [*_, RankingStage() | SliceStage()]:
            return EvaluationStrategy.SLICED
        case [*_, ConstructStage()]:
            return EvaluationStrategy.CONSTRUCTED
        case [*_, AggregateStage() as stage] if not _has_only_counts(stage):
            return EvaluationStrategy.GROUPED
        case [_, *_]:
            return EvaluationStrategy.COUNTED
    is_plain = all(
        isinstance(item.source, QuadSource | ValuesSource) if isinstance(item, Lookup) else not list_inner_bodies(item)
        for item in walk_items(plan.output.body)
    )
    return EvaluationStrategy.JOINED if is_plain else EvaluationStrategy.KEYED


def _has_only_counts(stage: AggregateStage) -> bool:
    return all(function == "COUNT" for function, _ in stage.calls)


def describe_plan(plan: Plan) -> str:
    """Describe in one line how a plan finds the changes of its results."""
    sources = [lookup.source for lookup in plan.list_lookups() if isinstance(lookup.source, QuadSource | PathSource)]
    if not sources:
        return "not affected by any update"
    is_single = len(sources) == 1 and isinstance(sources[0], QuadSource)
    return "; ".join(["one pattern" if is_single else "joined from the changed quads", *map(_summarize, plan.stages)])


def _summarize(stage: Stage) -> str:
    match stage:
        case AggregateStage(_, key_count):
            has_choices = any(function.split()[0] in CHOOSING_AGGREGATES for function, _ in stage.calls)
            subject = "counts" if _has_only_counts(stage) else "the values" if has_choices else "totals"
            return f"{subject} are kept{' for each group' if key_count else ''}"
        case AskStage():
            return "counts are kept"
        case DeadlineStage():
            return "the coming times are kept"
        case DistinctStage():
            return "the solutions of each row are counted"
        case SliceStage():
            return "the chosen rows are kept while they match"
        case RankingStage(_, window):
            return "the top rows are kept" if window.has_limit else "the rows are kept in order"
    return "the solutions of each triple are counted"


def format_rules(planned: PlannedQuery) -> list[str]:
    """Write the rules of a plan as indented lines, with the variables and constants of one of its queries."""
    return list(RuleFormatter(planned).format_plan())


class RuleFormatter:
    """A writer of a plan's rules, with the variables and constants of one of its queries."""

    def __init__(self, planned: PlannedQuery) -> None:
        self._plan = plan = planned.plan
        self._slot_names = planned.slot_names
        terms = {**dict(plan.constants), **dict(zip(plan.parameters, planned.instance.parameter_values, strict=True))}
        self._names = {slot: "UNDEF" if term is None else str(term) for slot, term in terms.items()}

    def format_plan(self) -> Iterator[str]:
        """Yield the lines of all rules."""
        for number, stage in enumerate(self._plan.stages, 1):
            yield from self._format_rule(f"operator {number} ({_summarize(stage)}) takes", stage.rule)
        yield from self._format_rule("the results take", self._plan.output)

    def name_slots(self, rule: Rule) -> None:
        """Name the slots of a rule. A slot has its variable's name, with a number if that name is missing or taken."""
        slots = {*rule.head, *(slot for item in walk_items(rule.body) for slot in list_slots(item))}
        taken: set[str] = set()
        for slot in sorted(slots & self._slot_names.keys()):
            variable = "" if self._slot_names[slot].startswith("_:") else self._slot_names[slot]
            self._names[slot] = f"?{variable}" if variable and variable not in taken else f"?{variable}_{slot}"
            taken.add(variable)

    def _format_rule(self, reader: str, rule: Rule) -> Iterator[str]:
        self.name_slots(rule)
        yield f"{reader} {self._format_slots(rule.head)} from"
        yield from self._format_body(rule.body)

    def _format_slots(self, slots: Iterable[Slot]) -> str:
        return f"({' '.join(self._names[slot] for slot in slots)})"

    def _format_body(self, body: Body) -> Iterator[str]:
        for item in body:
            for number, inner in enumerate(list_inner_bodies(item) or [()]):
                yield f"  {'or' if number else self.format_item(item)}"
                yield from (f"  {line}" for line in self._format_body(inner))

    def format_item(self, item: Item) -> str:
        """Format an item without its nested bodies. Its rule must have been passed to `name_slots`."""
        match item:
            case Lookup():
                return self._format_lookup(item)
            case Equal(left, right):
                return f"{self._names[left]} is {self._names[right]}"
            case Compute(target, expression) | TimedCompute(target, expression) | TimeTest(target, _, expression):
                return f"{self._names[target]} is {self._format_expression(expression)}"
            case Filter(expression):
                return f"if {self._format_expression(expression)}"
            case Exists(target):
                return f"{self._names[target]} is whether there is"
            case Distinct(_, slots):
                return f"each distinct {self._format_slots(slot for slot in slots if slot >= 0)} of"
        assert isinstance(item, Union), "only a compiled rule joins the parameters"
        return "either"

    def _format_lookup(self, lookup: Lookup) -> str:
        source, names = lookup.source, [self._names[slot] for slot in lookup.slots]
        match source:
            case QuadSource(predicate, _, mode):
                verb = str(predicate or names[2])
            case PathSource(path):
                verb, mode = _format_path(path), list_links(path)[0].source.mode
            case OperatorSource(number):
                return f"{self._format_slots(lookup.slots)} in operator {number + 1}"
            case _:
                return f"{self._format_slots(lookup.slots[1:])} in {names[0]}"
        return f"{names[0]} {verb} {names[1]}{f' in {names[-1]}' if mode is GraphMode.EACH else ''}"

    def _format_expression(self, expression: Expression) -> str:
        if not isinstance(expression, Call):
            return self._names[expression]
        operands = list(map(self._format_expression, expression.arguments))
        if expression.name == IN_LIST:
            return f"({' in '.join(operands)})"
        is_infix = len(operands) > 1 and len(expression.name) <= 2 and not expression.name.isalpha()
        return f"({f' {expression.name} '.join(operands)})" if is_infix else f"{expression.name}({', '.join(operands)})"


def _format_path(path: Path) -> str:
    match path:
        case Link(source, is_backwards, excluded):
            others = "(to a blank node)" if not excluded else f"!({'|'.join(sorted(map(str, excluded)))})"
            return f"{'^' * is_backwards}{source.predicate or others}"
        case Repetition(inner, allows_zero_length, is_transitive):
            return f"{_format_path(inner)}{('*' if allows_zero_length else '+') if is_transitive else '?'}"
    return f"({('/' if isinstance(path, Chain) else '|').join(map(_format_path, path.paths))})"
