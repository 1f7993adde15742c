package probe;

import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import org.springframework.cloud.client.discovery.event.HeartbeatEvent;
import org.springframework.cloud.endpoint.event.RefreshEvent;
import org.springframework.context.ApplicationEvent;
import org.springframework.context.event.EventListener;
import org.springframework.core.Ordered;
import org.springframework.core.annotation.Order;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RestController;

/** Records the events that Spring Cloud Consul causes. */
@RestController
class EventController {
  private final List<String> refreshes = new CopyOnWriteArrayList<>();
  private final List<String> busMessages = new CopyOnWriteArrayList<>();
  private volatile Object catalogIndex = 0;

  @EventListener
  void onRefresh(RefreshEvent event) {
    refreshes.add(event.getEventDesc());
  }

  @EventListener
  void onCatalogPoll(HeartbeatEvent event) {
    catalogIndex = event.getValue();
  }

  /**
   * Counts a message before it takes effect. Matches by name, because most builds do not have the
   * classes of the bus.
   */
  @EventListener
  @Order(Ordered.HIGHEST_PRECEDENCE)
  void onBusMessage(ApplicationEvent event) {
    String type = event.getClass().getSimpleName();
    if (type.endsWith("RemoteApplicationEvent")) {
      busMessages.add(type);
    }
  }

  @GetMapping("/refreshes")
  List<String> refreshes() {
    return refreshes;
  }

  @GetMapping("/catalog-index")
  Object catalogIndex() {
    return catalogIndex;
  }

  @GetMapping("/bus-messages")
  List<String> busMessages() {
    return busMessages;
  }
}
