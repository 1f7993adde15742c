package probe;

import java.util.List;
import java.util.Map;
import org.springframework.boot.availability.AvailabilityChangeEvent;
import org.springframework.boot.availability.ReadinessState;
import org.springframework.cloud.client.ServiceInstance;
import org.springframework.cloud.client.discovery.DiscoveryClient;
import org.springframework.cloud.commons.util.TaskSchedulerWrapper;
import org.springframework.context.ApplicationContext;
import org.springframework.scheduling.concurrent.ThreadPoolTaskScheduler;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.PutMapping;
import org.springframework.web.bind.annotation.RestController;

/** Reads the application's properties and discovery results, and changes its health. */
@RestController
class StateController {
  record Instance(String id, String host, int port, Map<String, String> metadata) {
    static Instance of(ServiceInstance found) {
      return new Instance(
          found.getInstanceId(), found.getHost(), found.getPort(), found.getMetadata());
    }
  }

  record Property(String value) {}

  private final ApplicationContext context;
  private final DiscoveryClient discovery;

  StateController(ApplicationContext context, DiscoveryClient discovery) {
    this.context = context;
    this.discovery = discovery;
  }

  @GetMapping("/properties/{name}")
  Property property(@PathVariable String name) {
    return new Property(context.getEnvironment().getProperty(name));
  }

  @GetMapping("/services")
  List<String> services() {
    return discovery.getServices();
  }

  @GetMapping("/services/{name}")
  List<Instance> instances(@PathVariable String name) {
    return discovery.getInstances(name).stream().map(Instance::of).toList();
  }

  /** While the application refuses traffic, its health is OUT_OF_SERVICE. */
  @PutMapping("/readiness/{state}")
  void setReadiness(@PathVariable ReadinessState state) {
    AvailabilityChangeEvent.publish(context, state);
  }

  /** Returns how many polls the watch "config" or "catalog" has completed. */
  @GetMapping("/polls/{watch}")
  long polls(@PathVariable String watch) {
    Object scheduler = context.getBean(watch + "WatchTaskScheduler");
    if (scheduler instanceof TaskSchedulerWrapper<?> wrapper) { // since version 5.1.1
      scheduler = wrapper.getTaskScheduler();
    }
    return ((ThreadPoolTaskScheduler) scheduler)
        .getScheduledThreadPoolExecutor()
        .getCompletedTaskCount();
  }
}
