package scenes;

import static scenes.Steps.await;
import static scenes.Steps.check;

import io.vertx.core.Vertx;
import io.vertx.ext.consul.ConsulClient;
import io.vertx.ext.consul.ConsulClientOptions;
import io.vertx.ext.consul.Event;
import io.vertx.ext.consul.EventOptions;
import io.vertx.ext.consul.KeyValue;
import io.vertx.ext.consul.KeyValueOptions;
import io.vertx.ext.consul.SessionOptions;
import io.vertx.ext.consul.TxnKVOperation;
import io.vertx.ext.consul.TxnKVVerb;
import io.vertx.ext.consul.TxnRequest;
import io.vertx.ext.consul.Watch;
import java.util.List;

/** The KV store, sessions and events. */
final class Coordination {
  private static final String KEY = "vertx/color";
  private static final String LOCK = "vertx/lock";

  private final Vertx vertx;
  private final ConsulClientOptions options;
  private final ConsulClient consul;

  Coordination(Vertx vertx, ConsulClientOptions options) {
    this.vertx = vertx;
    this.options = options;
    consul = ConsulClient.create(vertx, options);
  }

  void run() {
    useKeys();
    useLock();
    useEvents();
  }

  private void useKeys() {
    check("missing key", false, () -> consul.getValue(KEY).await().isPresent());
    check("put", true, () -> consul.putValue(KEY, "red").await());
    check("keys", List.of(KEY), () -> consul.getKeys("vertx/").await());
    check("values", "red", () -> consul.getValues("vertx/").await().getList().getFirst().getValue());

    try (var watch = new Latest<>(Watch.key(KEY, vertx, options))) {
      await("key watch loads", "red", () -> watch.get(KeyValue::getValue));
      var set = new TxnKVOperation().setType(TxnKVVerb.SET).setKey(KEY).setValue("blue");
      check("transaction", 1, () -> consul.transaction(new TxnRequest().addOperation(set)).await().getResultsSize());
      await("key watch changes", "blue", () -> watch.get(KeyValue::getValue));
      var stale = new TxnKVOperation().setType(TxnKVVerb.CAS).setKey(KEY).setValue("green").setIndex(1);
      check("conflict", 1, () -> consul.transaction(new TxnRequest().addOperation(stale)).await().getErrorsSize());
      consul.deleteValues("vertx/").await();
      await("key watch empties", false, () -> watch.get(KeyValue::isPresent));
    }
  }

  private void useLock() {
    String first = createSession();
    String second = createSession();
    check("session info", Target.NODE, () -> consul.infoSession(first).await().getNode());
    check("renew session", first, () -> consul.renewSession(first).await().getId());
    check("list sessions", true, () -> consul.listSessions().await().getList().size() >= 2);
    check("node sessions", true, () -> consul.listNodeSessions(Target.NODE).await().getList().size() >= 2);
    check("acquire", true, () -> acquire(first));
    check("contend", false, () -> acquire(second));
    check("holder", first, () -> consul.getValue(LOCK).await().getSession());
    consul.destroySession(first).await();
    await("take over", true, () -> acquire(second));
    consul.destroySession(second).await();
  }

  private void useEvents() {
    try (var watch = new Latest<>(Watch.events("vertx", vertx, options))) {
      consul.fireEventWithOptions("vertx", new EventOptions().setPayload("v7")).await();
      await(
          "event watch",
          List.of("v7"),
          () -> watch.get(events -> events.getList().stream().map(Event::getPayload).toList()));
    }
  }

  private String createSession() {
    return consul.createSessionWithOptions(new SessionOptions().setTtl(600).setLockDelay(1)).await();
  }

  private boolean acquire(String session) {
    return consul.putValueWithOptions(LOCK, "", new KeyValueOptions().setAcquireSession(session)).await();
  }
}
