// Writes the segment in this folder with Apache Kafka's own classes:
//
//   java -cp '../../../.apache/libs/*' OldFormats.java
//
// Record N has the key "k" + N % 7, the value "v" + N and the timestamp 1500000000000 + N. Records 25 and 66 are
// tombstones. Each group of five offsets has one format and codec, and lacks its third record, as after compaction.
import java.nio.ByteBuffer;
import java.nio.channels.FileChannel;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import org.apache.kafka.common.compress.Compression;
import org.apache.kafka.common.record.TimestampType;
import org.apache.kafka.common.record.internal.MemoryRecords;

public class OldFormats {
    public static void main(String[] args) throws Exception {
        try (var out = FileChannel.open(Path.of("00000000000000000000.log"), StandardOpenOption.CREATE,
                StandardOpenOption.WRITE, StandardOpenOption.TRUNCATE_EXISTING)) {
            long base = 0;
            // The last round is for a topic that went back to the old format; it has LogAppendTime.
            byte[] magics = {0, 1, 2, 1};
            for (int round = 0; round < magics.length; round++) {
                for (String codec : new String[] {"none", "gzip", "snappy", "lz4"}) {
                    var type = round == 3 ? TimestampType.LOG_APPEND_TIME : TimestampType.CREATE_TIME;
                    var b = MemoryRecords.builder(ByteBuffer.allocate(1024), magics[round], Compression.of(codec).build(),
                            type, base, 1500000000000L + base + 4, -1);
                    for (long n = base; n < base + 5; n++) {
                        if (n % 5 != 2) {
                            b.appendWithOffset(n, 1500000000000L + n, ("k" + n % 7).getBytes(),
                                    n == 25 || n == 66 ? null : ("v" + n).getBytes());
                        }
                    }
                    out.write(b.build().buffer());
                    base += 5;
                }
            }
        }
    }
}
