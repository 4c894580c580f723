// Apache Jena's SHACL validator, with its default settings, driven like JenaDriver.

import com.google.gson.Gson;
import com.google.gson.JsonObject;
import com.google.gson.JsonParser;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.util.Map;
import org.apache.jena.graph.Graph;
import org.apache.jena.riot.Lang;
import org.apache.jena.riot.RDFParser;
import org.apache.jena.riot.RDFWriter;
import org.apache.jena.shacl.ShaclValidator;
import org.apache.jena.shacl.Shapes;

public class ShaclDriver {
    public static void main(String[] arguments) throws IOException {
        var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        var output = new PrintStream(System.out, true, StandardCharsets.UTF_8);
        for (String line; (line = input.readLine()) != null; ) {
            JsonObject command = JsonParser.parseString(line).getAsJsonObject();
            Shapes shapes = Shapes.parse(readGraph(command, "shapes"));
            Graph data = readGraph(command, "data");
            long start = System.nanoTime();
            Graph report = ShaclValidator.get().validate(shapes, data).getGraph();
            double seconds = (System.nanoTime() - start) / 1e9;
            var value = Map.of("report", RDFWriter.source(report).lang(Lang.NTRIPLES).asString(), "seconds", seconds);
            output.println(new Gson().toJson(Map.of("n", command.get("n"), "value", value)));
        }
    }

    private static Graph readGraph(JsonObject command, String name) {
        return RDFParser.fromString(command.getAsJsonObject("with").get(name).getAsString(), Lang.NTRIPLES).toGraph();
    }
}
