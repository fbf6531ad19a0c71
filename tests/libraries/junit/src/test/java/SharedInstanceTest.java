import static org.junit.jupiter.api.Assertions.assertEquals;

import odradek.test.Odradek;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.RepeatedTest;
import org.junit.jupiter.api.TestInstance;
import org.junit.jupiter.api.extension.RegisterExtension;

@TestInstance(TestInstance.Lifecycle.PER_CLASS)
class SharedInstanceTest {
    @RegisterExtension
    final Odradek kafka = new Odradek();

    String first;

    @BeforeAll
    void noteTheAddress() {
        first = kafka.bootstrapServers();
    }

    @RepeatedTest(2)
    void theBrokerLivesAsLongAsTheInstanceWithItsField() {
        assertEquals(first, kafka.bootstrapServers());
    }
}
