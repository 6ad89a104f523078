import org.apache.kafka.common.metrics.JmxReporter;
import org.apache.kafka.server.telemetry.ClientTelemetry;
import org.apache.kafka.server.telemetry.ClientTelemetryReceiver;

/**
 * Discards pushed metrics. Apache Kafka advertises the telemetry APIs only if it has such a plugin. The interface is
 * the older of two, because Kafka 3.9 has no other.
 */
@SuppressWarnings({"deprecation", "removal"})
public class TelemetryReceiver extends JmxReporter implements ClientTelemetry {
    @Override
    public ClientTelemetryReceiver clientReceiver() {
        return (context, payload) -> payload.data();
    }
}
