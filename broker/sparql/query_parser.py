"""The parser's layer for graph patterns and queries. See `parser` for the whole."""

from __future__ import annotations

from .expression_parser import CONSTRAINT_STARTS, ExpressionParser
from .term_parser import IRI_STARTS, LITERAL_STARTS
from .tree import (
    Bind,
    Column,
    Constant,
    Element,
    Expression,
    Feature,
    Filter,
    Group,
    InGraph,
    Lateral,
    Minus,
    Optional,
    Select,
    Service,
    SortKey,
    SubSelect,
    Triples,
    Union,
    Values,
)
from .triple_parser import NODE_STARTS

QUERY_KEYWORDS = frozenset({"SELECT", "ASK", "CONSTRUCT", "DESCRIBE"})
UPDATE_KEYWORDS = frozenset(
    {"INSERT", "DELETE", "LOAD", "CLEAR", "DROP", "CREATE", "COPY", "MOVE", "ADD", "WITH"}
)
_CONDITION_STARTS = CONSTRAINT_STARTS | {"variable"}
_MODIFIER_KEYWORDS = frozenset({"GROUP", "HAVING", "ORDER", "LIMIT", "OFFSET"})


class QueryParser(ExpressionParser):
    """The parser layer that reads queries and group graph patterns."""

    def read_query(self) -> Select:
        """Read a whole query."""
        if self.lookahead in UPDATE_KEYWORDS:
            self.raise_syntax_error(self.token.start, "this is an update, where a query is expected")
        if self.lookahead not in QUERY_KEYWORDS:
            self.raise_expected("a query: SELECT, ASK, CONSTRUCT or DESCRIBE")
        select = self._read_query_form(is_nested=False)
        if self.lookahead in _MODIFIER_KEYWORDS:
            self.raise_syntax_error(
                self.token.start,
                "the order of clauses is GROUP BY, HAVING, ORDER BY, LIMIT and OFFSET, each once",
            )
        if self.lookahead != "end":
            self.raise_expected("the end of the query")
        return select

    # --- graph patterns ---------------------------------------------------------------------------------------------

    def read_group(self) -> Group:
        """Read a group graph pattern, with its braces."""
        group = Group(start=self.expect("{").start)
        if self.lookahead == "SELECT":
            group.elements.append(SubSelect(self._read_query_form(is_nested=True)))
        else:
            while self.lookahead != "}":
                if self.lookahead in NODE_STARTS:
                    group.elements.append(self.read_triples())
                else:
                    group.elements.append(self._read_group_element(group))
                    self.accept(".")
        group.end = self.expect("}").end
        return group

    def _read_group_element(self, group: Group) -> Element:
        start = self.token.start
        if self.lookahead == "FILTER":
            return self._read_filter(group)
        if self.accept("BIND"):
            return Bind(*self._read_assignment())
        if self.accept("OPTIONAL"):
            return Optional(self.read_group(), start)
        if self.accept("MINUS"):
            return Minus(self.read_group())
        if self.accept("LATERAL"):
            self.features.add(Feature.LATERAL)
            return Lateral(self.read_group())
        if self.accept("GRAPH"):
            return InGraph(self.read_graph_name(), self.read_group(), start)
        if self.accept("SERVICE"):
            return self._read_service()
        if self.accept("VALUES"):
            return self._read_values_block()
        return self._read_union()

    def _read_union(self) -> Union:
        if self.lookahead == "SELECT":
            self.raise_syntax_error(self.token.start, "a nested SELECT needs braces of its own: { SELECT … }")
        if self.lookahead in _MODIFIER_KEYWORDS and self.token.text.isupper():
            self.raise_syntax_error(self.token.start, f"{self.lookahead} belongs after the closing }}")
        if self.lookahead != "{":
            self.raise_expected("a variable or an IRI to begin a triple, a keyword such as FILTER, or }")
        groups = [self.read_group()]
        while self.accept("UNION"):
            groups.append(self.read_group())
        return Union(groups)

    def _read_filter(self, group: Group) -> Filter:
        after_triples = (
            bool(group.elements) and isinstance(group.elements[-1], Triples) and self.previous.text != "."
        )
        start = self.consume().start
        expression = self.read_constraint()
        return Filter(
            expression, start, self.token.end if self.lookahead == "." else self.previous.end, after_triples
        )

    def _read_assignment(self) -> tuple[Expression, str]:
        """Read `(expression AS ?variable)`."""
        self.expect("(")
        expression = self.read_expression()
        self.expect("AS", "AS and a variable")
        variable = self.read_variable()
        self.expect(")")
        return expression, variable

    def _read_service(self) -> Service:
        self.accept("SILENT")
        first_variable = len(self.variables)
        if self.lookahead == "variable":
            self.read_variable()
        else:
            self.read_iri()
        group = self.read_group()
        return Service(frozenset(token.text[1:] for token in self.variables[first_variable:]), group)

    def _read_values_block(self) -> Values:
        """Read the variables and rows after the keyword VALUES."""
        has_rows = self.accept("(")
        names = [] if has_rows else [self.read_variable()]
        while has_rows and not self.accept(")"):
            names.append(self.read_variable())
        always_bound = set(names)
        self.expect("{")
        while not self.accept("}"):
            row_start = self.expect("(", "( or }").start if has_rows else 0
            for name in names:
                if self.lookahead == ")" and has_rows:
                    self.raise_syntax_error(
                        row_start, f"this row has fewer values than the {len(names)} variables of VALUES"
                    )
                if not self._read_data_value():
                    always_bound.discard(name)
            if has_rows:
                self.expect(")", f") after the row's {len(names)} value{'s' * (len(names) != 1)}")
        return Values(frozenset(names), frozenset(always_bound))

    def _read_data_value(self) -> bool:
        """Read one value of VALUES. Return False for UNDEF."""
        if self.accept("UNDEF"):
            return False
        if self.lookahead in IRI_STARTS:
            self.read_iri()
        elif self.lookahead in LITERAL_STARTS:
            self.read_literal()
        elif self.lookahead == "<<(":
            self.read_triple_term()
        else:
            self.raise_expected("an IRI, a literal or UNDEF")
        return True

    # --- query forms ------------------------------------------------------------------------------------------------

    def _read_query_form(self, *, is_nested: bool) -> Select:
        select = Select(form=self.lookahead, head_span=(self.token.start, self.token.end))
        self.consume()
        if select.form == "SELECT":
            self._read_columns(select)
        elif select.form == "DESCRIBE":
            self._read_describe_targets(select)
        elif select.form == "CONSTRUCT" and self.lookahead == "{":
            select.template = self._read_construct_template()
            select.head_span = (select.head_span[0], self.previous.end)
        while not is_nested and self.accept("FROM"):
            graphs = select.named_graphs if self.accept("NAMED") else select.default_graphs
            graphs.append(self.read_iri())
        self._read_where_clause(select)
        self._read_group_by_and_having(select)
        self._read_order_and_slice(select)
        if self.accept("VALUES"):
            # Joined with the whole, so that the filters of the WHERE clause do not see it.
            select.where = Group([Union([select.where]), self._read_values_block()])
            select.has_trailing_values = True
        return select

    def _read_where_clause(self, select: Select) -> None:
        if select.form == "CONSTRUCT" and select.template is None:
            self.expect("WHERE", "a template in braces, or WHERE")
            select.where = select.template = self._read_construct_template()
        elif self.accept("WHERE") or self.lookahead == "{":
            select.where = self.read_group()
        elif select.form == "DESCRIBE":
            return
        else:
            self.raise_expected("WHERE and a pattern in braces")
        select.where_open, select.where_end = select.where.start + 1, select.where.end

    def _read_columns(self, select: Select) -> None:
        select.distinct = self.accept("DISTINCT")
        select.reduced = not select.distinct and self.accept("REDUCED")
        if self.accept("*"):
            select.star_span = (self.previous.start, self.previous.end)
            return
        while self.lookahead in {"variable", "("}:
            start = self.token.start
            expression, name = (
                self._read_assignment() if self.lookahead == "(" else (None, self.read_variable())
            )
            select.columns.append(Column(name, expression, start, self.previous.end))
        if self.lookahead == ",":
            self.raise_syntax_error(self.token.start, "columns are separated by spaces, not commas")
        if self.lookahead in CONSTRAINT_STARTS and self.text.startswith("(", self.token.end):
            self.raise_syntax_error(
                self.token.start,
                f"a computed column needs brackets and a name: ({self.token.text:.40}(…) AS ?name)",
            )
        if not select.columns:
            self.raise_expected("* or the variables to select")

    def _read_describe_targets(self, select: Select) -> None:
        if self.accept("*"):
            select.star_span = (self.previous.start, self.previous.end)
            return
        while not select.describe_targets or self.lookahead == "variable" or self.lookahead in IRI_STARTS:
            select.describe_targets.append(
                self.read_variable() if self.lookahead == "variable" else self.read_iri()
            )

    def _read_construct_template(self) -> Group:
        template = Group(start=self.expect("{").start)
        self.in_template = True
        if self.lookahead in NODE_STARTS:
            template.elements.append(self.read_triples())
        else:
            self.accept(".")
        self.in_template = False
        template.end = self.expect(
            "}", "a variable or an IRI to begin a triple, or } (a template has only triples)"
        ).end
        return template

    # --- solution modifiers -----------------------------------------------------------------------------------------

    def _read_group_by_and_having(self, select: Select) -> None:
        if self.accept("GROUP"):
            self.expect("BY")
            while not select.group_by or self.lookahead in _CONDITION_STARTS:
                select.group_by.append(self._read_group_key())
            select.group_end = self.previous.end
        if self.accept("HAVING"):
            while not select.having or self.lookahead in CONSTRAINT_STARTS:
                select.having.append(self.read_constraint())

    def _read_group_key(self) -> Column | Expression:
        start = self.token.start
        if self.lookahead == "variable":
            return Column(self.read_variable(), None, start, self.previous.end)
        if not self.accept("("):
            return self.read_constraint()
        expression = self.read_expression()
        name = self.read_variable() if self.accept("AS") else None
        end = self.expect(")", "an operator, AS or )").end
        return expression if name is None else Column(name, expression, start, end)

    def _read_order_and_slice(self, select: Select) -> None:
        if self.lookahead == "ORDER":
            start = self.consume().start
            self.expect("BY")
            while (
                not select.order or self.lookahead in _CONDITION_STARTS or self.lookahead in {"ASC", "DESC"}
            ):
                select.order.append(self._read_sort_key())
            select.order_span = (start, self.previous.end)
        for _ in range(2):
            if select.limit is None and self.accept("LIMIT"):
                select.limit = self._read_unsigned_integer()
            elif select.offset is None and self.accept("OFFSET"):
                select.offset = self._read_unsigned_integer()

    def _read_sort_key(self) -> SortKey:
        start, descending = self.token.start, self.lookahead == "DESC"
        if self.accept("ASC") or self.accept("DESC"):
            if self.lookahead != "(":
                self.raise_syntax_error(
                    start, f"write {self.previous.text}(?variable), with the variable in brackets"
                )
        elif self.lookahead == "variable":
            return SortKey(self.read_variable_expression(), descending=False, start=start)
        return SortKey(self.read_constraint(), descending, start)

    def _read_unsigned_integer(self) -> Constant:
        if self.lookahead != "number" or not self.token.text.isdecimal():
            self.raise_expected("a whole number")
        return self.read_literal()
