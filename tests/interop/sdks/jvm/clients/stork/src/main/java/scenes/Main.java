package scenes;

import static scenes.Steps.await;
import static scenes.Steps.check;

import io.smallrye.stork.Stork;
import io.smallrye.stork.api.Service;
import io.smallrye.stork.api.ServiceInstance;
import java.util.List;

/** Uses Stork, the service discovery of Quarkus, as a library. */
public final class Main {
  /** The anonymous token may register and discover this service. */
  private static final String SERVICE = "inventory";

  public static void main(String[] arguments) {
    Steps.runAndExit(Main::run);
  }

  private static void run() throws Exception {
    for (String part : List.of("service-discovery", "service-registrar")) {
      configure(part + ".type", "consul");
      configure(part + ".consul-host", Target.HOST);
      configure(part + ".consul-port", String.valueOf(Target.PORT));
      configure(part + ".acl-token", Target.TOKEN);
    }
    configure("service-discovery.refresh-period", "1S");
    configure("service-registrar.health-check-url", Target.startHealthEndpoint());
    configure("service-registrar.health-check-interval", "1s");
    Stork.initialize();
    Service service = Stork.getInstance().getService(SERVICE);

    Steps.run(
        "registration with a token",
        () -> service.registerInstance("billing", Target.INSTANCE_HOST, 8002).await().indefinitely());
    check("no instances", List.of(), () -> addresses(service));
    service.registerInstance(SERVICE, Target.INSTANCE_HOST, 8001).await().indefinitely();
    await("HTTP check passes", List.of(Target.INSTANCE_HOST + ":8001"), () -> addresses(service));
    check("select", Target.INSTANCE_HOST + ":8001", () -> address(service.selectInstance().await().indefinitely()));
    service.deregisterServiceInstance(SERVICE).await().indefinitely();
    await("deregistration", List.of(), () -> addresses(service));
  }

  private static void configure(String setting, String value) {
    System.setProperty("stork." + SERVICE + "." + setting, value);
  }

  private static List<String> addresses(Service service) {
    return service.getInstances().await().indefinitely().stream().map(Main::address).toList();
  }

  private static String address(ServiceInstance instance) {
    return instance.getHost() + ":" + instance.getPort();
  }
}
