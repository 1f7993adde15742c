package scenes;

import static scenes.Steps.await;
import static scenes.Steps.check;

import io.micronaut.context.ApplicationContext;
import io.micronaut.discovery.DiscoveryClient;
import io.micronaut.discovery.ServiceInstance;
import io.micronaut.discovery.consul.client.v1.ConsulClient;
import io.micronaut.runtime.server.EmbeddedServer;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.reactivestreams.Publisher;
import reactor.core.publisher.Mono;

/** Runs two Micronaut applications. The greeter has a TTL check; the caller has an HTTP check, and calls the greeter by name. */
public final class Main {
  private static final String GREETING_KEY = "config/greeter/greeting";

  public static void main(String[] arguments) {
    System.setProperty("micronaut.bootstrap.context", "true");
    Steps.runAndExit(Main::run);
  }

  private static void run() {
    EmbeddedServer caller =
        start(
            "caller",
            Map.of(
                "consul.client.registration.check.http", true,
                "consul.client.registration.check.interval", "1s"));
    ConsulClient consul = caller.getApplicationContext().getBean(ConsulClient.class);
    DiscoveryClient discovery = caller.getApplicationContext().getBean(DiscoveryClient.class);
    await("HTTP check passes", List.of(caller.getPort()), () -> healthyPorts(consul, "caller"));

    check("put", true, () -> result(consul.putValue(GREETING_KEY, "hello")));
    EmbeddedServer greeter =
        start(
            "greeter",
            Map.of(
                "micronaut.heartbeat.interval", "1s",
                "micronaut.config-client.enabled", true,
                "consul.client.watch.enabled", true));
    await("TTL check passes", List.of(greeter.getPort()), () -> healthyPorts(consul, "greeter"));
    check("discovery", greeter.getURI(), () -> result(discovery.getInstances("greeter")).getFirst().getURI());
    check("service names", true, () -> result(discovery.getServiceIds()).contains("greeter"));

    GreeterClient client = caller.getApplicationContext().getBean(GreeterClient.class);
    check("call by name, with distributed configuration", "hello", client::greet);
    result(consul.putValue(GREETING_KEY, "welcome"));
    await("configuration watch", "welcome", client::greet);

    readModels(consul, greeter);
    String id = result(consul.findHealthyServices("greeter")).getFirst().service().id();
    result(consul.fail("service:" + id));
    await("heartbeat", 1, () -> result(consul.findHealthyServices("greeter", true, null, null)).size());
    result(consul.deregister(id));
    await("registration after removal", true, () -> result(consul.findServices()).containsKey(id));

    greeter.getApplicationContext().close();
    await("deregistration", false, () -> result(consul.getServiceNames()).containsKey("greeter"));
    caller.getApplicationContext().close();
  }

  private static void readModels(ConsulClient consul, EmbeddedServer greeter) {
    check("leader", false, () -> result(consul.status()).isBlank());
    check("agent self", true, () -> result(consul.getSelf()).getMember().getPort() != null);
    check("agent configuration", "dc1", () -> result(consul.getSelf()).getConfiguration().get("Datacenter"));
    check("members", Target.SERVER, () -> result(consul.getMembers()).getFirst().getName());
    check("catalog nodes", true, () -> result(consul.getNodes()).stream().anyMatch(n -> n.getNode().equals(Target.NODE)));
    check(
        "agent services",
        true,
        () -> result(consul.findServices()).values().stream().anyMatch(s -> s.port() == greeter.getPort()));
    check("keys", GREETING_KEY, () -> result(consul.readValues(GREETING_KEY)).getFirst().getKey());
  }

  private static EmbeddedServer start(String name, Map<String, Object> own) {
    Map<String, Object> properties = new HashMap<>(own);
    properties.put("micronaut.application.name", name);
    properties.put("micronaut.server.host", Target.INSTANCE_HOST);
    properties.put("micronaut.server.port", -1);
    properties.put("consul.client.defaultZone", Target.HOST + ":" + Target.PORT);
    properties.put("consul.client.asl-token", Target.TOKEN);
    properties.put("consul.client.registration.enabled", true);
    properties.put("consul.client.discovery.passing", true);
    ApplicationContext context =
        ApplicationContext.builder()
            .deduceEnvironment(false)
            .deduceCloudEnvironment(false)
            .properties(properties)
            .start();
    return context.getBean(EmbeddedServer.class).start();
  }

  private static List<Integer> healthyPorts(ConsulClient consul, String service) {
    return result(consul.getInstances(service)).stream().map(ServiceInstance::getPort).toList();
  }

  private static <T> T result(Publisher<T> request) {
    return Mono.from(request).block();
  }
}
