package scenes;

import io.vertx.core.Vertx;
import io.vertx.ext.consul.ConsulClient;
import io.vertx.ext.consul.ConsulClientOptions;

/** Uses the Consul client of Vert.x. */
public final class Main {
  public static void main(String[] arguments) {
    Steps.runAndExit(
        () -> {
          Vertx vertx = Vertx.vertx();
          ConsulClientOptions options =
              new ConsulClientOptions().setHost(Target.HOST).setPort(Target.PORT).setAclToken(Target.TOKEN);
          new Discovery(vertx, options).run();
          new Coordination(vertx, options).run();
          new Administration(ConsulClient.create(vertx, options)).run();
        });
  }
}
