package scenes;

import static scenes.Steps.await;
import static scenes.Steps.check;

import io.vertx.core.Vertx;
import io.vertx.ext.consul.Check;
import io.vertx.ext.consul.CheckOptions;
import io.vertx.ext.consul.CheckQueryOptions;
import io.vertx.ext.consul.CheckStatus;
import io.vertx.ext.consul.ConsulClient;
import io.vertx.ext.consul.ConsulClientOptions;
import io.vertx.ext.consul.HealthState;
import io.vertx.ext.consul.MaintenanceOptions;
import io.vertx.ext.consul.Node;
import io.vertx.ext.consul.PreparedQueryDefinition;
import io.vertx.ext.consul.Service;
import io.vertx.ext.consul.ServiceEntry;
import io.vertx.ext.consul.ServiceEntryList;
import io.vertx.ext.consul.ServiceOptions;
import io.vertx.ext.consul.Watch;
import java.util.List;
import java.util.Map;

/** Registration, heartbeats, discovery and watches. */
final class Discovery {
  private static final String SERVICE = "vertx";
  private static final String TTL_ID = "vertx-ttl";
  private static final String HTTP_ID = "vertx-http";
  private static final String TTL_CHECK = "service:" + TTL_ID;
  private static final List<String> BOTH = List.of(HTTP_ID, TTL_ID);

  private final Vertx vertx;
  private final ConsulClientOptions options;
  private final ConsulClient consul;

  Discovery(Vertx vertx, ConsulClientOptions options) {
    this.vertx = vertx;
    this.options = options;
    consul = ConsulClient.create(vertx, options);
  }

  void run() throws Exception {
    try (var watch = new Latest<>(Watch.service(SERVICE, vertx, options))) {
      register(TTL_ID, 8001, new CheckOptions().setTtl("600s"));
      register(HTTP_ID, 8002, new CheckOptions().setHttp(Target.startHealthEndpoint()).setInterval("1s"));
      await("HTTP check passes", List.of(HTTP_ID), this::healthyIds);
      consul.passCheckWithNote(TTL_CHECK, "ready").await();
      await("heartbeat", BOTH, this::healthyIds);
      await("watch adds", BOTH, () -> watch.get(Discovery::passingIds));

      readAgent();
      readCatalog();
      Steps.run("prepared queries", this::usePreparedQuery);

      consul.updateCheckWithNote(TTL_CHECK, CheckStatus.CRITICAL, "overloaded").await();
      await("watch sees a failure", List.of(HTTP_ID), () -> watch.get(Discovery::passingIds));
      consul.maintenanceService(new MaintenanceOptions().setId(HTTP_ID).setEnable(true)).await();
      await("maintenance", List.of(), this::healthyIds);
      check("critical checks", 2, () -> consul.healthState(HealthState.CRITICAL).await().getList().size());

      consul.deregisterService(TTL_ID).await();
      consul.deregisterService(HTTP_ID).await();
      await("deregistration", List.of(), () -> watch.get(ServiceEntryList::getList));
    }
    Steps.run("external service", this::registerExternalService);
  }

  private void readAgent() {
    check("agent services", BOTH, () -> ownIds(consul.localServices().await()));
    check("agent checks", true, () -> hasTtlCheck(consul.localChecks().await()));
  }

  private void readCatalog() {
    check("datacenters", List.of("dc1"), () -> consul.catalogDatacenters().await());
    check("catalog service", BOTH, () -> ownIds(consul.catalogServiceNodes(SERVICE).await().getList()));
    check("catalog node", BOTH, () -> ownIds(consul.catalogNodeServices(Target.NODE).await().getList()));
    check("service checks", true, () -> hasTtlCheck(consul.healthChecks(SERVICE).await().getList()));
    check(
        "node checks",
        true,
        () -> hasTtlCheck(consul.healthNodesWithOptions(Target.NODE, new CheckQueryOptions()).await().getList()));
    check(
        "instance metadata",
        Map.of("zone", "a"),
        () -> consul.healthServiceNodes(SERVICE, true).await().getList().getFirst().getService().getMeta());
    try (var nodes = new Latest<>(Watch.nodes(vertx, options));
        var services = new Latest<>(Watch.services(vertx, options))) {
      await(
          "node watch",
          true,
          () -> nodes.get(all -> all.getList().stream().anyMatch(n -> n.getName().equals(Target.NODE))));
      await(
          "services watch",
          true,
          () -> services.get(all -> all.getList().stream().anyMatch(s -> s.getName().equals(SERVICE))));
    }
  }

  private void usePreparedQuery() {
    var query = new PreparedQueryDefinition().setName(SERVICE).setService(SERVICE).setPassing(true);
    String id = consul.createPreparedQuery(query).await();
    check("read query", SERVICE, () -> consul.getPreparedQuery(id).await().getService());
    check("list queries", false, () -> consul.getAllPreparedQueries().await().isEmpty());
    check("execute query", BOTH, () -> ids(consul.executePreparedQuery(id).await().getNodes()));
    consul.deletePreparedQuery(id).await();
  }

  private void registerExternalService() {
    Node node = new Node().setName("vertx-external").setAddress("127.0.0.9");
    consul.registerCatalogService(node, new ServiceOptions().setId("db").setName("vertx-db").setPort(5432)).await();
    check("external instance", List.of("db"), () -> ids(consul.healthServiceNodes("vertx-db", true).await().getList()));
    consul.deregisterCatalogService(node.getName(), null).await();
  }

  private void register(String id, int port, CheckOptions check) {
    ServiceOptions service =
        new ServiceOptions()
            .setId(id)
            .setName(SERVICE)
            .setAddress(Target.INSTANCE_HOST)
            .setPort(port)
            .setTags(List.of("v1"))
            .setMeta(Map.of("zone", "a"))
            .setCheckOptions(check);
    consul.registerService(service).await();
  }

  private List<String> healthyIds() {
    return ids(consul.healthServiceNodes(SERVICE, true).await().getList());
  }

  private static List<String> passingIds(ServiceEntryList entries) {
    return ids(entries.getList().stream().filter(e -> e.aggregatedStatus() == CheckStatus.PASSING).toList());
  }

  private static List<String> ids(List<ServiceEntry> entries) {
    return entries.stream().map(entry -> entry.getService().getId()).sorted().toList();
  }

  private static List<String> ownIds(List<Service> services) {
    return services.stream().filter(s -> s.getName().equals(SERVICE)).map(Service::getId).sorted().toList();
  }

  private static boolean hasTtlCheck(List<Check> checks) {
    return checks.stream().anyMatch(check -> check.getId().equals(TTL_CHECK));
  }
}
