package scenes;

import io.micronaut.http.MediaType;
import io.micronaut.http.annotation.Get;
import io.micronaut.http.client.annotation.Client;

/** Calls the greeter at an address from service discovery. */
@Client(id = "greeter")
public interface GreeterClient {
  @Get(value = "/greeting", consumes = MediaType.TEXT_PLAIN)
  String greet();
}
