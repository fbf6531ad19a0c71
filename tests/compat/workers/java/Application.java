import com.fasterxml.jackson.databind.JsonNode;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.GroupListing;
import org.apache.kafka.clients.admin.NewPartitions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.admin.RecordsToDelete;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;

/** The commands of ../librdkafka.py with the Java client. */
class Application implements AutoCloseable {
    private final Clients clients;
    private final Queue<Object> acked = new ConcurrentLinkedQueue<>();
    private final Queue<Object> failed = new ConcurrentLinkedQueue<>();
    private Member member;
    private FutureTask<Void> sending;

    Application(Clients clients) {
        this.clients = clients;
    }

    @Override
    public void close() throws InterruptedException {
        if (member != null) {
            member.stopPolling();
        }
        clients.close();
    }

    // -- admin

    void createTopic(JsonNode command) throws Exception {
        var configs = new HashMap<String, String>();
        command.get("configs").properties().forEach(entry -> configs.put(entry.getKey(), entry.getValue().asText()));
        var topic = new NewTopic(topic(command), command.get("partitions").asInt(), (short) 1).configs(configs);
        clients.admin().createTopics(List.of(topic)).all().get();
    }

    void deleteTopic(JsonNode command) throws Exception {
        clients.admin().deleteTopics(List.of(topic(command))).all().get();
    }

    List<String> listTopics(JsonNode command) throws Exception {
        return clients.admin().listTopics().names().get().stream().sorted().toList();
    }

    int partitionsOf(JsonNode command) throws Exception {
        var found = clients.admin().describeTopics(List.of(topic(command))).allTopicNames().get();
        return found.get(topic(command)).partitions().size();
    }

    Map<String, String> configsOf(JsonNode command) throws Exception {
        var resource = new ConfigResource(ConfigResource.Type.TOPIC, topic(command));
        var configs = new HashMap<String, String>();
        var found = clients.admin().describeConfigs(List.of(resource)).all().get().get(resource);
        found.entries().forEach(entry -> configs.put(entry.name(), entry.value()));
        return configs;
    }

    void alterConfig(JsonNode command) throws Exception {
        var resource = new ConfigResource(ConfigResource.Type.TOPIC, topic(command));
        var entry = new ConfigEntry(command.get("name").asText(), command.get("value").asText());
        var change = new AlterConfigOp(entry, AlterConfigOp.OpType.SET);
        clients.admin().incrementalAlterConfigs(Map.of(resource, List.of(change))).all().get();
    }

    void addPartitions(JsonNode command) throws Exception {
        var wanted = NewPartitions.increaseTo(command.get("total").asInt());
        clients.admin().createPartitions(Map.of(topic(command), wanted)).all().get();
    }

    long deleteRecords(JsonNode command) throws Exception {
        var wanted = Map.of(partition(command), RecordsToDelete.beforeOffset(command.get("before").asLong()));
        return clients.admin().deleteRecords(wanted).lowWatermarks().get(partition(command)).get().lowWatermark();
    }

    Map<Integer, List<Long>> ends(JsonNode command) throws Exception {
        var ends = new HashMap<Integer, List<Long>>();
        for (int index = partitionsOf(command) - 1; index >= 0; index--) {
            var partition = new TopicPartition(topic(command), index);
            ends.put(index, List.of(offset(partition, OffsetSpec.earliest()), offset(partition, OffsetSpec.latest())));
        }
        return ends;
    }

    Long offsetAt(JsonNode command) throws Exception {
        long offset = offset(partition(command), OffsetSpec.forTimestamp(command.get("timestamp").asLong()));
        return offset < 0 ? null : offset;
    }

    private long offset(TopicPartition partition, OffsetSpec spec) throws Exception {
        return clients.admin().listOffsets(Map.of(partition, spec)).partitionResult(partition).get().offset();
    }

    List<String> listGroups(JsonNode command) throws Exception {
        return clients.admin().listGroups().all().get().stream().map(GroupListing::groupId).sorted().toList();
    }

    Map<String, Object> group(JsonNode command) throws Exception {
        var found = clients.admin().describeConsumerGroups(List.of(groupId(command))).all().get().get(groupId(command));
        return Map.of("state", found.groupState().name(), "members", found.members().size());
    }

    void deleteGroup(JsonNode command) throws Exception {
        clients.admin().deleteConsumerGroups(List.of(groupId(command))).all().get();
    }

    Map<Integer, Long> committed(JsonNode command) throws Exception {
        var offsets = new HashMap<Integer, Long>();
        var found = clients.admin().listConsumerGroupOffsets(groupId(command)).partitionsToOffsetAndMetadata().get();
        found.forEach((partition, committed) -> {
            if (partition.topic().equals(topic(command))) {
                offsets.put(partition.partition(), committed.offset());
            }
        });
        return offsets;
    }

    void commitFor(JsonNode command) throws Exception {
        var wanted = Map.of(partition(command), new OffsetAndMetadata(command.get("offset").asLong()));
        clients.admin().alterConsumerGroupOffsets(groupId(command), wanted).all().get();
    }

    // -- records

    List<Object> produce(JsonNode command) throws Exception {
        var sent = new ArrayList<Future<RecordMetadata>>();
        try (var producer = clients.producer(Map.of("compression.type", command.get("compression").asText()))) {
            command.get("records").forEach(record -> sent.add(producer.send(fromWire(topic(command), record))));
        }
        var where = new ArrayList<Object>();
        for (var one : sent) {
            where.add(List.of(one.get().partition(), one.get().offset()));
        }
        return where;
    }

    List<Object> consume(JsonNode command) {
        var records = new ArrayList<Object>();
        try (var consumer = clients.consumer(Map.of())) {
            var partitions = consumer.partitionsFor(topic(command)).stream()
                    .map(found -> new TopicPartition(found.topic(), found.partition()))
                    .toList();
            var ends = consumer.endOffsets(partitions);
            consumer.assign(partitions);
            if (command.hasNonNull("since")) {
                var times = new HashMap<TopicPartition, Long>();
                partitions.forEach(partition -> times.put(partition, command.get("since").asLong()));
                consumer.offsetsForTimes(times).forEach((partition, first) ->
                        consumer.seek(partition, first == null ? ends.get(partition) : first.offset()));
            } else {
                consumer.seekToBeginning(partitions);
            }
            while (partitions.stream().anyMatch(partition -> consumer.position(partition) < ends.get(partition))) {
                consumer.poll(Duration.ofMillis(100)).forEach(record -> records.add(toWire(record)));
            }
        }
        return records;
    }

    void beginTransaction(JsonNode command) {
        clients.producer(Map.of("transactional.id", "t")).initTransactions();
    }

    // -- one member of a group

    void join(JsonNode command) {
        int sessionMs = command.get("session_ms").asInt();
        String reset = command.path("latest").asBoolean() ? "latest" : "earliest";
        member = new Member(clients.member(groupId(command), topic(command), sessionMs, Map.of("auto.offset.reset", reset)));
    }

    Map<String, Object> poll(JsonNode command) throws Exception {
        return member.poll();
    }

    void commit(JsonNode command) throws Exception {
        member.commit();
    }

    void leave(JsonNode command) throws Exception {
        member.leave();
    }

    // -- a producer that outlives a broker

    void startSending(JsonNode command) {
        var producer = clients.producer(Map.of("linger.ms", 2, "reconnect.backoff.max.ms", 200));
        sending = new FutureTask<>(() -> {
            for (int next = 0; next < command.get("records").size(); next++) {
                int index = next;
                producer.send(fromWire(topic(command), command.get("records").get(index)), (where, error) -> {
                    if (error == null) {
                        acked.add(List.of(index, where.partition(), where.offset()));
                    } else {
                        failed.add(List.of(index, Worker.described(error)));
                    }
                });
                LockSupport.parkNanos(500_000);
            }
            producer.flush();
            return null;
        });
        new Thread(sending).start();
    }

    Map<String, Object> progress(JsonNode command) {
        return Map.of("acked", acked.size(), "failed", failed);
    }

    Map<String, Object> finishSending(JsonNode command) throws Exception {
        sending.get();
        return Map.of("acked", acked, "failed", failed);
    }

    // -- the shapes of the protocol

    private static String topic(JsonNode command) {
        return command.get("topic").asText();
    }

    private static String groupId(JsonNode command) {
        return command.get("group").asText();
    }

    private static TopicPartition partition(JsonNode command) {
        return new TopicPartition(topic(command), command.get("partition").asInt());
    }

    private static ProducerRecord<byte[], byte[]> fromWire(String topic, JsonNode wire) {
        Long timestamp = wire.get(2).isNull() ? null : wire.get(2).asLong();
        int partition = wire.get(0).asInt();
        var record = new ProducerRecord<>(topic, partition, timestamp, bytes(wire.get(3)), bytes(wire.get(4)));
        wire.get(5).forEach(header -> record.headers().add(header.get(0).asText(), bytes(header.get(1))));
        return record;
    }

    private static List<Object> toWire(ConsumerRecord<byte[], byte[]> record) {
        var headers = new ArrayList<Object>();
        record.headers().forEach(header -> headers.add(Arrays.asList(header.key(), hex(header.value()))));
        String key = hex(record.key());
        String value = hex(record.value());
        return Arrays.asList(record.partition(), record.offset(), record.timestamp(), key, value, headers);
    }

    private static byte[] bytes(JsonNode hex) {
        return hex.isNull() ? null : HexFormat.of().parseHex(hex.asText());
    }

    private static String hex(byte[] bytes) {
        return bytes == null ? null : HexFormat.of().formatHex(bytes);
    }
}
