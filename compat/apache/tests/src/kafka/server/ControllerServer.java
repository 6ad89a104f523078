package kafka.server;

import org.apache.kafka.common.internals.Plugin;
import org.apache.kafka.metadata.*;
import org.apache.kafka.server.authorizer.Authorizer;

import shim.Node;

import java.util.concurrent.CompletableFuture;

/** Takes the place of Kafka's controller class: it runs a Moldau process. */
public class ControllerServer {
    private final Node node;
    private final CompletableFuture<Integer> port = new CompletableFuture<>();

    public ControllerServer(
            SharedServer s,
            KafkaConfigSchema schema,
            org.apache.kafka.metadata.bootstrap.BootstrapMetadata b) {
        node = Node.of(s);
    }

    public SharedServer sharedServer() {
        return node.shared;
    }

    public KafkaConfig config() {
        return node.shared.controllerConfig();
    }

    public String clusterId() {
        return node.shared.clusterId();
    }

    public CompletableFuture<Integer> socketServerFirstBoundPortFuture() {
        return port;
    }

    public void startup() {
        node.startController(port);
    }

    public void shutdown() {
        node.stopController();
    }

    public void awaitShutdown() {}

    public kafka.network.SocketServer socketServer() {
        return node.services.socketServer();
    }

    public KRaftMetadataCache metadataCache() {
        return node.metadata.cache;
    }

    public scala.Option<Plugin<Authorizer>> authorizerPlugin() {
        return node.security.authorizer();
    }

    public kafka.raft.KafkaRaftManager<?> raftManager() {
        return node.services.raftManager();
    }

    public org.apache.kafka.controller.Controller controller() {
        return node.services.controller();
    }

    public org.apache.kafka.security.CredentialProvider credentialProvider() {
        return node.security.credentials();
    }

    public org.apache.kafka.common.security.token.delegation.internals.DelegationTokenCache
            tokenCache() {
        return node.security.tokens();
    }
}
