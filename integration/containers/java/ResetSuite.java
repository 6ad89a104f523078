import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.util.Map;
import java.util.UUID;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.RepeatedTest;
import org.junit.jupiter.api.RepetitionInfo;
import org.testcontainers.kafka.KafkaContainer;
import org.testcontainers.utility.DockerImageName;

/**
 * Runs 200 tests against one container, and prints their time. Each test resets the
 * broker, creates a topic, writes a record with a new producer and waits for that record.
 */
class ResetSuite {
    static final String IMAGE = System.getenv().getOrDefault("MOLDAU_IMAGE", "moldau:dev");
    static final String TOKEN = UUID.randomUUID().toString();
    static final HttpClient http = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();
    static final KafkaContainer kafka = new KafkaContainer(DockerImageName.parse(IMAGE).asCompatibleSubstituteFor("apache/kafka"))
            .withEnv("MOLDAU_TEST_API", "true")
            .withEnv("MOLDAU_TEST_API_TOKEN", TOKEN)
            .withExposedPorts(9092, 9464);
    static long beganNanos;

    /** Calls the test API. Single quotes in the body stand for double quotes. */
    static String post(String path, String json) throws Exception {
        var url = URI.create("http://" + kafka.getHost() + ":" + kafka.getMappedPort(9464) + "/test/v1/" + path);
        var request = HttpRequest.newBuilder(url).header("Authorization", "Bearer " + TOKEN)
                .POST(HttpRequest.BodyPublishers.ofString(json.replace('\'', '"')));
        var response = http.send(request.build(), HttpResponse.BodyHandlers.ofString());
        assertEquals(200, response.statusCode(), response.body());
        return response.body();
    }

    @BeforeAll
    static void start() {
        kafka.start();
        beganNanos = System.nanoTime();
    }

    @AfterAll
    static void stop() {
        System.out.println("the tests took " + (System.nanoTime() - beganNanos) / 1_000_000 + "ms");
        kafka.stop();
    }

    @RepeatedTest(200)
    void writeToEmptyBroker(RepetitionInfo test) throws Exception {
        post("reset", "{}");
        post("topics", "{'name': 'orders'}"); // This would fail if the topic had survived.
        String value = "order " + test.getCurrentRepetition();
        // With the default backoff, a new producer often sleeps for 100 ms before it asks for its producer id.
        // Metrics are off, because registering them is costly for a producer that sends one record.
        Map<String, Object> config = Map.of("bootstrap.servers", kafka.getBootstrapServers(),
                "linger.ms", 0, "retry.backoff.ms", 1, "metric.reporters", "", "enable.metrics.push", false);
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            assertEquals(0, producer.send(new ProducerRecord<>("orders", value)).get().offset());
        }
        assertTrue(post("wait/records", "{'topic': 'orders', 'count': 1}").contains(value));
    }
}
