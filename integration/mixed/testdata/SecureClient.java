import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.stream.Stream;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Produces without and with a transaction, and consumes in a group, as the user alice.
 *
 * <p>clientProgram in security_programs_test.go describes the arguments and the output. With the
 * property produce.input, the program runs {@link #produceInput} instead.
 */
public class SecureClient {
    private static final String SECURITY = "org.apache.kafka.common.security.";

    private record Run(Map<String, Object> settings, String name) {
        static Run parse(String argument) {
            String[] words = argument.split(" ");
            Map<String, Object> settings = loginSettings(words[2]);
            settings.put("bootstrap.servers", words[0]);
            settings.put("security.protocol", words[1]);
            settings.put("ssl.truststore.type", "PEM");
            settings.put("ssl.truststore.location", System.getenv("CA_FILE"));
            settings.put("client.id", argument.replaceAll("\\W", "-"));
            return new Run(settings, words[3]);
        }
    }

    public static void main(String[] args) throws Exception {
        List<Run> runs = Stream.of(args).map(Run::parse).toList();
        if (Boolean.getBoolean("produce.input")) {
            produceInput(runs);
            return;
        }
        var threads = Executors.newFixedThreadPool(4);
        var results = new ArrayList<Future<String>>();
        for (Run run : runs) {
            results.add(threads.submit(() -> produceAndConsume(run.settings(), run.name())));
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

    private static Map<String, Object> loginSettings(String mechanism) {
        var settings = new HashMap<String, Object>();
        if (mechanism.equals("certificate")) {
            settings.put("ssl.keystore.type", "PEM");
            settings.put("ssl.keystore.location", System.getenv("KEY_AND_CERTIFICATE_FILE"));
            return settings;
        }
        String password = System.getenv("PASSWORD");
        settings.put("sasl.mechanism", mechanism);
        if (mechanism.equals("OAUTHBEARER")) {
            settings.put("sasl.jaas.config", SECURITY + "oauthbearer.OAuthBearerLoginModule required;");
            settings.put("sasl.login.callback.handler.class", SECURITY + "oauthbearer.OAuthBearerLoginCallbackHandler");
            settings.put("sasl.oauthbearer.token.endpoint.url", System.getenv("TOKEN_URL"));
            settings.put("sasl.oauthbearer.client.credentials.client.id", System.getenv("OAUTH_CLIENT_ID"));
            settings.put("sasl.oauthbearer.client.credentials.client.secret", password);
        } else {
            String module = mechanism.equals("PLAIN") ? "plain.PlainLoginModule" : "scram.ScramLoginModule";
            settings.put("sasl.jaas.config", SECURITY + module + " required username=\"alice\" password=\"" + password + "\";");
        }
        return settings;
    }

    /**
     * Writes each line of the input with one long-lived producer per run, and prints "written" after
     * each write. The producers share one token, which they renew every second.
     */
    private static void produceInput(List<Run> runs) throws Exception {
        var producers = new ArrayList<KafkaProducer<String, String>>();
        for (Run run : runs) {
            run.settings().putAll(Map.of("sasl.login.refresh.window.factor", "0.5", "sasl.login.refresh.min.period.seconds", "1"));
            producers.add(new KafkaProducer<>(run.settings(), new StringSerializer(), new StringSerializer()));
        }
        for (var input = new Scanner(System.in); input.hasNextLine(); ) {
            String value = input.nextLine();
            for (int i = 0; i < runs.size(); i++) {
                producers.get(i).send(new ProducerRecord<>(runs.get(i).name(), value)).get();
                System.out.println("written");
            }
        }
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
            producer.flush(); // See Writer.java in integration/clients: EndTxn can overtake the record.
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
