import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.RepeatedTest;
import org.junit.jupiter.api.RepetitionInfo;

/**
 * Runs 200 tests against the container of the example OrdersTest, and prints their time. Each test resets the
 * broker, creates a topic, writes a record with a new producer and waits for that record.
 */
class ResetSuite {
    static long beganNanos;

    @BeforeAll
    static void start() {
        OrdersTest.kafka.start();
        beganNanos = System.nanoTime();
    }

    @AfterAll
    static void stop() {
        System.out.println("the tests took " + (System.nanoTime() - beganNanos) / 1_000_000 + "ms");
        OrdersTest.kafka.stop();
    }

    @RepeatedTest(200)
    void writeToEmptyBroker(RepetitionInfo test) throws Exception {
        OrdersTest.post("reset", "{}");
        OrdersTest.post("topics", "{'name': 'orders'}"); // This would fail if the topic had survived.
        String value = "order " + test.getCurrentRepetition();
        // With the default backoff, a new producer often sleeps for 100 ms before it asks for its producer id.
        // Metrics are off, because registering them is costly for a producer that sends one record.
        Map<String, Object> config = Map.of("bootstrap.servers", OrdersTest.kafka.getBootstrapServers(),
                "linger.ms", 0, "retry.backoff.ms", 1, "metric.reporters", "", "enable.metrics.push", false);
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            assertEquals(0, producer.send(new ProducerRecord<>("orders", value)).get().offset());
        }
        assertTrue(OrdersTest.post("wait/records", "{'topic': 'orders', 'count': 1}").contains(value));
    }
}
