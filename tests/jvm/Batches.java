import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.HexFormat;
import org.apache.kafka.common.record.internal.MemoryRecords;
import org.apache.kafka.common.utils.internals.BufferSupplier;

/** Reads one batch in hexadecimal from each line, as the consumer does, and prints its values or the exception. */
public class Batches {
    public static void main(String[] arguments) {
        new BufferedReader(new InputStreamReader(System.in)).lines().map(Batches::values).forEach(System.out::println);
    }

    static String values(String line) {
        var batch = MemoryRecords.readableRecords(ByteBuffer.wrap(HexFormat.of().parseHex(line))).firstBatch();
        var values = new StringBuilder();
        try (var records = batch.streamingIterator(BufferSupplier.create())) {
            records.forEachRemaining(record -> values.append(StandardCharsets.UTF_8.decode(record.value())));
        } catch (RuntimeException failure) {
            return failure.getClass().getName();
        }
        return values.toString();
    }
}
