package scenes;

import com.orbitz.consul.Consul;

/** Uses Orbitz's client. Its models reject a response that lacks a required field. */
public final class Main {
  public static void main(String[] arguments) {
    Steps.runAndExit(
        () -> {
          Consul consul =
              Consul.builder()
                  .withUrl("http://" + Target.HOST + ":" + Target.PORT)
                  .withTokenAuth(Target.TOKEN)
                  .withReadTimeoutMillis(60_000)
                  .build();
          new Discovery(consul).run();
          new Coordination(consul).run();
          new Administration(consul).run();
          consul.destroy();
        });
  }
}
