# Three nodes of `redpanda start`. FIRST_SEEDS is empty if node-0 founds the cluster alone.
version: "2.4"
services:
  node-0:
    image: ${MOLDAU_IMAGE}
    command: redpanda start --advertise-kafka-addr node-0:9092 --advertise-rpc-addr node-0:33145 ${FIRST_SEEDS}
  node-1:
    image: ${MOLDAU_IMAGE}
    command: redpanda start --advertise-kafka-addr node-1:9092 --advertise-rpc-addr node-1:33145 ${SEEDS}
  node-2:
    image: ${MOLDAU_IMAGE}
    command: ["redpanda start", "--advertise-kafka-addr node-2:9092 --advertise-rpc-addr node-2:33145", "${SEEDS}"]
  service:
    image: ${MOLDAU_IMAGE}
    command: sleep infinity
    healthcheck: {disable: true}
    stop_grace_period: 0s
