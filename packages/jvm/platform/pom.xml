<?xml version="1.0" encoding="UTF-8"?>
<!-- packages/build makes a module from this file for each platform. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>io.github.moldau-broker</groupId>
    <artifactId>moldau-parent</artifactId>
    <version>0.0.0</version>
  </parent>
  <artifactId>moldau-PLATFORM</artifactId>
  <name>moldau-PLATFORM</name>
  <description>The Moldau binary for PLATFORM</description>

  <build>
    <plugins>
      <!-- Maven Central demands these two jars, even if they are empty. -->
      <plugin>
        <artifactId>maven-jar-plugin</artifactId>
        <executions>
          <execution>
            <id>sources</id>
            <goals>
              <goal>jar</goal>
            </goals>
            <configuration>
              <classifier>sources</classifier>
              <includes>META-INF/*</includes>
            </configuration>
          </execution>
          <execution>
            <id>javadoc</id>
            <goals>
              <goal>jar</goal>
            </goals>
            <configuration>
              <classifier>javadoc</classifier>
              <includes>META-INF/*</includes>
            </configuration>
          </execution>
        </executions>
      </plugin>
    </plugins>
  </build>
</project>
