import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.TimeoutException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * The Java application of the check of quietness: three producers and a member of a KIP-848 group, with the default
 * timeouts. integration/quiet/clients_test.go describes the arguments and the lines. A fatal error ends the process.
 */
public final class Application {
    private Application() {}

    public static void main(String[] args) throws IOException {
        Thread.setDefaultUncaughtExceptionHandler((thread, e) -> {
            e.printStackTrace();
            Runtime.getRuntime().halt(1);
        });
        Map<String, KafkaProducer<String, String>> producers = Map.of(
            "transactional", producer(args[0], Map.of("transactional.id", "java")),
            "idempotent", producer(args[0], Map.of()),
            "source", producer(args[1], Map.of()));
        producers.get("transactional").initTransactions();
        new Thread(() -> consume(args[0], List.of(args[2].split(",")))).start();

        BufferedReader commands = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = commands.readLine(); line != null; line = commands.readLine()) {
            String[] words = line.split(" ");
            KafkaProducer<String, String> producer = producers.get(words[0]);
            new Thread(() -> System.out.println(words[0] + " " + execute(producer, words))).start();
        }
        System.exit(0);
    }

    private static KafkaProducer<String, String> producer(String bootstrap, Map<String, Object> more) {
        Map<String, Object> settings = new HashMap<>(more);
        settings.put("bootstrap.servers", bootstrap);
        return new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
    }

    private static String execute(KafkaProducer<String, String> producer, String[] words) {
        if (words[1].equals("send")) {
            return "committed" + send(producer, words);
        }
        producer.beginTransaction();
        try {
            String offsets = send(producer, words);
            if (words[1].equals("commit")) {
                repeatAfterTimeout(producer::commitTransaction);
                return "committed" + offsets;
            }
        } catch (KafkaException e) {
            System.err.println("the transaction is aborted: " + e); // If the error is fatal, the abort throws it again.
        }
        repeatAfterTimeout(producer::abortTransaction);
        return "aborted";
    }

    /** Sends the records of a command, and returns their offsets, each after a blank. */
    private static String send(KafkaProducer<String, String> producer, String[] words) {
        List<Future<RecordMetadata>> results = new ArrayList<>();
        for (int i = 2; i < words.length; i += 4) {
            results.add(producer.send(
                new ProducerRecord<>(words[i], Integer.valueOf(words[i + 1]), words[i + 2], words[i + 3])));
        }
        StringBuilder offsets = new StringBuilder();
        try {
            for (Future<RecordMetadata> result : results) {
                offsets.append(' ').append(result.get().offset());
            }
        } catch (ExecutionException | InterruptedException e) {
            throw new KafkaException(e);
        }
        return offsets.toString();
    }

    /** After a timeout the outcome is unknown, and the client allows only the same call again. */
    private static void repeatAfterTimeout(Runnable call) {
        while (true) {
            try {
                call.run();
                return;
            } catch (TimeoutException e) {
                System.err.println("the call is repeated: " + e);
            }
        }
    }

    private static void consume(String bootstrap, List<String> topics) {
        Map<String, Object> settings = Map.of("bootstrap.servers", bootstrap, "group.id", "java",
            "group.protocol", "consumer", "auto.offset.reset", "earliest", "isolation.level", "read_committed");
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(topics, new ConsumerRebalanceListener() {
                @Override
                public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
                    System.out.println("assigned");
                }

                @Override
                public void onPartitionsRevoked(Collection<TopicPartition> partitions) {}
            });
            while (true) {
                for (ConsumerRecord<String, String> r : consumer.poll(Duration.ofSeconds(1))) {
                    System.out.println("record " + r.topic() + "-" + r.partition() + " " + r.offset() + " " + r.value());
                }
            }
        }
    }
}
