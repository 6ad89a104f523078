import java.time.Duration;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * A share consumer that runs until standard input is closed. The value of a record names its
 * acknowledgement: ACCEPT, RELEASE, REJECT or RENEW. A renewed record is accepted afterwards.
 *
 * <p>Arguments: bootstrap, topic, group, acquire mode. After each commit, it prints offset, delivery
 * count and acknowledgement of the records, and any error.
 */
public final class ShareWorker {
    private ShareWorker() {}

    public static void main(String[] args) {
        Stdin.watch();
        Map<String, Object> settings = Map.of("bootstrap.servers", args[0], "group.id", args[2],
            "share.acquire.mode", args[3], "share.acknowledgement.mode", "explicit", "max.poll.records", 3);
        Set<Long> renewed = new HashSet<>();
        try (var consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(args[1]));
            while (!Stdin.closed()) {
                StringBuilder lines = new StringBuilder();
                for (ConsumerRecord<String, String> r : consumer.poll(Duration.ofMillis(100))) {
                    AcknowledgeType type = AcknowledgeType.valueOf(r.value());
                    if (type == AcknowledgeType.RENEW && !renewed.add(r.offset())) {
                        type = AcknowledgeType.ACCEPT;
                    }
                    consumer.acknowledge(r, type);
                    lines.append(r.offset() + " " + r.deliveryCount().orElseThrow() + " " + type.name() + "\n");
                }
                consumer.commitSync().values().forEach(error -> error.ifPresent(System.out::println));
                System.out.print(lines);
            }
        }
    }
}
