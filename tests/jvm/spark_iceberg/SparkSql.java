import java.util.Scanner;
import org.apache.spark.sql.SparkSession;

/**
 * `SparkSql CATALOG_FILE WAREHOUSE`. Runs each line of standard input as a statement on the Iceberg catalog `lake`, and
 * prints the rows of its result as one JSON array.
 */
public class SparkSql {
    public static void main(String[] arguments) {
        var spark = SparkSession.builder()
                .master("local[1]")
                .config("spark.driver.host", "127.0.0.1")
                .config("spark.ui.enabled", false)
                .config("spark.log.level", "WARN")
                .config("spark.sql.shuffle.partitions", 1)
                .config("spark.sql.session.timeZone", "UTC")
                .config("spark.sql.extensions", "org.apache.iceberg.spark.extensions.IcebergSparkSessionExtensions")
                .config("spark.sql.catalog.lake", "org.apache.iceberg.spark.SparkCatalog")
                .config("spark.sql.catalog.lake.type", "jdbc")
                .config("spark.sql.catalog.lake.uri", "jdbc:sqlite:" + arguments[0])
                .config("spark.sql.catalog.lake.warehouse", arguments[1])
                .config("spark.sql.catalog.lake.cache-enabled", false)
                .config("spark.sql.catalog.lake.jdbc.init-catalog-tables", false)
                .getOrCreate();

        String time = "yyyy-MM-dd HH:mm:ss.SSSSSS";
        String options = "'ignoreNullFields', 'false', 'timestampFormat', '" + time + "XXX', 'timestampNTZFormat', '" + time + "'";
        for (var lines = new Scanner(System.in); lines.hasNextLine(); ) {
            var rows = spark.sql(lines.nextLine()).selectExpr("to_json(struct(*), map(" + options + "))").collectAsList();
            System.out.println(rows.stream().map(row -> row.getString(0)).toList());
        }
        spark.stop();
    }
}
