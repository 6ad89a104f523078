import com.github.dockerjava.api.command.InspectContainerResponse;
import java.io.IOException;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.testcontainers.images.builder.Transferable;
import org.testcontainers.kafka.ConfluentKafkaContainer;
import org.testcontainers.utility.DockerImageName;

/**
 * Starts brokers with the SASL settings that users of Testcontainers' module commonly have, and
 * prints what happens when clients create a topic. Usage: Sasl IMAGE
 */
public class Sasl {
    private static final String PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule";
    private static final String SCRAM = "org.apache.kafka.common.security.scram.ScramLoginModule";
    private static final String PROTOCOLS = "PLAINTEXT:SASL_PLAINTEXT,BROKER:SASL_PLAINTEXT";

    public static void main(String[] args) throws Exception {
        var image = DockerImageName.parse(args[0]).asCompatibleSubstituteFor("confluentinc/cp-kafka");
        runPlainWithAcls(image);
        runScram(image);
    }

    /** Uses the older class, which configures ZooKeeper. The users are in variables. */
    @SuppressWarnings("deprecation")
    private static void runPlainWithAcls(DockerImageName image) throws Exception {
        try (var kafka = new org.testcontainers.containers.KafkaContainer(image)) {
            kafka.withEnv(Map.of("KAFKA_LISTENER_SECURITY_PROTOCOL_MAP", PROTOCOLS,
                    "KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL", "PLAIN",
                    "KAFKA_AUTHORIZER_CLASS_NAME", "kafka.security.authorizer.AclAuthorizer",
                    "KAFKA_SUPER_USERS", "User:alice"));
            for (String prefix : List.of("KAFKA_LISTENER_NAME_PLAINTEXT_", "KAFKA_LISTENER_NAME_BROKER_")) {
                kafka.withEnv(prefix + "SASL_ENABLED_MECHANISMS", "PLAIN").withEnv(prefix + "PLAIN_SASL_JAAS_CONFIG",
                        PLAIN + " required username=alice password=right user_alice=right user_bob=right;");
            }
            kafka.start();
            createTopic(kafka.getBootstrapServers(), "PLAIN", "alice", "right");
            createTopic(kafka.getBootstrapServers(), "PLAIN", "bob", "right");
        }
    }

    /** Uses a JAAS file, and creates the user by adding a line to a script of the image. */
    private static void runScram(DockerImageName image) throws Exception {
        String format = "kafka-storage format --ignore-formatted -t $CLUSTER_ID -c /etc/kafka/kafka.properties"
                + " --add-scram SCRAM-SHA-256=[name=alice,password=right]";
        String jaasFile = "/etc/kafka/secrets/jaas.conf";
        try (var kafka = new ConfluentKafkaContainer(image) {
            @Override
            protected void containerIsStarting(InspectContainerResponse info) {
                try {
                    execInContainer("bash", "-c", "echo '" + format + "' >>/etc/confluent/docker/configure");
                } catch (IOException | InterruptedException e) {
                    throw new IllegalStateException(e);
                }
                super.containerIsStarting(info);
            }
        }) {
            kafka.withEnv(Map.of("KAFKA_LISTENER_SECURITY_PROTOCOL_MAP", PROTOCOLS + ",CONTROLLER:PLAINTEXT",
                    "KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL", "SCRAM-SHA-256",
                    "KAFKA_SASL_ENABLED_MECHANISMS", "SCRAM-SHA-256",
                    "KAFKA_OPTS", "-Djava.security.auth.login.config=" + jaasFile));
            kafka.withCopyToContainer(Transferable.of("KafkaServer { " + SCRAM + " required username=alice password=right; };"), jaasFile);
            kafka.start();
            createTopic(kafka.getBootstrapServers(), "SCRAM-SHA-256", "alice", "right");
            createTopic(kafka.getBootstrapServers(), "SCRAM-SHA-256", "alice", "wrong");
        }
    }

    private static void createTopic(String address, String mechanism, String user, String password) throws InterruptedException {
        String module = (mechanism.equals("PLAIN") ? PLAIN : SCRAM) + " required username=" + user + " password=" + password + ";";
        String result = "created";
        try (var admin = Admin.create(Map.of("bootstrap.servers", address, "security.protocol", "SASL_PLAINTEXT",
                "sasl.mechanism", mechanism, "sasl.jaas.config", module))) {
            admin.createTopics(List.of(new NewTopic(user, 1, (short) 1))).all().get();
        } catch (ExecutionException e) {
            result = e.getCause().getClass().getSimpleName();
        }
        System.out.printf("%s, %s, %s password: %s%n", mechanism, user, password, result);
    }
}
