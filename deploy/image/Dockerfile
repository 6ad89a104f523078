# Moldau's image, which replaces those of Apache, Confluent, Bitnami, wurstmeister and Redpanda. deploy/image/build
# ("make image") prepares the context. FILES is the folder of the context that holds all but the binary.
# No step runs a program, so any machine builds the image for any processor.

# Only the broker. Without a shell, it does not work with test libraries that use scripts.
FROM scratch AS bare
ARG FILES=.
ADD $FILES/bare.tar /
COPY moldau /usr/bin/
ENV PATH=/usr/bin MOLDAU_IN_CONTAINER=true
USER 1000:0
EXPOSE 9092
VOLUME /var/lib/kafka/data
HEALTHCHECK --interval=2s --timeout=3s --retries=5 CMD ["moldau", "health"]
CMD ["moldau", "serve", "--from-environment"]

# The broker with a shell, and with the paths of the other images.
FROM scratch
ARG FILES=.
ARG ARCH
ADD $FILES/rootfs-$ARCH.tar /
COPY moldau /usr/bin/
ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/bin:/opt/kafka/bin MOLDAU_IN_CONTAINER=true \
	KAFKA_HOME=/opt/kafka KAFKA_CONF_FILE=/opt/bitnami/kafka/config/server.properties
USER 1000:0
WORKDIR /opt/kafka
EXPOSE 9092
VOLUME /etc/kafka/secrets /mnt/shared/config /var/lib/kafka/data
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=2s --timeout=3s --retries=5 \
	CMD ["moldau", "health", "--config", "/opt/kafka/config/server.properties"]
ENTRYPOINT ["/entrypoint.sh"]
CMD ["/etc/kafka/docker/run"]
