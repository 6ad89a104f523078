package shim;

import static shim.Fakes.*;

import kafka.server.*;

import org.apache.kafka.common.*;
import org.apache.kafka.common.acl.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.message.*;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.protocol.*;
import org.apache.kafka.common.record.internal.*;
import org.apache.kafka.common.requests.*;
import org.apache.kafka.image.*;
import org.apache.kafka.metadata.*;
import org.apache.kafka.server.authorizer.*;
import org.apache.kafka.storage.internals.log.*;

import java.io.*;
import java.nio.file.*;
import java.util.*;
import java.util.concurrent.CompletableFuture;

/** Fakes of a node's listeners, quorum, controller and group coordinator. */
public class ServiceViews {
    private final Node node;

    ServiceViews(Node node) {
        this.node = node;
    }

    public kafka.network.SocketServer socketServer() {
        return node.run.fake(
                kafka.network.SocketServer.class,
                (method, args) ->
                        method.equals("boundPort")
                                ? (Object) node.port(((ListenerName) args[0]).value())
                                : UNKNOWN);
    }

    public kafka.raft.KafkaRaftManager<?> raftManager() {
        return node.run.fake(
                kafka.raft.KafkaRaftManager.class,
                (method, args) ->
                        method.equals("client")
                                ? raftClient()
                                : !method.equals("raftLog")
                                        ? UNKNOWN
                                        : node.run.fake(
                                                org.apache.kafka.raft.RaftLog.class,
                                                (logMethod, logArgs) -> {
                                                    return logMethod.equals("endOffset")
                                                            ? new org.apache.kafka.raft
                                                                    .LogOffsetMetadata(
                                                                    node.metadata.endOffset())
                                                            : UNKNOWN;
                                                }));
    }

    private Object raftClient() {
        return node.run.fake(
                org.apache.kafka.raft.KafkaRaftClient.class,
                (method, args) -> {
                    if (!method.equals("leaderAndEpoch")) return UNKNOWN;
                    var state =
                            new com.fasterxml.jackson.databind.ObjectMapper()
                                    .readTree(
                                            new File(
                                                    node.metadataDir,
                                                    "__cluster_metadata-0/quorum-state"));
                    int leader = state.get("leaderId").asInt();
                    return new org.apache.kafka.raft.LeaderAndEpoch(
                            leader < 0 ? OptionalInt.empty() : OptionalInt.of(leader),
                            state.get("leaderEpoch").asInt());
                });
    }

    @SuppressWarnings({"unchecked", "rawtypes"})
    void installRaftManager() {
        node.shared.raftManager_$eq((kafka.raft.KafkaRaftManager) raftManager());
    }

    public org.apache.kafka.controller.Controller controller() {
        return node.run.fake(
                org.apache.kafka.controller.Controller.class,
                (method, args) ->
                        switch (method) {
                            case "isActive" -> {
                                try {
                                    yield Files.readString(
                                                    Path.of(
                                                            node.metadataDir,
                                                            "__cluster_metadata-0",
                                                            "quorum-state"))
                                            .contains("\"leaderId\":" + node.id + ",");
                                } catch (IOException e) {
                                    yield false;
                                }
                            }
                            case "waitForReadyBrokers" -> {
                                for (int i = 0;
                                        i < 900
                                                && node
                                                                .metadata
                                                                .image()
                                                                .cluster()
                                                                .brokers()
                                                                .values()
                                                                .stream()
                                                                .filter(b -> !b.fenced())
                                                                .count()
                                                        < (int) args[0];
                                        i++) sleep(100);
                                yield CompletableFuture.completedFuture(null);
                            }
                            case "findAllTopicIds" ->
                                    CompletableFuture.completedFuture(
                                            new HashMap<>(node.metadata.cache.topicNamesToIds()));
                            case "findTopicIds" -> {
                                Map<String, Object> ids = new HashMap<>();
                                for (Object t : (Collection<?>) args[1])
                                    ids.put(
                                            (String) t,
                                            org.apache.kafka.controller.ResultOrError.of(
                                                    node.metadata.cache.getTopicId((String) t)));
                                yield CompletableFuture.completedFuture(ids);
                            }
                            default -> UNKNOWN;
                        });
    }

    public KafkaApis apis() {
        return node.run.fake(
                KafkaApis.class,
                (method, args) ->
                        switch (method) {
                            case "authorizerPlugin" -> node.security.authorizer();
                            case "brokerId" -> node.id;
                            case "metadataCache" -> node.metadata.cache;
                            case "isConsumerGroupProtocolEnabled" ->
                                    node.metadata
                                                            .image()
                                                            .features()
                                                            .finalizedVersions()
                                                            .getOrDefault(
                                                                    "group.version", (short) 0)
                                                    > 0
                                            && node.shared
                                                    .brokerConfig()
                                                    .getList(
                                                            "group.coordinator.rebalance.protocols")
                                                    .contains("consumer");
                            default -> UNKNOWN;
                        });
    }

    public org.apache.kafka.coordinator.group.GroupCoordinator groupCoordinator() {
        return node.run.fake(
                org.apache.kafka.coordinator.group.GroupCoordinator.class,
                (method, args) ->
                        switch (method) {
                            case "groupMetadataTopicConfigs" ->
                                    new HashMap<>(
                                            Map.of(
                                                    "cleanup.policy",
                                                    "compact",
                                                    "compression.type",
                                                    "producer",
                                                    "segment.bytes",
                                                    ""
                                                            + node.shared
                                                                    .brokerConfig()
                                                                    .getInt(
                                                                            "offsets.topic.segment.bytes")));
                            case "partitionFor" ->
                                    org.apache.kafka.common.utils.Utils.abs(args[0].hashCode())
                                            % node.shared
                                                    .brokerConfig()
                                                    .getInt("offsets.topic.num.partitions");
                            case "groupConfig" -> {
                                Properties p =
                                        node.metadata.cache.config(
                                                new ConfigResource(
                                                        ConfigResource.Type.GROUP,
                                                        (String) args[0]));
                                yield p.isEmpty()
                                        ? Optional.empty()
                                        : Optional.of(
                                                new org.apache.kafka.coordinator.group.GroupConfig(
                                                        p));
                            }
                            default -> UNKNOWN;
                        });
    }
}
