// Routes the constants, function calls, conditions and sort keys of a request through `Tolerances`.

import java.util.ArrayList;
import java.util.List;
import java.util.function.Consumer;
import org.apache.jena.query.SortCondition;
import org.apache.jena.sparql.algebra.*;
import org.apache.jena.sparql.algebra.op.*;
import org.apache.jena.sparql.algebra.table.TableN;
import org.apache.jena.sparql.core.*;
import org.apache.jena.sparql.engine.binding.Binding;
import org.apache.jena.sparql.expr.*;
import org.apache.jena.sparql.expr.aggregate.*;
import org.apache.jena.sparql.function.FunctionEnv;
import org.apache.jena.sparql.graph.NodeTransformLib;
import org.apache.jena.sparql.modify.request.*;
import org.apache.jena.update.*;

final class Rewriter {
    /** Rewrites the data and the templates in an update. Its WHERE clauses reach the other `rewrite` as queries. */
    static UpdateRequest rewrite(UpdateRequest request) {
        var rewritten = new UpdateRequest();
        for (Update update : request) {
            if (update instanceof UpdateDataInsert insert) update = new UpdateDataInsert(store(insert.getQuads()));
            if (update instanceof UpdateDataDelete delete) update = new UpdateDataDelete(store(delete.getQuads()));
            if (update instanceof UpdateModify modify) update = rewriteTemplates(modify);
            rewritten.add(update);
        }
        return rewritten;
    }

    static Op rewrite(Op op) {
        return Transformer.transform(new Operators(), new Expressions(), op);
    }

    private static Update rewriteTemplates(UpdateModify modify) {
        var rewritten = new UpdateModify();
        rewritten.setWithIRI(modify.getWithIRI());
        modify.getUsing().forEach(rewritten::addUsing);
        modify.getUsingNamed().forEach(rewritten::addUsingNamed);
        modify.getDeleteQuads().forEach(quad -> rewritten.getDeleteAcc().addQuad(store(quad)));
        modify.getInsertQuads().forEach(quad -> rewritten.getInsertAcc().addQuad(store(quad)));
        rewritten.setElement(modify.getWherePattern());
        return rewritten;
    }

    private static Quad store(Quad quad) {
        return NodeTransformLib.transform(Tolerances::store, quad);
    }

    private static QuadDataAcc store(List<Quad> quads) {
        var stored = quads.stream().map(quad -> store(quad));
        return new QuadDataAcc(stored.toList());
    }

    private static Expr watchCondition(Expr condition) {
        return new Watched(condition, Tolerances::checkCondition);
    }

    private static ExprList watchConditions(ExprList conditions) {
        return new ExprList(conditions.getList().stream().map(Rewriter::watchCondition).toList());
    }

    private static Expr watchSortKey(Expr key) {
        var values = new ArrayList<NodeValue>();
        return new Watched(key, value -> {
            if (values.contains(value)) return;
            values.forEach(other -> Tolerances.checkOrder(value, other));
            values.add(value);
        });
    }

    private static class Operators extends TransformCopy {
        @Override
        public Op transform(OpBGP op) {
            return NodeTransformLib.transform(Tolerances::store, op);
        }

        @Override
        public Op transform(OpTable op) {
            if (op.isJoinIdentity()) return op;
            var table = new TableN(op.getTable().getVars());
            op.getTable().rows().forEachRemaining(row -> {
                var builder = Binding.builder();
                row.forEach((variable, term) -> builder.add(variable, Tolerances.store(term)));
                table.addBinding(builder.build());
            });
            return OpTable.create(table);
        }

        @Override
        public Op transform(OpFilter op, Op input) {
            return OpFilter.filterDirect(watchConditions(op.getExprs()), input);
        }

        @Override
        public Op transform(OpLeftJoin op, Op left, Op right) {
            ExprList conditions = op.getExprs() == null ? null : watchConditions(op.getExprs());
            return OpLeftJoin.createLeftJoin(left, right, conditions);
        }

        @Override
        public Op transform(OpOrder op, Op input) {
            var conditions = op.getConditions().stream()
                .map(condition -> new SortCondition(watchSortKey(condition.getExpression()), condition.getDirection()));
            return new OpOrder(input, conditions.toList());
        }

        @Override
        public Op transform(OpGroup op, Op input) {
            var aggregates = new ArrayList<ExprAggregator>();
            var results = new VarExprList();
            for (ExprAggregator aggregate : op.getAggregators()) {
                Var unadjusted = Var.alloc(aggregate.getVar().getName() + "-unadjusted");
                aggregates.add(new ExprAggregator(unadjusted, rewrite(aggregate.getAggregator())));
                Expr result = new ExprVar(unadjusted);
                if (aggregate.getAggregator().getName().equals("SUM")) result = JenaFaults.sumToBaseType(result);
                results.add(aggregate.getVar(), new Adjusted(result));
            }
            return OpExtend.create(OpGroup.create(input, op.getGroupVars(), aggregates), results);
        }

        private static Aggregator rewrite(Aggregator function) {
            if (function instanceof AggMin || function instanceof AggMax) {
                return function.copy(new ExprList(watchSortKey(function.getExprList().get(0))));
            }
            if (function instanceof AggGroupConcatDistinct distinct && Tolerances.allows("jena-empty-concatenation")) {
                return JenaFaults.concatenateNothingToEmptyString(distinct);
            }
            return function;
        }
    }

    private static class Expressions extends ExprTransformCopy {
        @Override
        public Expr transform(NodeValue constant) {
            return NodeValue.makeNode(Tolerances.store(constant.asNode()));
        }

        @Override
        public Expr transform(ExprFunction1 function, Expr operand) {
            if (function instanceof E_Bound) return function;
            if (function instanceof E_LogicalNot) return function.copy(watchCondition(operand));
            return new Adjusted(function.copy(operand));
        }

        @Override
        public Expr transform(ExprFunction2 function, Expr left, Expr right) {
            boolean isLogical = function instanceof E_LogicalAnd || function instanceof E_LogicalOr;
            if (isLogical) return function.copy(watchCondition(left), watchCondition(right));
            return new Adjusted(function.copy(left, right));
        }

        @Override
        public Expr transform(ExprFunction3 function, Expr condition, Expr then, Expr otherwise) {
            return function.copy(watchCondition(condition), then, otherwise);  // only IF is of this class
        }

        @Override
        public Expr transform(ExprFunctionOp exists, ExprList arguments, Op pattern) {
            JenaFaults.checkLimitInExists(pattern);
            return super.transform(exists, arguments, pattern);
        }

        @Override
        public Expr transform(ExprFunctionN function, ExprList arguments) {
            if (function instanceof E_OneOfBase) {  // by its definition, so that the rules for "=" apply
                Expr isMember = NodeValue.FALSE;
                for (Expr item : arguments.tail(1)) {
                    isMember = new E_LogicalOr(isMember, new Adjusted(new E_Equals(arguments.get(0), item)));
                }
                return function instanceof E_OneOf ? isMember : new E_LogicalNot(isMember);
            }
            return function instanceof E_Coalesce ? function.copy(arguments) : new Adjusted(function.copy(arguments));
        }
    }

    /** Variable, or call of a function that needs all its arguments, with the tolerances applied. */
    private static class Adjusted extends ExprFunction1 {
        Adjusted(Expr expression) {
            super(expression, "adjusted");
        }

        @Override
        protected NodeValue evalSpecial(Binding row, FunctionEnv environment) {
            if (!(expr instanceof ExprFunction function)) return eval(expr.eval(row, environment));
            var arguments = function.getArgs().stream().map(argument -> argument.eval(row, environment)).toList();
            return eval(new Call(function, arguments, Tolerances.rules, environment).proceed());
        }

        @Override
        public NodeValue eval(NodeValue value) {
            return NodeValue.makeNode(Tolerances.store(value.asNode()));
        }

        @Override
        public Expr copy(Expr expression) {
            return new Adjusted(expression);
        }
    }

    /** Expression that shows each of its values to an observer. */
    private static class Watched extends ExprFunction1 {
        private final Consumer<NodeValue> observer;

        Watched(Expr expression, Consumer<NodeValue> observer) {
            super(expression, "watched");
            this.observer = observer;
        }

        @Override
        public NodeValue eval(NodeValue value) {
            observer.accept(value);
            return value;
        }

        @Override
        public Expr copy(Expr expression) {
            return new Watched(expression, observer);
        }
    }
}
