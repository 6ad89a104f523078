import org.apache.kafka.common.metrics.JmxReporter;
import org.apache.kafka.server.telemetry.ClientTelemetryExporter;
import org.apache.kafka.server.telemetry.ClientTelemetryExporterProvider;

/** Discards pushed metrics. Apache Kafka advertises the telemetry APIs only if it has such a plugin. */
public class TelemetryReceiver extends JmxReporter implements ClientTelemetryExporterProvider {
    @Override
    public ClientTelemetryExporter clientTelemetryExporter() {
        return (context, payload) -> payload.data();
    }
}
