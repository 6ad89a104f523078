package io.github.moldaubroker;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.grack.nanojson.JsonObject;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Base64;
import java.util.List;
import java.util.Map;

/**
 * A record that a test writes or has read. Strings are UTF-8, and keys and values may be null. A
 * record is immutable: each {@code with} method returns a changed copy.
 */
public final class KafkaRecord {
  /** For {@link #withPartition}: the partition that Kafka's producer chooses for the key. */
  public static final int PARTITION_BY_KEY = -1;

  private final JsonObject fields; // As in the test API, with the encoding base64.

  private KafkaRecord(Map<String, Object> fields) {
    this.fields = new JsonObject(fields);
  }

  /** Returns a record for partition 0; see {@link #PARTITION_BY_KEY}. */
  public static KafkaRecord of(String key, String value) {
    return ofBytes(bytes(key), bytes(value));
  }

  /** Like {@link #of}, for binary data. */
  public static KafkaRecord ofBytes(byte[] key, byte[] value) {
    return new KafkaRecord(Map.of("headers", List.of()))
        .with("key", encode(key))
        .with("value", encode(value));
  }

  public KafkaRecord withPartition(int partition) {
    return with("partition", partition);
  }

  public KafkaRecord withTimestamp(Instant time) {
    return with("timestampMs", time.toEpochMilli());
  }

  /** Appends a header. */
  public KafkaRecord withHeader(String key, String value) {
    var headers = new ArrayList<Object>((List<?>) fields.get("headers"));
    headers.add(Fields.with(Map.of("key", key), "value", encode(bytes(value))));
    return with("headers", headers);
  }

  public String key() {
    return text(keyBytes());
  }

  public byte[] keyBytes() {
    return decode(fields.get("key"));
  }

  public String value() {
    return text(valueBytes());
  }

  public byte[] valueBytes() {
    return decode(fields.get("value"));
  }

  /** Returns the value of the last header with this key, or null. */
  public String header(String key) {
    Object value = null;
    for (Object entry : (List<?>) fields.get("headers")) {
      if (entry instanceof Map<?, ?> header && key.equals(header.get("key"))) {
        value = header.get("value");
      }
    }
    return text(decode(value));
  }

  public int partition() {
    return fields.getInt("partition");
  }

  /** Returns the offset, or -1 if the record was not read from a topic. */
  public long offset() {
    return fields.getLong("offset", -1);
  }

  /** Returns the timestamp, or null if the broker is to choose one. */
  public Instant timestamp() {
    return fields.has("timestampMs") ? Instant.ofEpochMilli(fields.getLong("timestampMs")) : null;
  }

  @Override
  public String toString() {
    return "KafkaRecord[partition=%d, offset=%d, key=%s, value=%s]"
        .formatted(partition(), offset(), key(), value());
  }

  static List<JsonObject> toJson(KafkaRecord... records) {
    return Arrays.stream(records).map(record -> record.fields).toList();
  }

  static List<KafkaRecord> fromJson(JsonObject response) {
    return response.getArray("records").stream()
        .map(json -> new KafkaRecord((JsonObject) json))
        .toList();
  }

  private KafkaRecord with(String name, Object value) {
    return new KafkaRecord(Fields.with(fields, name, value));
  }

  private static byte[] bytes(String text) {
    return text == null ? null : text.getBytes(UTF_8);
  }

  private static String text(byte[] bytes) {
    return bytes == null ? null : new String(bytes, UTF_8);
  }

  private static String encode(byte[] bytes) {
    return bytes == null ? null : Base64.getEncoder().encodeToString(bytes);
  }

  private static byte[] decode(Object base64) {
    return base64 == null ? null : Base64.getDecoder().decode((String) base64);
  }
}
