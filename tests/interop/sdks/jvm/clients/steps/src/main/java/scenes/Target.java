package scenes;

import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetSocketAddress;

/** The agent or replica under test, from system properties. */
final class Target {
  static final String HOST = System.getProperty("target.host");
  static final int PORT = Integer.getInteger("target.port");
  static final String TOKEN = System.getProperty("target.token");

  /** The name of the only server. */
  static final String SERVER = System.getProperty("target.server");

  /** The node that receives registrations: the agent's own, or a replica's shared node. */
  static final String NODE = System.getProperty("target.node");

  /** The address of every instance that a scene registers. */
  static final String INSTANCE_HOST = "127.0.0.1";

  private Target() {}

  /** Starts an endpoint for HTTP checks, and returns its URL. */
  static String startHealthEndpoint() throws IOException {
    HttpServer server = HttpServer.create(new InetSocketAddress(INSTANCE_HOST, 0), 0);
    server.createContext(
        "/health",
        exchange -> {
          exchange.sendResponseHeaders(200, -1);
          exchange.close();
        });
    server.start();
    return "http://" + INSTANCE_HOST + ":" + server.getAddress().getPort() + "/health";
  }
}
