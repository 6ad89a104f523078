import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.io.BufferedReader;
import java.io.ByteArrayOutputStream;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import org.apache.avro.Schema;
import org.apache.avro.SchemaCompatibility;
import org.apache.avro.generic.GenericDatumWriter;
import org.apache.avro.io.EncoderFactory;
import org.apache.avro.util.RandomData;

/** Answers each line of internal/schema/java_test.go, a pair of schemas, with a line of what Apache Avro makes of it. */
public class Oracle {
  public static void main(String[] args) throws Exception {
    ObjectMapper json = new ObjectMapper();
    BufferedReader in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
    for (String line; (line = in.readLine()) != null; ) {
      JsonNode pair = json.readTree(line);
      ObjectNode answer = json.createObjectNode();
      Schema older = parse(pair.get("Old"), answer.putObject("Old"));
      Schema newer = parse(pair.get("New"), answer.putObject("New"));
      if (older != null && newer != null) {
        answer.put("Backward", reads(newer, older)).put("Forward", reads(older, newer));
        if (pair.get("WantRecord").asBoolean()) {
          answer.put("Record", record(older, line.hashCode()));
        }
      }
      System.out.write(json.writeValueAsBytes(answer));
      System.out.write('\n');
    }
    System.out.flush();
  }

  @SuppressWarnings("deprecation") // Only this toString leaves out the referenced schemas.
  static Schema parse(JsonNode source, ObjectNode answer) {
    try {
      Schema.Parser parser = new Schema.Parser();
      List<Schema> referenced = new ArrayList<>();
      if (!source.get("Referenced").asText().isEmpty()) {
        referenced.add(parser.parse(source.get("Referenced").asText()));
      }
      Schema schema = parser.parse(source.get("Text").asText());
      answer.put("Stored", schema.toString(referenced, false)).put("Resolved", schema.toString());
      return schema;
    } catch (RuntimeException e) {
      answer.put("Error", e.toString());
      return null;
    }
  }

  static boolean reads(Schema reader, Schema writer) {
    return SchemaCompatibility.checkReaderWriterCompatibility(reader, writer).getType()
        == SchemaCompatibility.SchemaCompatibilityType.COMPATIBLE;
  }

  /** Returns a random record, or null if the schema has none that ends. */
  static byte[] record(Schema schema, long seed) throws Exception {
    ByteArrayOutputStream out = new ByteArrayOutputStream();
    try {
      Object value = new RandomData(schema, 1, seed).iterator().next();
      new GenericDatumWriter<>(schema).write(value, EncoderFactory.get().directBinaryEncoder(out, null));
    } catch (StackOverflowError | RuntimeException e) {
      return null;
    }
    return out.toByteArray();
  }
}
