package example.storefront;

import org.springframework.beans.factory.annotation.Value;
import org.springframework.cloud.context.config.annotation.RefreshScope;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.client.RestClient;

/** Serves the page. Spring creates this bean again when a key below config/storefront/ changes. */
@RefreshScope
@RestController
class StorefrontController {

    private final RestClient stock;
    private final String greeting;

    StorefrontController(RestClient.Builder clients, @Value("${greeting:Welcome}") String greeting) {
        this.stock = clients.clone().baseUrl("http://stock").build();
        this.greeting = greeting;
    }

    @GetMapping("/")
    String page() {
        return "%s! In stock: %s%n".formatted(greeting, stock.get().uri("/").retrieve().body(String.class));
    }
}
