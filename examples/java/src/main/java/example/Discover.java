package example;

import com.google.protobuf.ByteString;
import io.grpc.Channel;
import io.grpc.ChannelCredentials;
import io.grpc.Grpc;
import io.grpc.InsecureChannelCredentials;
import io.grpc.ManagedChannel;
import io.grpc.Metadata;
import io.grpc.Status;
import io.grpc.StatusRuntimeException;
import io.grpc.TlsChannelCredentials;
import io.grpc.stub.MetadataUtils;
import java.io.File;
import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.concurrent.TimeUnit;
import rostra.v1.AgentServiceGrpc;
import rostra.v1.CatalogServiceGrpc;
import rostra.v1.KeyValueServiceGrpc;
import rostra.v1.ListServiceInstancesRequest;
import rostra.v1.RegisterServiceRequest;
import rostra.v1.Service;
import rostra.v1.ServiceInstance;
import rostra.v1.WatchKeysRequest;
import rostra.v1.WatchServiceInstancesRequest;

/**
 * Registers, finds and watches a service, or watches a key. docs/guides/use/grpc.md shows how to build it.
 *
 * <p>It reads CONSUL_GRPC_ADDR and CONSUL_HTTP_TOKEN. With CONSUL_CACERT, it uses TLS.
 */
public final class Discover {
  private static final String USAGE = "usage: discover register NAME PORT | find NAME | watch NAME | key KEY";
  /** The deadline of a single call. A watch has none. */
  private static final int DEADLINE_SECONDS = 30;
  private static final Set<Status.Code> RETRYABLE =
      Set.of(Status.Code.UNAVAILABLE, Status.Code.RESOURCE_EXHAUSTED, Status.Code.INTERNAL);

  private final Channel channel;

  private Discover(Channel channel) {
    this.channel = channel;
  }

  public static void main(String[] args) throws IOException, InterruptedException {
    ManagedChannel channel = connect();
    try {
      new Discover(channel).run(args);
    } catch (StatusRuntimeException error) {
      fail(describe(error));
    } finally {
      channel.shutdownNow();
    }
  }

  private static ManagedChannel connect() throws IOException {
    String caFile = env("CONSUL_CACERT", "");
    ChannelCredentials credentials = caFile.isEmpty()
        ? InsecureChannelCredentials.create()
        : TlsChannelCredentials.newBuilder().trustManager(new File(caFile)).build();
    var headers = new Metadata();
    headers.put(Metadata.Key.of("x-consul-token", Metadata.ASCII_STRING_MARSHALLER), env("CONSUL_HTTP_TOKEN", ""));
    var builder = Grpc.newChannelBuilder(env("CONSUL_GRPC_ADDR", "127.0.0.1:8502"), credentials)
        .intercept(MetadataUtils.newAttachHeadersInterceptor(headers))
        // Without pings, a watch on a frozen or unreachable agent never fails.
        .keepAliveTime(10, TimeUnit.SECONDS)
        .keepAliveTimeout(5, TimeUnit.SECONDS);
    String serverName = env("CONSUL_TLS_SERVER_NAME", "");
    if (!serverName.isEmpty()) {
      builder.overrideAuthority(serverName);
    }
    return builder.build();
  }

  private void run(String[] args) throws InterruptedException {
    if (args.length == 3 && args[0].equals("register")) {
      register(args[1], Integer.parseInt(args[2]));
    } else if (args.length == 2 && args[0].equals("find")) {
      show(args[1], find(args[1]));
    } else if (args.length == 2 && args[0].equals("watch")) {
      keepOpen(() -> watchService(args[1]));
    } else if (args.length == 2 && args[0].equals("key")) {
      var request = WatchKeysRequest.newBuilder().setKey(ByteString.copyFromUtf8(args[1]));
      keepOpen(() -> watchKey(request));
    } else {
      fail(USAGE);
    }
  }

  private void register(String name, int port) {
    var service = Service.newBuilder().setId(name + "-" + port).setName(name).setPort(port);
    var response = AgentServiceGrpc.newBlockingStub(channel)
        .withDeadlineAfter(DEADLINE_SECONDS, TimeUnit.SECONDS)
        .registerService(RegisterServiceRequest.newBuilder().setService(service).build());
    System.out.println("registered " + response.getServiceId());
  }

  /** Reads the list in pages, so that it may have any length. */
  private List<ServiceInstance> find(String name) {
    var catalog = CatalogServiceGrpc.newBlockingStub(channel).withDeadlineAfter(DEADLINE_SECONDS, TimeUnit.SECONDS);
    var request = ListServiceInstancesRequest.newBuilder()
        .setService(name)
        .setPassingOnly(true)
        .setWithoutCheckOutputs(true)
        .setPaged(true);
    var instances = new ArrayList<ServiceInstance>();
    do {
      var page = catalog.listServiceInstances(request.build());
      instances.addAll(page.getInstancesList());
      request.setAfter(page.getNext());
    } while (!request.getAfter().isEmpty());
    return instances;
  }

  private void watchService(String name) {
    var request = WatchServiceInstancesRequest.newBuilder()
        .setService(name)
        .setPassingOnly(true)
        .setWithoutCheckOutputs(true)
        .setInParts(true);
    var instances = new ArrayList<ServiceInstance>();
    CatalogServiceGrpc.newBlockingStub(channel).watchServiceInstances(request.build()).forEachRemaining(message -> {
      instances.addAll(message.getInstancesList());
      if (!message.getMore()) { // the list is complete
        show(name, instances);
        instances.clear();
      }
    });
  }

  /** Stores its position in the request, so that the next call resumes there. */
  private void watchKey(WatchKeysRequest.Builder request) {
    KeyValueServiceGrpc.newBlockingStub(channel).watchKeys(request.build()).forEachRemaining(message -> {
      request.setAfter(message.getPosition());
      if (message.getChangedCount() == 0) {
        System.out.println(request.getKey().toStringUtf8() + " does not exist");
      }
      for (var entry : message.getChangedList()) {
        System.out.println(entry.getKey().toStringUtf8() + " = " + entry.getValue().toStringUtf8());
      }
    });
  }

  /** Restarts a watch while the agent is unavailable or busy. Throws other errors, such as a deleted token. */
  private static void keepOpen(Runnable watch) throws InterruptedException {
    while (true) {
      try {
        watch.run();
      } catch (StatusRuntimeException error) {
        if (!RETRYABLE.contains(error.getStatus().getCode())) {
          throw error;
        }
        System.out.println("trying again: " + describe(error));
      }
      TimeUnit.SECONDS.sleep(1);
    }
  }

  private static void show(String name, List<ServiceInstance> instances) {
    var line = new StringBuilder(name + ":");
    for (var instance : instances) {
      var service = instance.getService();
      String address = service.getAddress().isEmpty() ? instance.getNode().getAddress() : service.getAddress();
      line.append(" " + address + ":" + service.getPort());
    }
    System.out.println(line);
  }

  /** Includes the root cause, which has the details of a connection failure, such as an unknown CA. */
  private static String describe(StatusRuntimeException error) {
    Throwable cause = error;
    while (cause.getCause() != null) {
      cause = cause.getCause();
    }
    return cause == error ? error.getMessage() : error.getMessage() + ": " + cause.getMessage();
  }

  private static String env(String name, String fallback) {
    String value = System.getenv(name);
    return value == null || value.isEmpty() ? fallback : value;
  }

  private static void fail(String message) {
    System.err.println(message);
    System.exit(1);
  }
}
