package io.github.moldaubroker;

import java.util.HashMap;
import java.util.Map;

/** Helps immutable values that consist of the fields of a JSON object. */
final class Fields {
  private Fields() {}

  static Map<String, Object> with(Map<String, Object> fields, String name, Object value) {
    var copy = new HashMap<>(fields);
    copy.put(name, value);
    return copy;
  }
}
