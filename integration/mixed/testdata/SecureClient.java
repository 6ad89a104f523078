import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Produces without and with a transaction, and consumes in a group, as the user alice.
 *
 * <p>Arguments: CERTIFICATE_FILE TOKEN_URL PASSWORD, then "ADDRESS PROTOCOL MECHANISM NAME" for each
 * run. It prints one line for each run: the consumed values, or the error.
 */
public class SecureClient {
    private static final String SECURITY = "org.apache.kafka.common.security.";

    public static void main(String[] args) throws InterruptedException {
        var threads = Executors.newFixedThreadPool(4);
        var results = new ArrayList<Future<String>>();
        for (int i = 3; i < args.length; i++) {
            String[] run = args[i].split(" ");
            Map<String, Object> settings = loginSettings(run[2], args[1], args[2]);
            settings.put("bootstrap.servers", run[0]);
            settings.put("security.protocol", run[1]);
            settings.put("ssl.truststore.type", "PEM");
            settings.put("ssl.truststore.location", args[0]);
            settings.put("client.id", "run-" + i);
            results.add(threads.submit(() -> produceAndConsume(settings, run[3])));
        }
        for (Future<String> result : results) {
            try {
                System.out.println(result.get());
            } catch (ExecutionException e) {
                System.out.println((e.getCause() + ", caused by " + e.getCause().getCause()).replace('\n', ' '));
            }
        }
        System.exit(0);
    }

    private static Map<String, Object> loginSettings(String mechanism, String tokenUrl, String password) {
        var settings = new HashMap<String, Object>();
        settings.put("sasl.mechanism", mechanism);
        if (mechanism.equals("OAUTHBEARER")) {
            settings.put("sasl.jaas.config", SECURITY + "oauthbearer.OAuthBearerLoginModule required;");
            settings.put("sasl.login.callback.handler.class", SECURITY + "oauthbearer.OAuthBearerLoginCallbackHandler");
            settings.put("sasl.oauthbearer.token.endpoint.url", tokenUrl);
            settings.put("sasl.oauthbearer.client.credentials.client.id", "alice");
            settings.put("sasl.oauthbearer.client.credentials.client.secret", password);
        } else {
            String module = mechanism.equals("PLAIN") ? "plain.PlainLoginModule" : "scram.ScramLoginModule";
            settings.put("sasl.jaas.config", SECURITY + module + " required username=\"alice\" password=\"" + password + "\";");
        }
        return settings;
    }

    private static String produceAndConsume(Map<String, Object> settings, String name) throws Exception {
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            producer.send(new ProducerRecord<>(name, "plain")).get();
        }
        settings.put("transactional.id", name);
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            producer.initTransactions();
            producer.beginTransaction();
            producer.send(new ProducerRecord<>(name, "committed"));
            producer.commitTransaction();
        }
        settings.putAll(Map.of("group.id", name, "auto.offset.reset", "earliest", "isolation.level", "read_committed"));
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(name));
            var values = new ArrayList<String>();
            while (values.size() < 2) {
                consumer.poll(Duration.ofSeconds(1)).forEach(r -> values.add(r.value()));
            }
            consumer.commitSync();
            return String.join(" ", values);
        }
    }
}
