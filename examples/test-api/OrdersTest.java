// Needs junit-jupiter, testcontainers-kafka and kafka-clients.
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.errors.TopicAuthorizationException;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.testcontainers.kafka.KafkaContainer;
import org.testcontainers.utility.DockerImageName;

class OrdersTest {
    static final String IMAGE = System.getenv().getOrDefault("MOLDAU_IMAGE", "moldau:dev");
    static final HttpClient http = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();

    @AutoClose
    static final KafkaContainer kafka = new KafkaContainer(DockerImageName.parse(IMAGE).asCompatibleSubstituteFor("apache/kafka"))
            .withEnv("MOLDAU_TEST_API", "true")
            .withExposedPorts(9092, 9464);

    // One producer serves all tests, as in an application context that Spring caches.
    @AutoClose
    static KafkaProducer<String, String> producer;

    /** Calls the test API. Single quotes in the body stand for double quotes. */
    static String post(String path, String json) throws Exception {
        var url = URI.create("http://" + kafka.getHost() + ":" + kafka.getMappedPort(9464) + "/test/v1/" + path);
        var request = HttpRequest.newBuilder(url).POST(HttpRequest.BodyPublishers.ofString(json.replace('\'', '"')));
        var response = http.send(request.build(), HttpResponse.BodyHandlers.ofString());
        assertEquals(200, response.statusCode(), response.body());
        return response.body();
    }

    static long placeOrder(String drink) throws Exception {
        return producer.send(new ProducerRecord<>("orders", drink)).get().offset();
    }

    @BeforeAll
    static void start() {
        kafka.start();
        producer = new KafkaProducer<>(Map.of("bootstrap.servers", kafka.getBootstrapServers()), new StringSerializer(), new StringSerializer());
    }

    @BeforeEach
    void reset() throws Exception {
        post("reset", "{}");
        post("topics", "{'name': 'orders'}");
    }

    @Test
    void lostAnswerCausesNoDuplicate() throws Exception {
        assertEquals(0, placeOrder("tea"));
        post("faults", "{'apis': ['Produce'], 'times': 1, 'action': 'lose-answer'}");
        assertEquals(1, placeOrder("milk"));
        assertTrue(post("wait/records", "{'topic': 'orders', 'count': 2}").contains("milk"));
    }

    @Test
    void thirdOrderFails() throws Exception {
        assertEquals(0, placeOrder("tea"));
        post("faults", "{'apis': ['Produce'], 'topic': 'orders', 'skip': 1, 'action': 'error', 'error': 'TOPIC_AUTHORIZATION_FAILED'}");
        assertEquals(1, placeOrder("milk"));
        var failure = assertThrows(ExecutionException.class, () -> placeOrder("rum"));
        assertInstanceOf(TopicAuthorizationException.class, failure.getCause());
    }
}
