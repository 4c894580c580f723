// Apache Jena with an in-memory dataset, driven through the JSON lines of tests/foreign/driver_process.py.

import com.google.gson.Gson;
import com.google.gson.JsonObject;
import com.google.gson.JsonParser;
import java.io.BufferedReader;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.util.HashMap;
import java.util.Map;
import java.util.Set;
import org.apache.jena.query.ARQ;
import org.apache.jena.query.Query;
import org.apache.jena.query.QueryFactory;
import org.apache.jena.query.Syntax;
import org.apache.jena.riot.Lang;
import org.apache.jena.riot.RDFDataMgr;
import org.apache.jena.riot.resultset.ResultSetLang;
import org.apache.jena.sparql.algebra.op.OpJoin;
import org.apache.jena.sparql.algebra.op.OpLeftJoin;
import org.apache.jena.sparql.algebra.optimize.Optimize;
import org.apache.jena.sparql.algebra.optimize.TransformScopeRename;
import org.apache.jena.sparql.core.DatasetGraph;
import org.apache.jena.sparql.core.DatasetGraphFactory;
import org.apache.jena.sparql.engine.ExecutionContext;
import org.apache.jena.sparql.engine.QueryIterator;
import org.apache.jena.sparql.engine.join.Join;
import org.apache.jena.sparql.engine.main.OpExecutor;
import org.apache.jena.sparql.engine.main.QC;
import org.apache.jena.sparql.exec.QueryExec;
import org.apache.jena.sparql.exec.UpdateExec;
import org.apache.jena.sparql.expr.NodeValue;
import org.apache.jena.sparql.resultset.ResultsWriter;
import org.apache.jena.sys.JenaSystem;
import org.apache.jena.update.UpdateFactory;

public class JenaDriver {
    private static final Gson GSON = new Gson();
    private static DatasetGraph dataset;

    public static void main(String[] arguments) throws IOException {
        JenaSystem.init();
        ARQ.setStrictMode();
        NodeValue.VerboseWarnings = false;
        // The tolerances take the place of the optimizer, so Jena evaluates the algebra as the standard defines it.
        ARQ.getContext().set(ARQ.optimization, true);
        Optimize.setFactory(context -> op -> Rewriter.rewrite(TransformScopeRename.transform(op)));
        QC.setFactory(ARQ.getContext(), NestedLoops::new);

        var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        var output = new PrintStream(System.out, true, StandardCharsets.UTF_8);
        for (String line; (line = input.readLine()) != null; ) {
            JsonObject command = JsonParser.parseString(line).getAsJsonObject();
            var reply = new HashMap<String, Object>(Map.of("n", command.get("n")));
            try {
                reply.put("value", execute(command.get("do").getAsString(), command.getAsJsonObject("with")));
            } catch (RuntimeException error) {
                if (Tolerances.isUndetermined) {  // for example, Java's sort fails on values without an order
                    reply.put("value", Map.of("undetermined", true));
                } else {
                    reply.put("raised", error.getClass().getSimpleName());
                    reply.put("message", error.getMessage() + " at " + error.getStackTrace()[0]);
                }
            }
            output.println(GSON.toJson(reply));
        }
    }

    private static Map<String, Object> execute(String verb, JsonObject arguments) {
        var body = new ByteArrayOutputStream();
        Tolerances.isUndetermined = false;
        switch (verb) {
            case "reset" -> {
                Tolerances.enable(Set.of(GSON.fromJson(arguments.get("tolerances"), String[].class)));
                dataset = DatasetGraphFactory.createTxnMem();
            }
            case "update" -> {
                var update = UpdateFactory.create(arguments.get("text").getAsString(), Syntax.syntaxSPARQL_11);
                UpdateExec.dataset(dataset).update(Rewriter.rewrite(update)).execute();
            }
            case "query" -> {
                var query = QueryFactory.create(arguments.get("text").getAsString(), Syntax.syntaxSPARQL_11);
                writeResults(query, body);
            }
            default -> throw new IllegalArgumentException(verb);
        }
        return Map.of("body", body.toString(StandardCharsets.UTF_8), "undetermined", Tolerances.isUndetermined);
    }

    private static void writeResults(Query query, ByteArrayOutputStream body) {
        try (QueryExec execution = QueryExec.dataset(dataset).query(query).build()) {
            switch (query.queryType()) {
                case ASK -> ResultsWriter.create().lang(ResultSetLang.RS_JSON).build().write(body, execution.ask());
                case CONSTRUCT -> RDFDataMgr.write(body, execution.construct(), Lang.NTRIPLES);
                default -> ResultsWriter.create().lang(ResultSetLang.RS_TSV).build().write(body, execution.select());
            }
        }
    }

    /** Executor without Jena's hash joins, which crash if they are closed before their first row. */
    private static class NestedLoops extends OpExecutor {
        NestedLoops(ExecutionContext context) {
            super(context);
        }

        @Override
        protected QueryIterator execute(OpJoin op, QueryIterator input) {
            return Join.nestedLoopJoin(exec(op.getLeft(), input), exec(op.getRight(), root()), execCxt);
        }

        @Override
        protected QueryIterator execute(OpLeftJoin op, QueryIterator input) {
            QueryIterator left = exec(op.getLeft(), input);
            return Join.nestedLoopLeftJoin(left, exec(op.getRight(), root()), op.getExprs(), execCxt);
        }
    }
}
