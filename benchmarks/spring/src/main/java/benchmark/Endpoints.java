package benchmark;

import org.springframework.core.NestedExceptionUtils;
import org.springframework.http.HttpStatus;
import org.springframework.http.ResponseEntity;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.client.RestClient;

@RestController
class Endpoints {

    private final RestClient client;

    Endpoints(RestClient.Builder builder) {
        this.client = builder.build();
    }

    @GetMapping("/hello")
    String hello() {
        return "hello";
    }

    /** Calls the service once, by name. If that fails, responds with 502 and the cause. */
    @GetMapping("/call")
    ResponseEntity<String> call() {
        try {
            return ResponseEntity.ok(client.get().uri("http://web/hello").retrieve().body(String.class));
        } catch (RuntimeException error) {
            Throwable cause = NestedExceptionUtils.getMostSpecificCause(error);
            return ResponseEntity.status(HttpStatus.BAD_GATEWAY).body(cause.toString());
        }
    }
}
