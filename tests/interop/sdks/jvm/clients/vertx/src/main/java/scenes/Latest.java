package scenes;

import io.vertx.ext.consul.Watch;
import io.vertx.ext.consul.WatchResult;
import java.util.function.Function;

/** Runs a watch, and keeps its latest result. */
final class Latest<T> implements AutoCloseable {
  private final Watch<T> watch;
  private volatile WatchResult<T> result;

  Latest(Watch<T> watch) {
    this.watch = watch;
    watch.setHandler(next -> result = next).start();
  }

  /** Returns a part of the latest result, or null before the first. Throws the watch's error. */
  <R> R get(Function<T, R> part) {
    WatchResult<T> latest = result;
    if (latest == null) {
      return null;
    }
    if (latest.failed()) {
      throw new IllegalStateException(latest.cause());
    }
    return part.apply(latest.nextResult());
  }

  @Override
  public void close() {
    watch.stop();
  }
}
