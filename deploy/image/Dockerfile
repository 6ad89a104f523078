# Moldau's image, which replaces apache/kafka and confluentinc/cp-kafka. deploy/image/build ("make
# image") prepares the context: the static binary, Debian's static bash and busybox, and
# the files of rootfs. FILES is the folder of the context that holds all but the binary.

# Only the broker. Without a shell, it does not work with test libraries that use scripts.
FROM scratch AS bare
ARG FILES=.
COPY moldau /usr/bin/moldau
ADD $FILES/bare.tar /
ENV PATH=/usr/bin MOLDAU_IN_CONTAINER=true
USER 1000:0
EXPOSE 9092
VOLUME /var/lib/kafka/data
HEALTHCHECK --interval=2s --timeout=3s --retries=5 CMD ["moldau", "health"]
CMD ["moldau", "serve", "--from-environment"]

# The broker with a shell, and with the paths of Kafka's images.
FROM scratch
ARG FILES=.
COPY $FILES/dirs $FILES/rootfs $FILES/doc /
COPY $FILES/busybox /bin/
RUN ["/bin/busybox", "--install", "-s"]
RUN ["/bin/busybox", "rm", "/bin/sh"]
COPY $FILES/bash $FILES/sh /bin/
COPY moldau /usr/bin/

# Kafka's tools are links to the binary: with .sh as in apache/kafka and bitnami/kafka, and
# without as in confluentinc/cp-kafka. nc is a link, too, because busybox's nc does not
# support "nc -z host port". sh is bash, because busybox's shell would use its own nc.
RUN for tool in kafka-acls kafka-broker-api-versions kafka-client-metrics kafka-cluster kafka-configs kafka-console-consumer kafka-console-producer \
		kafka-consumer-groups kafka-delegation-tokens kafka-delete-records kafka-features kafka-get-offsets kafka-leader-election kafka-metadata-quorum \
		kafka-console-share-consumer kafka-groups kafka-reassign-partitions kafka-share-groups kafka-transactions \
		kafka-run-class kafka-server-start kafka-server-stop kafka-storage kafka-topics zookeeper-server-start zookeeper-server-stop; do \
		ln -s moldau /usr/bin/$tool; \
		ln -s /usr/bin/moldau /opt/kafka/bin/$tool.sh; \
	done; \
	rm -f /bin/nc /usr/bin/nc; \
	for tool in nc cub ub; do ln -s moldau /usr/bin/$tool; done; \
	ln -s /opt/kafka/bin /opt/kafka/config /opt/bitnami/kafka/

# Every user may change the scripts, settings and data, because the container may run as
# the image's user, as another user of group 0 (OpenShift), or as any user (docker run
# --user). A new volume gets the mode of the folder on which it is mounted.
RUN mkdir /tmp/kraft-combined-logs /tmp/kafka-logs && \
	chown -R 1000:0 /etc/kafka /etc/confluent /mnt/shared /opt/kafka /var/lib/kafka /bitnami /tmp/k* && \
	chmod -R a+rwX /etc/kafka /etc/confluent /mnt/shared /opt/kafka /var/lib/kafka /bitnami /tmp/k* && \
	chmod 1777 /tmp

ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/opt/kafka/bin MOLDAU_IN_CONTAINER=true
USER 1000:0
WORKDIR /opt/kafka
EXPOSE 9092
VOLUME /etc/kafka/secrets /mnt/shared/config /var/lib/kafka/data
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=2s --timeout=3s --retries=5 \
	CMD ["moldau", "health", "--config", "/opt/kafka/config/server.properties"]
CMD ["/etc/kafka/docker/run"]
