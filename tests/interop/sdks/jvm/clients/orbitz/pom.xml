<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>

  <parent>
    <groupId>rostra.tests</groupId>
    <artifactId>clients</artifactId>
    <version>1</version>
  </parent>

  <artifactId>orbitz</artifactId>

  <dependencies>
    <dependency>
      <groupId>rostra.tests</groupId>
      <artifactId>steps</artifactId>
      <version>1</version>
    </dependency>
    <dependency>
      <groupId>com.orbitz.consul</groupId>
      <artifactId>consul-client</artifactId>
      <version>1.5.3</version>
    </dependency>
  </dependencies>
</project>
