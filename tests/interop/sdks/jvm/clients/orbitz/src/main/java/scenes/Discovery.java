package scenes;

import static scenes.Steps.await;
import static scenes.Steps.check;

import com.orbitz.consul.AgentClient;
import com.orbitz.consul.CatalogClient;
import com.orbitz.consul.Consul;
import com.orbitz.consul.HealthClient;
import com.orbitz.consul.NotRegisteredException;
import com.orbitz.consul.PreparedQueryClient;
import com.orbitz.consul.cache.HealthCheckCache;
import com.orbitz.consul.cache.NodesCatalogCache;
import com.orbitz.consul.cache.ServiceCatalogCache;
import com.orbitz.consul.cache.ServiceHealthCache;
import com.orbitz.consul.model.State;
import com.orbitz.consul.model.agent.ImmutableRegistration;
import com.orbitz.consul.model.agent.Registration;
import com.orbitz.consul.model.agent.Registration.RegCheck;
import com.orbitz.consul.model.health.ServiceHealth;
import com.orbitz.consul.model.query.ImmutablePreparedQuery;
import com.orbitz.consul.model.query.ImmutableServiceQuery;
import com.orbitz.consul.option.QueryOptions;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;

/** Registration, heartbeats, discovery and caches. */
final class Discovery {
  private static final String SERVICE = "orbitz";
  private static final String TTL_ID = "orbitz-ttl";
  private static final String HTTP_ID = "orbitz-http";

  private final AgentClient agent;
  private final CatalogClient catalog;
  private final HealthClient health;
  private final PreparedQueryClient queries;

  Discovery(Consul consul) {
    agent = consul.agentClient();
    catalog = consul.catalogClient();
    health = consul.healthClient();
    queries = consul.preparedQueryClient();
  }

  void run() throws Exception {
    try (ServiceHealthCache cache = ServiceHealthCache.newCache(health, SERVICE)) {
      cache.start();
      cache.awaitInitialized(1, TimeUnit.MINUTES);
      agent.register(instance(TTL_ID, 8001, RegCheck.ttl(600)));
      agent.register(instance(HTTP_ID, 8002, RegCheck.http(Target.startHealthEndpoint(), 1, 10)));
      await("HTTP check passes", List.of(HTTP_ID), this::healthyIds);
      agent.pass(TTL_ID, "ready");
      await("heartbeat", List.of(HTTP_ID, TTL_ID), this::healthyIds);
      await("cache adds", List.of(HTTP_ID, TTL_ID), () -> ids(cache.getMap().values()));

      readAgent();
      readCatalog();
      readOtherCaches();
      usePreparedQuery();

      agent.fail(TTL_ID, "overloaded");
      await("cache removes", List.of(HTTP_ID), () -> ids(cache.getMap().values()));
      agent.toggleMaintenanceMode(HTTP_ID, true, "upgrade");
      await("maintenance", List.of(), this::healthyIds);
      check("critical checks", 2, () -> health.getChecksByState(State.FAIL).getResponse().size());
    }
    agent.deregister(TTL_ID);
    agent.deregister(HTTP_ID);
    await("deregistration", List.of(), () -> catalog.getService(SERVICE).getResponse());
    check("heartbeat after deregistration", false, this::isHeartbeatAccepted);

    Steps.run("registration without an address", this::registerWithoutAddress);
  }

  private void readAgent() {
    check("is registered", true, () -> agent.isRegistered(TTL_ID));
    check("agent services", List.of("v1"), () -> agent.getServices().get(TTL_ID).getTags());
    check(
        "agent service",
        Map.of("zone", "a"),
        () -> agent.getService(TTL_ID, QueryOptions.BLANK).getResponse().getMeta());
    check("agent checks", "ready", () -> agent.getChecks().get("service:" + TTL_ID).getOutput().get());
  }

  private void readCatalog() {
    check("datacenters", List.of("dc1"), catalog::getDatacenters);
    check("catalog services", List.of("v1"), () -> catalog.getServices().getResponse().get(SERVICE));
    check(
        "catalog service",
        Target.INSTANCE_HOST,
        () -> catalog.getService(SERVICE).getResponse().getFirst().getServiceAddress());
    check(
        "catalog nodes",
        true,
        () -> catalog.getNodes().getResponse().stream().anyMatch(n -> n.getNode().equals(Target.NODE)));
    check(
        "catalog node",
        8001,
        () -> catalog.getNode(Target.NODE).getResponse().getServices().get(TTL_ID).getPort());
    check("service checks", 2, () -> health.getServiceChecks(SERVICE).getResponse().size());
    check("node checks", false, () -> health.getNodeChecks(Target.NODE).getResponse().isEmpty());
    check("all instances", 2, () -> health.getAllServiceInstances(SERVICE).getResponse().size());
  }

  private void readOtherCaches() {
    try (NodesCatalogCache nodes = NodesCatalogCache.newCache(catalog);
        ServiceCatalogCache instances = ServiceCatalogCache.newCache(catalog, SERVICE);
        HealthCheckCache checks = HealthCheckCache.newCache(health, State.PASS)) {
      nodes.start();
      instances.start();
      checks.start();
      await("node cache", true, () -> has(nodes.getMap(), Target.NODE));
      await("catalog cache", true, () -> has(instances.getMap(), TTL_ID));
      await("check cache", true, () -> has(checks.getMap(), "service:" + TTL_ID));
    }
  }

  private void usePreparedQuery() {
    var service = ImmutableServiceQuery.builder().service(SERVICE).onlyPassing(true).build();
    var query = ImmutablePreparedQuery.builder().name(SERVICE).service(service).build();
    String id = queries.createPreparedQuery(query);
    check("read query", SERVICE, () -> queries.getPreparedQuery(id).get().getName());
    check("list queries", false, () -> queries.getPreparedQueries().isEmpty());
    check("execute query", List.of(HTTP_ID, TTL_ID), () -> ids(queries.execute(id).nodes()));
  }

  private void registerWithoutAddress() {
    agent.register(8003, 600L, SERVICE, "orbitz-plain", List.of(), Map.of());
    agent.deregister("orbitz-plain");
  }

  private boolean isHeartbeatAccepted() {
    try {
      agent.pass(TTL_ID);
      return true;
    } catch (NotRegisteredException _) {
      return false;
    }
  }

  private List<String> healthyIds() {
    return ids(health.getHealthyServiceInstances(SERVICE).getResponse());
  }

  private static List<String> ids(Collection<ServiceHealth> instances) {
    return instances.stream().map(instance -> instance.getService().getId()).sorted().toList();
  }

  /** A cache's map is null until its first response. */
  private static boolean has(Map<String, ?> cached, String key) {
    return cached != null && cached.containsKey(key);
  }

  private static Registration instance(String id, int port, RegCheck check) {
    return ImmutableRegistration.builder()
        .id(id)
        .name(SERVICE)
        .address(Target.INSTANCE_HOST)
        .port(port)
        .addTags("v1")
        .putMeta("zone", "a")
        .check(check)
        .build();
  }
}
