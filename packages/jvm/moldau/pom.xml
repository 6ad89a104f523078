<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>io.github.moldau-broker</groupId>
    <artifactId>moldau-parent</artifactId>
    <version>0.0.0</version>
  </parent>
  <artifactId>moldau</artifactId>
  <name>moldau</name>

  <dependencies>
    <!-- packages/build adds the platforms here. -->
    <!-- A small parser without dependencies, because Jackson could clash with the application's version. -->
    <dependency>
      <groupId>com.grack</groupId>
      <artifactId>nanojson</artifactId>
      <version>1.10</version>
    </dependency>
    <dependency>
      <groupId>org.junit.jupiter</groupId>
      <artifactId>junit-jupiter-api</artifactId>
      <version>${junit.version}</version>
      <scope>provided</scope>
    </dependency>
  </dependencies>
</project>
