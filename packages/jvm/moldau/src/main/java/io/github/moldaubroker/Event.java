package io.github.moldaubroker;

import com.grack.nanojson.JsonObject;

/**
 * The result of a client's request for one topic or group, or the cause of a rebalance. Unused
 * fields are empty.
 *
 * @param kind {@code request}, or the cause of a rebalance: {@code member-joined}, {@code
 *     member-removed} or {@code group-changed}
 * @param api such as {@code Produce}
 * @param error Kafka's name of the error, or {@code CONNECTION_CLOSED}
 * @param reason explains the error or the rebalance; the text can change in any release
 * @param injected whether a fault has caused the error
 * @param count the number of equal requests that the event stands for
 */
public record Event(
    String kind,
    String clientId,
    String principal,
    String api,
    String topic,
    String group,
    String transactionalId,
    String error,
    String reason,
    boolean injected,
    int count) {

  static Event fromJson(JsonObject json) {
    return new Event(
        json.getString("kind"),
        json.getString("clientId"),
        json.getString("principal"),
        json.getString("api"),
        json.getString("topic"),
        json.getString("group"),
        json.getString("transactionalId"),
        json.getString("error"),
        json.getString("reason"),
        json.getBoolean("injected"),
        json.getInt("count"));
  }
}
