package example.storefront;

import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.boot.restclient.autoconfigure.RestClientBuilderConfigurer;
import org.springframework.cloud.client.loadbalancer.LoadBalanced;
import org.springframework.context.annotation.Bean;
import org.springframework.web.client.RestClient;

/** The application that calls the other one by its name. */
@SpringBootApplication
public class StorefrontApplication {

    public static void main(String[] args) {
        SpringApplication.run(StorefrontApplication.class, args);
    }

    /** Builds clients that treat the host of a URL as a service name. The configurer applies the timeouts. */
    @Bean
    @LoadBalanced
    RestClient.Builder loadBalancedClients(RestClientBuilderConfigurer configurer) {
        return configurer.configure(RestClient.builder());
    }
}
