import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ObjectNode;
import com.google.protobuf.Message;
import com.google.protobuf.util.JsonFormat;
import io.apicurio.registry.serde.avro.AvroKafkaDeserializer;
import io.apicurio.registry.serde.avro.AvroKafkaSerializer;
import io.apicurio.registry.serde.jsonschema.JsonSchemaKafkaDeserializer;
import io.apicurio.registry.serde.jsonschema.JsonSchemaKafkaSerializer;
import io.apicurio.registry.serde.protobuf.ProtobufKafkaDeserializer;
import io.apicurio.registry.serde.protobuf.ProtobufKafkaSerializer;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.HashMap;
import java.util.Map;
import org.apache.avro.Schema;
import org.apache.avro.generic.GenericDatumReader;
import org.apache.avro.io.DecoderFactory;
import org.apache.kafka.common.header.Header;
import org.apache.kafka.common.header.Headers;
import org.apache.kafka.common.header.internals.RecordHeaders;
import org.apache.kafka.common.serialization.Deserializer;
import org.apache.kafka.common.serialization.Serializer;

/**
 * Runs Apicurio's Kafka serializers and deserializers for a test. Each line of the input is a JSON request, and gets one
 * line of JSON as its response. Each request uses a new serializer or deserializer, so nothing comes from a cache.
 */
public class Serdes {
    static final ObjectMapper JSON = new ObjectMapper();

    public static void main(String[] arguments) throws Exception {
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            JsonNode request = JSON.readTree(line);
            Map<String, Object> config = new HashMap<>();
            request.get("config").properties().forEach(entry -> config.put(entry.getKey(), entry.getValue().asText()));
            ObjectNode response;
            try {
                response = request.has("data") ? deserialize(request, config) : serialize(request, config);
            } catch (Exception error) {
                StringBuilder messages = new StringBuilder();
                for (Throwable cause = error; cause != null; cause = cause.getCause()) {
                    messages.append(cause).append('\n');
                    if (cause instanceof io.apicurio.registry.rest.client.models.ProblemDetails problem) {
                        messages.append(problem.getDetail());
                    } else if (cause instanceof io.apicurio.registry.rest.client.models.RuleViolationProblemDetails problem) {
                        messages.append(problem.getDetail());
                    }
                }
                response = JSON.createObjectNode().put("error", messages.toString());
            }
            System.out.println(response);
        }
        System.exit(0); // The threads of the HTTP client would keep the process alive.
    }

    @SuppressWarnings({"unchecked", "rawtypes"})
    static ObjectNode serialize(JsonNode request, Map<String, Object> config) throws Exception {
        Serializer serializer;
        Object value = request.get("value");
        switch (request.get("format").asText()) {
            case "AVRO" -> {
                serializer = new AvroKafkaSerializer<>();
                Schema schema = new Schema.Parser().parse(request.get("schema").toString());
                value = new GenericDatumReader<>(schema).read(null, DecoderFactory.get().jsonDecoder(schema, value.toString()));
            }
            case "PROTOBUF" -> {
                serializer = new ProtobufKafkaSerializer<>();
                Class<?> generated = Class.forName(request.get("schema").asText());
                Message.Builder builder = (Message.Builder) generated.getMethod("newBuilder").invoke(null);
                JsonFormat.parser().merge(value.toString(), builder);
                value = builder.build();
            }
            default -> serializer = new JsonSchemaKafkaSerializer<>();
        }
        serializer.configure(config, false);
        Headers headers = new RecordHeaders();
        byte[] data = serializer.serialize(request.get("topic").asText(), headers, value);
        ObjectNode response = JSON.createObjectNode().put("data", data);
        ObjectNode headerFields = response.putObject("headers");
        for (Header header : headers) {
            headerFields.put(header.key(), header.value());
        }
        return response;
    }

    static ObjectNode deserialize(JsonNode request, Map<String, Object> config) throws Exception {
        Deserializer<?> deserializer = switch (request.get("format").asText()) {
            case "AVRO" -> new AvroKafkaDeserializer<>();
            case "PROTOBUF" -> new ProtobufKafkaDeserializer<>();
            default -> new JsonSchemaKafkaDeserializer<>();
        };
        deserializer.configure(config, false);
        Headers headers = new RecordHeaders();
        for (Map.Entry<String, JsonNode> header : request.get("headers").properties()) {
            headers.add(header.getKey(), header.getValue().binaryValue());
        }
        Object value = deserializer.deserialize(request.get("topic").asText(), headers, request.get("data").binaryValue());
        String text = value instanceof Message message ? JsonFormat.printer().print(message) : value.toString();
        return JSON.createObjectNode().set("value", JSON.readTree(text));
    }
}
