package probe;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.util.Map;
import java.util.StringJoiner;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Executors;
import org.springframework.boot.SpringApplication;
import org.springframework.context.ConfigurableApplicationContext;

/**
 * Runs many applications in one JVM, because a JVM takes much longer to start than an application.
 *
 * <p>{@code PUT /NAME} starts a {@link Probe} with one argument for each line of the body. If the
 * start fails, it returns 500 with the causes. {@code DELETE /NAME} closes the application.
 */
public final class Host {
  private final Map<String, ConfigurableApplicationContext> applications =
      new ConcurrentHashMap<>();

  public static void main(String[] args) throws IOException {
    int port = Integer.parseInt(args[0]);
    var address = new InetSocketAddress(InetAddress.getLoopbackAddress(), port);
    HttpServer server = HttpServer.create(address, 0);
    server.createContext("/", new Host()::handle);
    server.setExecutor(Executors.newCachedThreadPool());
    server.start();
    System.out.println("The host is listening");
  }

  private void handle(HttpExchange exchange) throws IOException {
    String name = exchange.getRequestURI().getPath();
    String body = new String(exchange.getRequestBody().readAllBytes(), UTF_8);
    try {
      switch (exchange.getRequestMethod()) {
        case "PUT" -> applications.put(name, SpringApplication.run(Probe.class, body.split("\n")));
        case "DELETE" -> applications.remove(name).close();
        default -> throw new IllegalArgumentException("Use PUT or DELETE");
      }
      respond(exchange, 200, "Done");
    } catch (RuntimeException failure) {
      respond(exchange, 500, causes(failure));
    }
  }

  private static String causes(Throwable failure) {
    var lines = new StringJoiner("\n");
    for (Throwable cause = failure; cause != null; cause = cause.getCause()) {
      lines.add(cause.toString());
    }
    return lines.toString();
  }

  private static void respond(HttpExchange exchange, int status, String text) throws IOException {
    try (exchange) {
      byte[] body = text.getBytes(UTF_8);
      exchange.sendResponseHeaders(status, body.length);
      exchange.getResponseBody().write(body);
    }
  }
}
