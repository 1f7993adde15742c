import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.gson.Gson;
import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.ChannelCredentials;
import io.grpc.Grpc;
import io.grpc.InsecureChannelCredentials;
import io.grpc.MethodDescriptor;
import io.grpc.StatusRuntimeException;
import io.grpc.TlsChannelCredentials;
import io.grpc.stub.ClientCalls;
import java.io.ByteArrayInputStream;
import java.io.File;
import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.time.Duration;
import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.TimeoutException;

/**
 * The xDS caller for grpc-java. tests/process/xds/caller.py describes its commands.
 *
 * <p>With BACKEND_CA_FILE, it uses TLS to the backends.
 */
public final class Caller {
  private static final Duration LIMIT = Duration.ofSeconds(20);
  private static final long PAUSE_MILLIS = 10;

  private final ChannelCredentials credentials;
  private final Map<String, Channel> channels = new ConcurrentHashMap<>();
  private final ExecutorService background = Executors.newCachedThreadPool();
  private volatile boolean isLoading;
  private Tally load;
  private Future<Tally> loadResult;
  private Future<String> held;

  /** The number of responses of each backend, and of each error. */
  private record Tally(Map<String, Integer> answers, Map<String, Integer> errors) {
    Tally() {
      this(new ConcurrentHashMap<>(), new ConcurrentHashMap<>());
    }
  }

  /** Sends and receives strings, without protobuf. */
  private static final class Text implements MethodDescriptor.Marshaller<String> {
    @Override
    public InputStream stream(String text) {
      return new ByteArrayInputStream(text.getBytes(UTF_8));
    }

    @Override
    public String parse(InputStream stream) {
      try {
        return new String(stream.readAllBytes(), UTF_8);
      } catch (IOException error) {
        throw new UncheckedIOException(error);
      }
    }
  }

  private Caller(ChannelCredentials credentials) {
    this.credentials = credentials;
  }

  public static void main(String[] args) throws IOException {
    String caFile = System.getenv("BACKEND_CA_FILE");
    var caller = new Caller(caFile == null
        ? InsecureChannelCredentials.create()
        : TlsChannelCredentials.newBuilder().trustManager(new File(caFile)).build());
    var gson = new Gson();
    try (var input = new Scanner(System.in)) {
      while (input.hasNextLine()) {
        System.out.println(gson.toJson(caller.run(input.nextLine().split(" "))));
      }
    } catch (Exception error) {
      error.printStackTrace();
      System.exit(1);
    }
    System.exit(0);
  }

  private Object run(String[] words) throws Exception {
    return switch (words[0]) {
      case "call" -> callMany(words[1], Integer.parseInt(words[2]));
      case "load" -> {
        isLoading = true;
        load = new Tally();
        loadResult = background.submit(() -> callUntilStopped(words[1]));
        yield null;
      }
      case "reached" -> load.answers().keySet();
      case "stop" -> {
        isLoading = false;
        yield loadResult.get();
      }
      case "hold" -> {
        held = background.submit(() -> call(words[1], "Hold", CallOptions.DEFAULT));
        yield null;
      }
      case "held" -> held.get();
      case "wait" -> call(words[1], "Who", CallOptions.DEFAULT.withWaitForReady());
      case "until" -> callUntil(words[1], words[2]).toMillis() / 1000.0;
      default -> throw new IllegalArgumentException(words[0]);
    };
  }

  private Tally callMany(String name, int count) {
    var tally = new Tally();
    for (int i = 0; i < count; i++) {
      callAndCount(name, tally);
    }
    return tally;
  }

  private Tally callUntilStopped(String name) throws InterruptedException {
    while (isLoading) {
      callAndCount(name, load);
      Thread.sleep(PAUSE_MILLIS);
    }
    return load;
  }

  private Duration callUntil(String name, String backend) throws InterruptedException, TimeoutException {
    long started = System.nanoTime();
    while (!call(name, "Who", CallOptions.DEFAULT).equals(backend)) {
      if (System.nanoTime() - started > LIMIT.toNanos()) {
        throw new TimeoutException("no response from " + backend);
      }
      Thread.sleep(PAUSE_MILLIS);
    }
    return Duration.ofNanos(System.nanoTime() - started);
  }

  private void callAndCount(String name, Tally tally) {
    try {
      tally.answers().merge(call(name, "Who", CallOptions.DEFAULT), 1, Integer::sum);
    } catch (StatusRuntimeException error) {
      tally.errors().merge(withCauses(error), 1, Integer::sum);
    }
  }

  private static String withCauses(Throwable error) {
    return error.getCause() == null ? error.getMessage() : error.getMessage() + ": " + withCauses(error.getCause());
  }

  private String call(String name, String method, CallOptions options) {
    Channel channel = channels.computeIfAbsent(name, key -> Grpc.newChannelBuilder("xds:///" + key, credentials).build());
    var descriptor = MethodDescriptor.newBuilder(new Text(), new Text())
        .setType(MethodDescriptor.MethodType.UNARY)
        .setFullMethodName("test.Backend/" + method)
        .build();
    return ClientCalls.blockingUnaryCall(channel, descriptor, options.withDeadlineAfter(LIMIT), "");
  }
}
