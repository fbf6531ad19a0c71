import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assertions.fail;

import java.util.Map;
import java.util.concurrent.ExecutionException;
import odradek.test.Odradek;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.RepeatedTest;
import org.junit.jupiter.api.RepetitionInfo;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;

class LibraryTest {
    @RegisterExtension
    static final Odradek ofTheClass = new Odradek().topics("orders");

    @RegisterExtension
    final Odradek ofTheTest = new Odradek().topics("orders").setting("of.failed.test", 1);

    /** Writes a record to the topic "orders", and returns its offset. */
    static long produce(Odradek kafka) throws Exception {
        Map<String, Object> config = Map.of("bootstrap.servers", kafka.bootstrapServers());
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            return producer.send(new ProducerRecord<>("orders", "order")).get().offset();
        }
    }

    @RepeatedTest(2)
    void onlyAStaticFieldKeepsItsBroker(RepetitionInfo repetition) throws Exception {
        assertEquals(repetition.getCurrentRepetition() - 1, produce(ofTheClass));
        assertEquals(0, produce(ofTheTest));
    }

    @Test
    void aNodeKeepsItsRecordsThroughAStopAndACrash() throws Exception {
        assertEquals(0, produce(ofTheTest));
        ofTheTest.stopNode(1);
        assertThrows(IllegalStateException.class, () -> ofTheTest.addFault("full --node 1"));
        ofTheTest.restartNode(1);
        ofTheTest.killNode(1);
        ofTheTest.restartNode(1);
        assertEquals(1, produce(ofTheTest));
    }

    @Test
    void aFaultRejectsRecordsUntilItIsClosed() throws Exception {
        try (Odradek.Fault fault = ofTheTest.addFault("error --api Produce --error INVALID_RECORD")) {
            assertThrows(ExecutionException.class, () -> produce(ofTheTest));
            assertEquals(1, fault.hits());
        }
        assertEquals(0, produce(ofTheTest));
        ofTheTest.clean("orders", "8d");
        assertEquals(1, produce(ofTheTest));
        ofTheTest.reset();
        assertEquals(0, produce(ofTheTest));
        assertEquals("", ofTheTest.report());
    }

    @Test
    void aSetInterruptFlagStopsNoRequestAndStaysSet() {
        Thread.currentThread().interrupt();
        ofTheTest.addFault("error --api Produce --error INVALID_RECORD").close();
        assertTrue(Thread.currentThread().isInterrupted());
    }

    @Test
    void failsOnPurpose() {
        fail("on purpose");
    }
}
