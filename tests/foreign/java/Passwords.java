import java.net.Authenticator;
import java.net.PasswordAuthentication;
import java.net.URI;
import java.net.http.HttpClient;
import org.apache.jena.http.auth.AuthEnv;
import org.apache.jena.rdf.model.Model;
import org.apache.jena.rdf.model.ModelFactory;
import org.apache.jena.rdfconnection.RDFConnection;
import org.apache.jena.rdfconnection.RDFConnectionRemote;
import org.apache.jena.vocabulary.RDFS;

/** Writes to and reads from a broker with a password. The arguments are: registry|authenticator URL NAME SECRET. */
public class Passwords {
  public static void main(String[] arguments) {
    String url = arguments[1];
    String name = arguments[2];
    String secret = arguments[3];
    HttpClient.Builder http = HttpClient.newBuilder();
    if (arguments[0].equals("registry")) {
      AuthEnv.get().registerUsernamePassword(URI.create(url), name, secret);
    } else {
      http.authenticator(new Authenticator() {
        @Override
        protected PasswordAuthentication getPasswordAuthentication() {
          return new PasswordAuthentication(name, secret.toCharArray());
        }
      });
    }
    // The first request is large, so the challenge comes while its body is still being sent.
    Model model = ModelFactory.createDefaultModel();
    for (int number = 0; number < 30000; number++) {
      model.createResource("urn:thing:" + number).addProperty(RDFS.label, "thing number " + number);
    }
    try (RDFConnection connection = RDFConnectionRemote.service(url).httpClient(http.build()).build()) {
      connection.put("urn:things", model);
      connection.update("INSERT DATA { GRAPH <urn:private> { <urn:s> <urn:p> 'Jena' } }");
      System.out.println("fetched " + connection.fetch("urn:things").size());
    }
    String secureUrl = url.replace("/sparql", "/secure/sparql");
    if (arguments[0].equals("registry")) {
      AuthEnv.get().registerUsernamePassword(URI.create(secureUrl), name, secret);
    }
    try (RDFConnection connection = RDFConnectionRemote.service(secureUrl).httpClient(http.build()).build()) {
      System.out.println("ask " + connection.queryAsk("ASK { GRAPH <urn:private> { ?s ?p 'Jena' } }"));
    }
  }
}
