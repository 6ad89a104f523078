package shim;

import static shim.Fakes.*;

import kafka.server.*;

import org.apache.kafka.common.*;
import org.apache.kafka.common.acl.*;
import org.apache.kafka.common.message.*;
import org.apache.kafka.common.protocol.*;
import org.apache.kafka.common.record.internal.*;
import org.apache.kafka.common.record.internal.Record;
import org.apache.kafka.common.requests.*;
import org.apache.kafka.image.*;
import org.apache.kafka.metadata.*;
import org.apache.kafka.server.authorizer.*;
import org.apache.kafka.storage.internals.log.*;
import org.mockito.Mockito;

import java.io.*;
import java.nio.ByteBuffer;
import java.nio.file.*;
import java.util.*;

/**
 * The metadata of a node, which it reads from the node's own metadata log. Tests use it to wait for
 * changes.
 */
public class MetadataView {
    /** The time that a node gets to apply a record after it is in its metadata log. */
    private static final long SETTLE_MS = 150;

    public final KRaftMetadataCache cache;
    private final Node node;
    private final KRaftMetadataCache plain;
    private final Map<String, Integer> positions =
            new HashMap<>(); // How many bytes of each segment are replayed.
    private long end;

    MetadataView(Node node) {
        this.node = node;
        plain =
                new KRaftMetadataCache(
                        node.id, () -> org.apache.kafka.server.common.KRaftVersion.KRAFT_VERSION_0);
        cache =
                Mockito.mock(
                        KRaftMetadataCache.class,
                        Mockito.withSettings()
                                .stubOnly()
                                .defaultAnswer(
                                        i -> {
                                            image();
                                            try {
                                                return i.getMethod()
                                                        .invoke(plain, i.getRawArguments());
                                            } catch (
                                                    java.lang.reflect.InvocationTargetException e) {
                                                throw e.getCause();
                                            }
                                        }));
        node.shared.loader_$eq(
                node.run.fake(
                        org.apache.kafka.image.loader.MetadataLoader.class,
                        (method, args) ->
                                switch (method) {
                                    case "lastAppliedOffset" -> {
                                        image();
                                        yield end - 1;
                                    }
                                    case "beginShutdown", "close" -> null;
                                    default -> UNKNOWN;
                                }));
    }

    synchronized long endOffset() {
        image();
        return end;
    }

    /** Replays the node's own metadata log with Kafka's classes. */
    synchronized MetadataImage image() {
        File[] files =
                new File(node.metadataDir, "__cluster_metadata-0")
                        .listFiles((d, f) -> f.endsWith(".log"));
        if (files == null) return plain.currentImage();
        Arrays.sort(files);
        MetadataDelta delta = null;
        long changed = 0;
        for (File f : files) {
            int at = positions.getOrDefault(f.getName(), 0);
            if (f.length() <= at) continue;
            byte[] bytes;
            try (var in = new FileInputStream(f)) {
                in.skip(at);
                bytes = in.readAllBytes();
            } catch (IOException e) {
                continue;
            }
            try {
                for (RecordBatch b :
                        MemoryRecords.readableRecords(ByteBuffer.wrap(bytes)).batches()) {
                    if (!b.isValid()) break;
                    at += b.sizeInBytes();
                    if (b.lastOffset() < end) continue;
                    end = b.lastOffset() + 1;
                    if (b.isControlBatch()) continue;
                    for (Record r : b) {
                        ApiMessage m =
                                MetadataRecordSerde.INSTANCE
                                        .read(new ByteBufferAccessor(r.value()), r.valueSize())
                                        .message();
                        if (m.getClass().getSimpleName().matches("(NoOp|.*Transaction)Record"))
                            continue;
                        if (delta == null)
                            delta =
                                    new MetadataDelta.Builder()
                                            .setImage(plain.currentImage())
                                            .build();
                        delta.replay(m);
                        changed = f.lastModified();
                    }
                }
            } catch (org.apache.kafka.common.errors.CorruptRecordException e) {
                /* not yet written */
            }
            positions.put(f.getName(), at);
        }
        if (delta != null) {
            sleep(Math.max(0, changed + SETTLE_MS - System.currentTimeMillis()));
            plain.setImage(delta.apply(new MetadataProvenance(end - 1, 0, 0, true)));
        }
        return plain.currentImage();
    }
}
