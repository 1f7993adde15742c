package probe;

import org.springframework.boot.autoconfigure.SpringBootApplication;

/** An application with the stock starters. Its controllers show a test what it sees. */
@SpringBootApplication(proxyBeanMethods = false)
public class Probe {}
