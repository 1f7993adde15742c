package scenes;

import io.micronaut.context.env.Environment;
import io.micronaut.http.MediaType;
import io.micronaut.http.annotation.Controller;
import io.micronaut.http.annotation.Get;

/** Returns a setting from the KV store. */
@Controller
public class GreeterController {
  private final Environment environment;

  GreeterController(Environment environment) {
    this.environment = environment;
  }

  @Get(value = "/greeting", produces = MediaType.TEXT_PLAIN)
  String greet() {
    return environment.getProperty("greeting", String.class, "not configured");
  }
}
