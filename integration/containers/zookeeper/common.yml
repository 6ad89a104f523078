# What the test adds to each file here. No image can be pulled, so ZooKeeper is Debian's, on the Java of the host.
version: "2.4"
services:
  zookeeper:
    image: ${MOLDAU_IMAGE}
    command: >-
      ${JAVA_BINARY} -Xmx64m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -Dzookeeper.admin.enableServer=false -Dzookeeper.preAllocSize=64
      -cp /usr/share/java/zookeeper.jar org.apache.zookeeper.server.ZooKeeperServerMain 2181 /tmp/zookeeper
    volumes:
      - /usr/lib:/usr/lib:ro
      - /usr/lib:/lib:ro
      - ${LOADER_DIR}:/lib64:ro
      - /usr/share/java:/usr/share/java:ro
      - ${JAVA_SETTINGS}:${JAVA_SETTINGS}:ro
    healthcheck: {disable: true}
    stop_grace_period: 0s

  service:
    image: ${MOLDAU_IMAGE}
    command: sleep infinity
    healthcheck: {disable: true}
    stop_grace_period: 0s
