import java.util.Map;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.SpringBootConfiguration;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.listener.DefaultErrorHandler;
import org.springframework.util.backoff.FixedBackOff;

/** Stores a payment for each order, with Spring Boot. With BUG=1 it stores a redelivered order again. */
@SpringBootConfiguration(proxyBeanMethods = false)
@EnableAutoConfiguration
public class Payments {
    private static final String INSERT = System.getenv("BUG") == null
        ? "insert into payments (id, details) values (md5(?), ?::jsonb) on conflict do nothing"
        : "insert into payments (id, details) values (md5(? || random()), ?::jsonb)";

    private final JdbcTemplate database;

    Payments(JdbcTemplate database) {
        this.database = database;
    }

    @KafkaListener(topics = "orders", groupId = "payments")
    void store(String order) {
        database.update(INSERT, order, order);
    }

    /** The default handler skips a record after ten attempts, which loses it while the database is down. */
    @Bean
    static DefaultErrorHandler retryForever() {
        return new DefaultErrorHandler(new FixedBackOff(1000, FixedBackOff.UNLIMITED_ATTEMPTS));
    }

    public static void main(String[] arguments) {
        var application = new SpringApplication(Payments.class);
        application.setDefaultProperties(Map.of(
            "spring.kafka.bootstrap-servers", "${KAFKA_BOOTSTRAP_SERVERS}",
            "spring.kafka.consumer.auto-offset-reset", "earliest",
            "spring.kafka.consumer.heartbeat-interval", "2s",
            "spring.kafka.consumer.properties.session.timeout.ms", "6000",
            "spring.datasource.url", "jdbc:postgresql://db/shop",
            "spring.datasource.username", "shop",
            "spring.datasource.hikari.maximum-pool-size", "2",
            "spring.main.banner-mode", "off",
            "logging.level.root", "warn"));
        application.run(arguments);
    }
}
