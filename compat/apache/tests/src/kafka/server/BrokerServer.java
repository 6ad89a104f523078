package kafka.server;

import org.apache.kafka.common.internals.Plugin;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.metadata.*;
import org.apache.kafka.server.authorizer.Authorizer;

import shim.Node;

import java.time.Duration;

/**
 * Takes the place of Kafka's broker class: it runs a Moldau process. A missing method means "needs
 * internals".
 */
public class BrokerServer implements KafkaBroker {
    private final Node node;

    public BrokerServer(SharedServer s) {
        node = Node.of(s);
    }

    public SharedServer sharedServer() {
        return node.shared;
    }

    public KafkaConfig config() {
        return node.shared.brokerConfig();
    }

    public String clusterId() {
        return node.shared.clusterId();
    }

    public void startup() {
        node.startBroker();
    }

    public void shutdown() {
        node.stopBroker(false);
    }

    public void shutdown(Duration d) {
        node.stopBroker(d.isZero());
    }

    public void awaitShutdown() {}

    public boolean isShutdown() {
        return !node.broker;
    }

    public BrokerState brokerState() {
        return node.broker ? BrokerState.RUNNING : BrokerState.NOT_RUNNING;
    }

    public int boundPort(ListenerName l) {
        return node.port(l.value());
    }

    public kafka.network.SocketServer socketServer() {
        return node.services.socketServer();
    }

    public org.apache.kafka.common.metrics.Metrics metrics() {
        return node.metrics.listeners();
    }

    public KRaftMetadataCache metadataCache() {
        return node.metadata.cache;
    }

    // The script run renames this to metadataCache, because Java source cannot overload by the
    // result.
    public MetadataCache metadataCach3() {
        return node.metadata.cache;
    }

    public scala.Option<Plugin<Authorizer>> authorizerPlugin() {
        return node.security.authorizer();
    }

    public KafkaApis dataPlaneRequestProcessor() {
        return node.services.apis();
    }

    public ReplicaManager replicaManager() {
        return node.logs.replicaManager();
    }

    public org.apache.kafka.storage.internals.log.LogManager logManager() {
        return node.logs.logManager();
    }

    public org.apache.kafka.coordinator.group.GroupCoordinator groupCoordinator() {
        return node.services.groupCoordinator();
    }

    public org.apache.kafka.security.CredentialProvider credentialProvider() {
        return node.security.credentials();
    }

    public org.apache.kafka.common.security.token.delegation.internals.DelegationTokenCache
            tokenCache() {
        return node.security.tokens();
    }
}
