"""The parser's layer for graph patterns and queries. See `parser` for the whole."""

from __future__ import annotations

from .expression_parser import CONSTRAINT_START_TOKENS, ExpressionParser
from .term_parser import IRI_START_TOKENS, LITERAL_START_TOKENS
from .tree import (
    MAX_STORED_VALUES_ROWS,
    Bind,
    Column,
    Constant,
    Expression,
    Filter,
    GroupElement,
    GroupGraphPattern,
    Lateral,
    Minus,
    NamedGraphPattern,
    OptionalPattern,
    Select,
    Service,
    SortKey,
    SubjectOrObject,
    SubSelect,
    SyntaxExtension,
    UnionPattern,
    Values,
)
from .triple_parser import SUBJECT_OR_OBJECT_START_TOKENS

QUERY_KEYWORDS = frozenset({"SELECT", "ASK", "CONSTRUCT", "DESCRIBE"})
UPDATE_KEYWORDS = frozenset({"INSERT", "DELETE", "LOAD", "CLEAR", "DROP", "CREATE", "COPY", "MOVE", "ADD", "WITH"})
_GROUP_OR_ORDER_KEY_START_TOKENS = CONSTRAINT_START_TOKENS | {"variable"}
_SOLUTION_MODIFIER_KEYWORDS = frozenset({"GROUP", "HAVING", "ORDER", "LIMIT", "OFFSET"})


class QueryParser(ExpressionParser):
    """The parser layer that reads queries and group graph patterns."""

    def read_query(self) -> Select:
        """Read a whole query."""
        if self.lookahead in UPDATE_KEYWORDS:
            self.raise_syntax_error(self.token.start_offset, "this is an update, where a query is expected")
        if self.lookahead not in QUERY_KEYWORDS:
            self.raise_expected("a query: SELECT, ASK, CONSTRUCT or DESCRIBE")
        select = self._read_query_form(is_nested=False)
        if self.lookahead in _SOLUTION_MODIFIER_KEYWORDS:
            self.raise_syntax_error(
                self.token.start_offset,
                "the order of clauses is GROUP BY, HAVING, ORDER BY, LIMIT and OFFSET, each once",
            )
        if self.lookahead != "end":
            self.raise_expected("the end of the query")
        return select

    # --- graph patterns ---------------------------------------------------------------------------------------------

    def read_group_pattern(self) -> GroupGraphPattern:
        """Read a group graph pattern, with its braces."""
        group = GroupGraphPattern(start_offset=self.expect("{").start_offset)
        if self.lookahead == "SELECT":
            group.element_start_offsets.append(self.token.start_offset)
            group.elements.append(SubSelect(self._read_query_form(is_nested=True)))
        else:
            while self.lookahead != "}":
                group.element_start_offsets.append(self.token.start_offset)
                if self.lookahead in SUBJECT_OR_OBJECT_START_TOKENS:
                    group.elements.append(self.read_triples())
                else:
                    group.elements.append(self._read_group_element())
                    self.accept(".")
        group.end_offset = self.expect("}").end_offset
        return group

    def _read_group_element(self) -> GroupElement:
        start = self.token.start_offset
        if self.lookahead == "FILTER":
            return self._read_filter()
        if self.accept("BIND"):
            return Bind(*self._read_expression_as_variable())
        if self.accept("OPTIONAL"):
            return OptionalPattern(self.read_group_pattern(), start)
        if self.accept("MINUS"):
            return Minus(self.read_group_pattern())
        if self.accept("LATERAL"):
            self.syntax_extensions.add(SyntaxExtension.LATERAL)
            return Lateral(self.read_group_pattern())
        if self.accept("GRAPH"):
            return NamedGraphPattern(self.read_graph_name(), self.read_group_pattern(), start)
        if self.accept("SERVICE"):
            return self._read_service()
        if self.accept("VALUES"):
            return self._read_values_block()
        return self._read_union()

    def _read_union(self) -> UnionPattern:
        if self.lookahead == "SELECT":
            self.raise_syntax_error(self.token.start_offset, "a nested SELECT needs braces of its own: { SELECT … }")
        if self.lookahead in _SOLUTION_MODIFIER_KEYWORDS and self.token.text.isupper():
            self.raise_syntax_error(self.token.start_offset, f"{self.lookahead} belongs after the closing }}")
        if self.lookahead != "{":
            self.raise_expected("a variable or an IRI to begin a triple, a keyword such as FILTER, or }")
        groups = [self.read_group_pattern()]
        while self.accept("UNION"):
            groups.append(self.read_group_pattern())
        return UnionPattern(groups)

    def _read_filter(self) -> Filter:
        start = self.consume().start_offset
        expression = self.read_constraint()
        return Filter(
            expression,
            start,
            self.token.end_offset if self.lookahead == "." else self.previous_token.end_offset,
        )

    def _read_expression_as_variable(self) -> tuple[Expression, str]:
        """Read `(expression AS ?variable)`."""
        self.expect("(")
        expression = self.read_expression()
        self.expect("AS", "AS and a variable")
        variable = self.read_variable()
        self.expect(")")
        return expression, variable

    def _read_service(self) -> Service:
        start = self.previous_token.start_offset
        self.accept("SILENT")
        first_variable = len(self.variable_tokens)
        endpoint = self.read_variable() if self.lookahead == "variable" else self.read_iri().text
        group = self.read_group_pattern()
        variables = frozenset(token.text[1:] for token in self.variable_tokens[first_variable:])
        return Service(variables, group, endpoint, start)

    def _read_values_block(self) -> Values:
        """Read the variables and rows after the keyword VALUES."""
        start = self.previous_token.start_offset
        has_rows = self.accept("(")
        names = [] if has_rows else [self.read_variable()]
        while has_rows and not self.accept(")"):
            names.append(self.read_variable())
        always_bound = set(names)
        rows: list[dict[str, SubjectOrObject]] = []
        self.expect("{")
        while not self.accept("}"):
            row_start = self.expect("(", "( or }").start_offset if has_rows else 0
            row = {}
            for name in names:
                if self.lookahead == ")" and has_rows:
                    self.raise_syntax_error(
                        row_start, f"this row has fewer values than the {len(names)} variables of VALUES"
                    )
                if self.accept("UNDEF"):
                    always_bound.discard(name)
                else:
                    row[name] = self._read_values_block_entry()
            if len(rows) <= MAX_STORED_VALUES_ROWS:
                rows.append(row)
            if has_rows:
                self.expect(")", f") after the row's {len(names)} value{'s' * (len(names) != 1)}")
        stored_rows = rows if len(rows) <= MAX_STORED_VALUES_ROWS else None
        return Values(frozenset(names), frozenset(always_bound), stored_rows, start, self.previous_token.end_offset)

    def _read_values_block_entry(self) -> SubjectOrObject:
        if self.lookahead in IRI_START_TOKENS:
            return self.read_iri()
        if self.lookahead in LITERAL_START_TOKENS:
            return self.read_literal()
        if self.lookahead != "<<(":
            self.raise_expected("an IRI, a literal or UNDEF")
        return self.read_triple_term()

    # --- query forms ------------------------------------------------------------------------------------------------

    def _read_query_form(self, *, is_nested: bool) -> Select:
        select = Select(
            form=self.lookahead,
            form_keyword_and_template_span=(self.token.start_offset, self.token.end_offset),
        )
        self.consume()
        if select.form == "SELECT":
            self._read_select_columns(select)
        elif select.form == "DESCRIBE":
            self._read_describe_targets(select)
        elif select.form == "CONSTRUCT" and self.lookahead == "{":
            select.construct_template = self._read_construct_template()
            select.form_keyword_and_template_span = (
                select.form_keyword_and_template_span[0],
                self.previous_token.end_offset,
            )
        while not is_nested and self.accept("FROM"):
            graphs = select.named_graphs if self.accept("NAMED") else select.default_graphs
            graphs.append(self.read_iri())
        self._read_where_clause(select)
        self._read_group_by_and_having(select)
        self._read_order_limit_and_offset(select)
        if self.accept("VALUES"):
            # Joined with the whole, so that the filters of the WHERE clause do not see it.
            select.where = GroupGraphPattern([UnionPattern([select.where]), self._read_values_block()])
            select.has_trailing_values = True
        return select

    def _read_where_clause(self, select: Select) -> None:
        if select.form == "CONSTRUCT" and select.construct_template is None:
            self.expect("WHERE", "a template in braces, or WHERE")
            select.where = select.construct_template = self._read_construct_template()
        elif self.accept("WHERE") or self.lookahead == "{":
            select.where = self.read_group_pattern()
        elif select.form == "DESCRIBE":
            return
        else:
            self.raise_expected("WHERE and a pattern in braces")
        select.where_body_start_offset = select.where.start_offset + 1
        select.where_end_offset = select.where.end_offset

    def _read_select_columns(self, select: Select) -> None:
        select.distinct = self.accept("DISTINCT")
        select.reduced = not select.distinct and self.accept("REDUCED")
        if self.accept("*"):
            select.star_text_span = (self.previous_token.start_offset, self.previous_token.end_offset)
            return
        plain_names = set[str]()
        while self.lookahead in {"variable", "("}:
            start = self.token.start_offset
            expression, name = (
                self._read_expression_as_variable() if self.lookahead == "(" else (None, self.read_variable())
            )
            if expression is None:
                # The names form a set (SPARQL 1.1 Query, 18.2.4.4), but Oxigraph refuses a repetition.
                if name in plain_names:
                    self.normalized_token_texts[-1] = ""
                    continue
                plain_names.add(name)
            select.columns.append(Column(name, expression, start, self.previous_token.end_offset))
        if self.lookahead == ",":
            self.raise_syntax_error(self.token.start_offset, "columns are separated by spaces, not commas")
        if self.lookahead in CONSTRAINT_START_TOKENS and self.text.startswith("(", self.token.end_offset):
            self.raise_syntax_error(
                self.token.start_offset,
                f"a computed column needs brackets and a name: ({self.token.text:.40}(…) AS ?name)",
            )
        if not select.columns:
            self.raise_expected("* or the variables to select")

    def _read_describe_targets(self, select: Select) -> None:
        if self.accept("*"):
            select.star_text_span = (self.previous_token.start_offset, self.previous_token.end_offset)
            return
        while not select.describe_targets or self.lookahead == "variable" or self.lookahead in IRI_START_TOKENS:
            select.describe_targets.append(self.read_variable() if self.lookahead == "variable" else self.read_iri())

    def _read_construct_template(self) -> GroupGraphPattern:
        template = GroupGraphPattern(start_offset=self.expect("{").start_offset)
        self.is_in_template_or_data = True
        if self.lookahead in SUBJECT_OR_OBJECT_START_TOKENS:
            template.element_start_offsets.append(self.token.start_offset)
            template.elements.append(self.read_triples())
        else:
            self.accept(".")
        self.is_in_template_or_data = False
        template.end_offset = self.expect(
            "}", "a variable or an IRI to begin a triple, or } (a template has only triples)"
        ).end_offset
        return template

    # --- solution modifiers -----------------------------------------------------------------------------------------

    def _read_group_by_and_having(self, select: Select) -> None:
        if self.accept("GROUP"):
            self.expect("BY")
            while not select.group_by or self.lookahead in _GROUP_OR_ORDER_KEY_START_TOKENS:
                select.group_by.append(self._read_group_by_key())
            select.group_by_end_offset = self.previous_token.end_offset
        if self.accept("HAVING"):
            while not select.having or self.lookahead in CONSTRAINT_START_TOKENS:
                select.having.append(self.read_constraint())

    def _read_group_by_key(self) -> Column | Expression:
        start = self.token.start_offset
        if self.lookahead == "variable":
            return Column(self.read_variable(), None, start, self.previous_token.end_offset)
        if not self.accept("("):
            return self.read_constraint()
        expression = self.read_expression()
        name = self.read_variable() if self.accept("AS") else None
        end = self.expect(")", "an operator, AS or )").end_offset
        return expression if name is None else Column(name, expression, start, end)

    def _read_order_limit_and_offset(self, select: Select) -> None:
        if self.lookahead == "ORDER":
            start = self.consume().start_offset
            self.expect("BY")
            while (
                not select.order_by
                or self.lookahead in _GROUP_OR_ORDER_KEY_START_TOKENS
                or self.lookahead in {"ASC", "DESC"}
            ):
                select.order_by.append(self._read_sort_key())
            select.order_by_text_span = (start, self.previous_token.end_offset)
        for _ in range(2):
            if select.limit is None and self.accept("LIMIT"):
                select.limit = self._read_unsigned_integer()
            elif select.offset is None and self.accept("OFFSET"):
                select.offset = self._read_unsigned_integer()

    def _read_sort_key(self) -> SortKey:
        start = self.token.start_offset
        descending = self.lookahead == "DESC"
        if self.accept("ASC") or self.accept("DESC"):
            if self.lookahead != "(":
                self.raise_syntax_error(
                    start, f"write {self.previous_token.text}(?variable), with the variable in brackets"
                )
        elif self.lookahead == "variable":
            return SortKey(self.read_variable_expression(), descending=False, start_offset=start)
        return SortKey(self.read_constraint(), descending, start)

    def _read_unsigned_integer(self) -> Constant:
        if self.lookahead != "number" or not self.token.text.isdecimal():
            self.raise_expected("a whole number")
        return self.read_literal()
