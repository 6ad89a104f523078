import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import org.apache.spark.sql.SparkSession;

/** Runs each line of its input as a query, and prints a line with its rows as JSON, or with its error. */
public class Query {
  public static void main(String[] args) throws Exception {
    var builder = SparkSession.builder().master("local[1]")
        .config("spark.ui.enabled", false)
        .config("spark.driver.host", "127.0.0.1")
        .config("spark.log.level", "ERROR")
        .config("spark.sql.session.timeZone", "UTC")
        .config("spark.sql.warehouse.dir", System.getProperty("java.io.tmpdir"));
    if (!args[0].isEmpty()) {
      builder.config("spark.sql.catalog.m", "org.apache.iceberg.spark.SparkCatalog")
          .config("spark.sql.catalog.m.type", "rest")
          .config("spark.sql.catalog.m.uri", args[0]);
    }
    var spark = builder.getOrCreate();
    var out = new PrintStream(System.out, true, StandardCharsets.UTF_8);
    var micros = "\"yyyy-MM-dd'T'HH:mm:ss.SSSSSS\"";
    var toJSON = "to_json(struct(*), map('timestampFormat', " + micros + ", 'timestampNTZFormat', " + micros + "))";
    for (var query : new String(System.in.readAllBytes(), StandardCharsets.UTF_8).split("\n")) {
      try {
        var rows = spark.sql(query).selectExpr(toJSON).collectAsList();
        out.println("RESULT " + rows.stream().map(row -> row.getString(0)).toList());
      } catch (Exception e) {
        out.println("RESULT " + e.toString().replace('\n', ' '));
      }
    }
    spark.stop();
  }
}
