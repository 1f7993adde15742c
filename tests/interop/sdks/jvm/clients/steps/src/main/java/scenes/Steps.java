package scenes;

import java.time.Duration;
import java.time.Instant;
import java.util.Objects;
import java.util.concurrent.Callable;

/** Runs the steps of a scene, and prints one line for each. A failed step does not stop the scene. */
final class Steps {
  private static final Duration WAIT_LIMIT = Duration.ofSeconds(Long.getLong("wait.seconds"));
  private static final long POLL_MILLIS = 100;

  interface Action {
    void run() throws Exception;
  }

  private Steps() {}

  /** Passes if the action throws no exception. */
  static void run(String name, Action action) {
    try {
      action.run();
      System.out.println("PASS\t" + name);
    } catch (Throwable error) {
      System.out.println("FAIL\t" + name + "\t" + describe(error));
      error.printStackTrace();
    }
  }

  /** Passes if the call returns the expected value. */
  static void check(String name, Object expected, Callable<?> call) {
    run(name, () -> assertEquals(expected, call.call()));
  }

  /** Repeats the call until it returns the expected value. An exception fails the step immediately. */
  static void await(String name, Object expected, Callable<?> call) {
    run(
        name,
        () -> {
          Instant deadline = Instant.now().plus(WAIT_LIMIT);
          Object actual = call.call();
          while (!Objects.equals(expected, actual) && Instant.now().isBefore(deadline)) {
            Thread.sleep(POLL_MILLIS);
            actual = call.call();
          }
          assertEquals(expected, actual);
        });
  }

  /** Runs a whole scene and exits, because some clients leave threads behind. */
  static void runAndExit(Action scene) {
    run("whole scene", scene);
    System.exit(0);
  }

  private static void assertEquals(Object expected, Object actual) {
    if (!Objects.equals(expected, actual)) {
      throw new AssertionError("expected " + expected + ", but got " + actual);
    }
  }

  private static String describe(Throwable error) {
    String text = error.toString().replaceAll("\\s+", " ");
    return error.getCause() == null ? text : text + " <- " + describe(error.getCause());
  }
}
