package scenes;

import static scenes.Steps.await;
import static scenes.Steps.check;

import com.orbitz.consul.Consul;
import com.orbitz.consul.KeyValueClient;
import com.orbitz.consul.SessionClient;
import com.orbitz.consul.cache.KVCache;
import com.orbitz.consul.model.kv.Operation;
import com.orbitz.consul.model.kv.Verb;
import com.orbitz.consul.model.session.ImmutableSession;
import com.orbitz.consul.util.LeaderElectionUtil;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.TimeUnit;

/** The KV store, sessions, leader election and events. */
final class Coordination {
  private final Consul consul;
  private final KeyValueClient kv;
  private final SessionClient sessions;

  Coordination(Consul consul) {
    this.consul = consul;
    kv = consul.keyValueClient();
    sessions = consul.sessionClient();
  }

  void run() throws Exception {
    useKeys();
    useLock();
    electLeader();
    useEvents();
  }

  private void useKeys() throws Exception {
    check("missing key", Optional.empty(), () -> kv.getValue("orbitz/color"));
    check("put", true, () -> kv.putValue("orbitz/color", "red", 7));
    check("flags", 7L, () -> kv.getValue("orbitz/color").get().getFlags());
    kv.putValue("orbitz/empty");
    check("empty value", Optional.empty(), () -> kv.getValue("orbitz/empty").get().getValue());
    check("keys", List.of("orbitz/color", "orbitz/empty"), () -> kv.getKeys("orbitz/"));

    try (KVCache cache = KVCache.newCache(kv, "orbitz/")) {
      cache.start();
      cache.awaitInitialized(1, TimeUnit.MINUTES);
      check("KV cache loads", List.of("red"), () -> cachedValues(cache));
      Operation set = Operation.builder(Verb.SET).key("orbitz/color").value("blue").build();
      check("transaction", 1, () -> kv.performTransaction(set).getResponse().results().size());
      await("KV cache changes", List.of("blue"), () -> cachedValues(cache));
      kv.deleteKeys("orbitz/");
      await("KV cache empties", true, () -> cache.getMap().isEmpty());
    }
  }

  private void useLock() {
    String first = createSession();
    String second = createSession();
    check("session info", "600s", () -> sessions.getSessionInfo(first).get().getTtl().get());
    check("session node", Target.NODE, () -> sessions.getSessionInfo(first).get().getNode());
    check("renew session", first, () -> sessions.renewSession(first).get().getId());
    check("list sessions", true, () -> sessions.listSessions().stream().anyMatch(s -> s.getId().equals(first)));
    check("acquire", true, () -> kv.acquireLock("orbitz/lock", first));
    check("contend", false, () -> kv.acquireLock("orbitz/lock", second));
    check("holder", Optional.of(first), () -> kv.getSession("orbitz/lock"));
    sessions.destroySession(first);
    check("destroyed session", Optional.empty(), () -> sessions.getSessionInfo(first));
    await("take over", true, () -> kv.acquireLock("orbitz/lock", second));
    check("release", true, () -> kv.releaseLock("orbitz/lock", second));
    sessions.destroySession(second);
  }

  private void electLeader() {
    LeaderElectionUtil election = new LeaderElectionUtil(consul);
    check("first candidate wins", Optional.of("a"), () -> election.electNewLeaderForService("orbitz", "a"));
    check("second candidate loses", Optional.of("a"), () -> election.electNewLeaderForService("orbitz", "b"));
    check("resign", true, () -> election.releaseLockForService("orbitz"));
    check("next leader", Optional.of("b"), () -> election.electNewLeaderForService("orbitz", "b"));
  }

  private void useEvents() {
    check("fire event", "orbitz", () -> consul.eventClient().fireEvent("orbitz", "v7").getName());
    await("list events", 1, () -> consul.eventClient().listEvents("orbitz").getEvents().size());
  }

  private String createSession() {
    return sessions.createSession(ImmutableSession.builder().ttl("600s").lockDelay("1ms").build()).getId();
  }

  private static List<String> cachedValues(KVCache cache) {
    return cache.getMap().values().stream().flatMap(value -> value.getValueAsString().stream()).toList();
  }
}
