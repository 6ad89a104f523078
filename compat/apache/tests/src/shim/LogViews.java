package shim;

import static shim.Fakes.*;

import kafka.server.*;

import org.apache.kafka.common.*;
import org.apache.kafka.common.acl.*;
import org.apache.kafka.common.message.*;
import org.apache.kafka.common.protocol.*;
import org.apache.kafka.common.record.internal.*;
import org.apache.kafka.common.requests.*;
import org.apache.kafka.image.*;
import org.apache.kafka.metadata.*;
import org.apache.kafka.server.authorizer.*;
import org.apache.kafka.storage.internals.log.*;

import java.io.*;
import java.nio.ByteBuffer;
import java.nio.file.*;
import java.util.*;

/** Fakes of a broker's replicas and logs, answered from its files and by requests. */
public class LogViews {
    private final Node node;

    LogViews(Node node) {
        this.node = node;
    }

    /**
     * Returns the directory of a replica, or of its copy in another data directory. It is null if
     * there is none.
     */
    private File findDir(TopicPartition p, boolean future) {
        List<String> dataDirs =
                node.shared.brokerConfig().logDirs().stream()
                        .map(d -> new File(d).getAbsolutePath())
                        .toList();
        for (String dataDir : dataDirs) {
            File[] found =
                    new File(dataDir)
                            .listFiles(
                                    (d, name) ->
                                            future
                                                    ? name.startsWith(p + ".")
                                                            && name.endsWith("-future")
                                                    : name.equals(p.toString()));
            if (found != null && found.length > 0) return found[0];
        }
        // Moldau makes the directory only at the first write.
        PartitionRegistration r = registration(p);
        if (future || r == null || !Replicas.contains(r.replicas, node.id)) return null;
        // A broker with several directories soon tells the controller which one it has chosen.
        for (int i = 0; i < 100 && DirectoryId.UNASSIGNED.equals(r.directory(node.id)); i++) {
            sleep(50);
            r = registration(p);
            if (r == null || !Replicas.contains(r.replicas, node.id)) return null;
        }
        Uuid id = r.directory(node.id);
        String assigned =
                dataDirs.stream().filter(d -> hasId(d, id)).findFirst().orElse(dataDirs.get(0));
        return new File(assigned, p.toString());
    }

    private static boolean hasId(String dataDir, Uuid id) {
        try {
            return Files.readString(Path.of(dataDir, "meta.properties"))
                    .contains("directory.id=" + id);
        } catch (IOException e) {
            return false;
        }
    }

    private PartitionRegistration registration(TopicPartition p) {
        MetadataImage image =
                node.broker || node.imageAtStop == null ? node.metadata.image() : node.imageAtStop;
        TopicImage t = image.topics().getTopic(p.topic());
        return t == null ? null : t.partitions().get(p.partition());
    }

    /** ListOffsets as the debugging replica, which followers answer, too. */
    private long offset(TopicPartition p, long time, int replica) throws IOException {
        var config = node.shared.brokerConfig();
        ListOffsetsRequestData d =
                new ListOffsetsRequestData()
                        .setReplicaId(replica)
                        .setTopics(
                                List.of(
                                        new ListOffsetsRequestData.ListOffsetsTopic()
                                                .setName(p.topic())
                                                .setPartitions(
                                                        List.of(
                                                                new ListOffsetsRequestData
                                                                                .ListOffsetsPartition()
                                                                        .setPartitionIndex(
                                                                                p.partition())
                                                                        .setTimestamp(time)))));
        ListOffsetsResponse r =
                send(
                        node.port(config.interBrokerListenerName().value()),
                        ListOffsetsRequest.parse(
                                MessageUtil.toByteBufferAccessor(d, (short) 7), (short) 7));
        return r.topics().get(0).partitions().get(0).offset();
    }

    private static long logEnd(File dir) throws IOException {
        File[] files = dir.listFiles((d, f) -> f.endsWith(".log"));
        if (files == null || files.length == 0) return 0;
        Arrays.sort(files);
        File last = files[files.length - 1];
        long next = Long.parseLong(last.getName().substring(0, 20));
        try {
            for (RecordBatch b :
                    MemoryRecords.readableRecords(
                                    ByteBuffer.wrap(Files.readAllBytes(last.toPath())))
                            .batches()) next = b.nextOffset();
        } catch (org.apache.kafka.common.errors.CorruptRecordException e) {
            /* not yet written */
        }
        return next;
    }

    private UnifiedLog log(TopicPartition p) {
        return log(p, false);
    }

    private UnifiedLog log(TopicPartition p, boolean future) {
        File dir = findDir(p, future);
        if (dir == null) return null;
        return node.run.fake(
                UnifiedLog.class,
                (method, args) ->
                        switch (method) {
                            case "dir" -> node.broker ? dir : made(dir, p);
                            case "renameDir" -> {
                                Path from = made(dir, p).toPath();
                                Files.move(from, from.resolveSibling((String) args[0]));
                                yield null;
                            }
                            case "parentDir" -> dir.getParent();
                            case "topicPartition" -> p;
                            case "logEndOffset" -> logEnd(dir);
                            case "logStartOffset", "localLogStartOffset" -> offset(p, -2, -2);
                            case "highWatermark" -> {
                                long o = offset(p, -1, -1);
                                yield o < 0 ? UNKNOWN : o;
                            }
                            default -> UNKNOWN;
                        });
    }

    /** Makes the directory of an empty replica as Kafka has it, for a test that moves it. */
    private File made(File dir, TopicPartition p) throws IOException {
        if (dir.mkdir())
            Files.writeString(
                    dir.toPath().resolve("partition.metadata"),
                    "version: 0\ntopic_id: " + node.metadata.cache.getTopicId(p.topic()));
        return dir;
    }

    public LogManager logManager() {
        return node.run.fake(
                LogManager.class,
                (method, args) ->
                        switch (method) {
                            case "getLog" ->
                                    Optional.ofNullable(
                                            log(
                                                    (TopicPartition) args[0],
                                                    args.length > 1 && (boolean) args[1]));
                            case "liveLogDirs" ->
                                    node.shared.brokerConfig().logDirs().stream()
                                            .map(File::new)
                                            .toList();
                            default -> UNKNOWN;
                        });
    }

    private kafka.cluster.Partition partition(TopicPartition p) {
        PartitionRegistration r = registration(p);
        if (r == null || !Replicas.contains(r.replicas, node.id)) return null;
        return node.run.fake(
                kafka.cluster.Partition.class,
                (method, args) ->
                        switch (method) {
                            case "isLeader" -> r.leader == node.id;
                            case "getLeaderEpoch" -> r.leaderEpoch;
                            case "leaderLogIfLocal" ->
                                    scala.Option.apply(r.leader == node.id ? log(p) : null);
                            case "leaderIdIfLocal" ->
                                    scala.Option.apply(r.leader == node.id ? node.id : null);
                            case "leaderReplicaIdOpt" ->
                                    scala.Option.apply(r.leader < 0 ? null : r.leader);
                            case "log" -> scala.Option.apply(log(p));
                            case "localLogOrException" -> Objects.requireNonNull(log(p));
                            default -> UNKNOWN;
                        });
    }

    public ReplicaManager replicaManager() {
        return node.run.fake(
                ReplicaManager.class,
                (method, args) ->
                        switch (method) {
                            case "onlinePartition" ->
                                    scala.Option.apply(partition((TopicPartition) args[0]));
                            case "localLog", "getLog" ->
                                    scala.Option.apply(log((TopicPartition) args[0]));
                            case "futureLogExists" -> log((TopicPartition) args[0], true) != null;
                            case "localLogOrException" ->
                                    Objects.requireNonNull(log((TopicPartition) args[0]));
                            case "logManager" -> logManager();
                            case "metadataCache" -> node.metadata.cache;
                            case "localBrokerId" -> node.id;
                            default -> UNKNOWN;
                        });
    }
}
