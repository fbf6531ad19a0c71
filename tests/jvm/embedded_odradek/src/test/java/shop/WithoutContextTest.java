package shop;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import odradek.test.EmbeddedOdradek;
import odradek.test.EmbeddedOdradekBroker;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.errors.TopicExistsException;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.Test;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.kafka.test.utils.KafkaTestUtils;

@EmbeddedOdradek(
    value = 3,
    partitions = 1,
    topics = "orders",
    bootstrapServersProperty = "shop.brokers",
    brokerProperties = {
        "listeners=EXTERNAL://localhost:0,CONTROLLER://localhost:0",
        "listener.security.protocol.map=EXTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT",
        "controller.listener.names=CONTROLLER",
        "inter.broker.listener.name=EXTERNAL"})
class WithoutContextTest {
    static final EmbeddedKafkaBroker OF_THE_INITIALIZER = EmbeddedOdradekBroker.current();

    static KafkaConsumer<Integer, String> consumer(EmbeddedKafkaBroker broker) {
        return new KafkaConsumer<>(KafkaTestUtils.consumerProps("test", "false", broker));
    }

    @Test
    void aConsumerCanBeginAtTheEnd(EmbeddedKafkaBroker broker) throws Exception {
        try (var producer = new KafkaProducer<Integer, String>(KafkaTestUtils.producerProps(broker));
                var consumer = consumer(broker)) {
            producer.send(new ProducerRecord<>("orders", "before")).get();
            broker.consumeFromAnEmbeddedTopic(consumer, true, "orders");
            producer.send(new ProducerRecord<>("orders", "after")).get();
            assertThat(KafkaTestUtils.getSingleRecord(consumer, "orders").value()).isEqualTo("after");
        }
    }

    @Test
    void topicsAreAddedAsInSpring(EmbeddedKafkaBroker broker) {
        broker.addTopics(new NewTopic("prices", 4, (short) 2));
        var results = broker.addTopicsWithResults("prices", "stock");

        assertThat(results).containsEntry("stock", null);
        assertThat(results.get("prices")).hasCauseInstanceOf(TopicExistsException.class);
        assertThat(broker.getTopics()).containsExactlyInAnyOrder("orders", "prices", "stock");
        assertThatThrownBy(() -> broker.addTopics("stock")).hasRootCauseInstanceOf(TopicExistsException.class);
    }

    @Nested
    class Inner {
        @Test
        void aNestedClassHasTheSameBrokers(EmbeddedKafkaBroker broker) {
            assertThat(broker).isSameAs(OF_THE_INITIALIZER);
            assertThat(System.getProperty("shop.brokers")).isEqualTo(broker.getBrokersAsString());
            assertThat(broker.getBrokersAsString().split(",")).hasSize(3);
        }
    }
}
