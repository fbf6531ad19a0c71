package main

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	fetchVersion  = 16
	readCommitted = 1
)

// A consumer fetches as librdkafka does by default: with read_committed, and without a session. So each request names
// all its partitions, and it begins one partition later than the last. The consumer neither joins a group nor commits.
type consumer struct {
	*connection
	crowd          *crowd
	firstPartition int32
	positions      []kmsg.FetchRequestTopicPartition // Of firstPartition and the following partitions.
}

// newConsumer returns a consumer of the partitions from first to just before end.
func newConsumer(c *crowd, first, end int) *consumer {
	positions := make([]kmsg.FetchRequestTopicPartition, end-first)
	for i := range positions {
		position := &positions[i]
		position.Default()
		position.Partition = int32(first + i)
		position.CurrentLeaderEpoch = c.topic.leaderEpochs[position.Partition]
		position.PartitionMaxBytes = 1 << 20
	}
	return &consumer{connection: dial(c.address), crowd: c, firstPartition: int32(first), positions: positions}
}

func (c *consumer) run() {
	request := kmsg.NewPtrFetchRequest()
	request.Version = fetchVersion
	request.MaxWaitMillis = 500
	request.MinBytes = 1
	request.MaxBytes = 50 << 20
	request.IsolationLevel = readCommitted
	request.Topics = []kmsg.FetchRequestTopic{{TopicID: c.crowd.topic.id}}
	requested := &request.Topics[0]
	for first := 0; ; first = (first + 1) % len(c.positions) {
		requested.Partitions = append(requested.Partitions[:0], c.positions[first:]...)
		requested.Partitions = append(requested.Partitions, c.positions[:first]...)
		c.send(request)
		response := kmsg.FetchResponse{Version: fetchVersion}
		c.receive(&response)
		checkCode(response.ErrorCode)
		for _, partition := range response.Topics[0].Partitions {
			checkCode(partition.ErrorCode)
			c.consume(&c.positions[partition.Partition-c.firstPartition], partition.RecordBatches)
		}
	}
}

// consume counts the records of these batches, and advances the position.
func (c *consumer) consume(position *kmsg.FetchRequestTopicPartition, batches []byte) {
	var batch kmsg.RecordBatch
	for len(batches) > 0 && batch.ReadFrom(batches) == nil { // A broker may cut the last batch short.
		if batch.FirstOffset != position.FetchOffset {
			panic(fmt.Sprintf("got offset %d instead of %d", batch.FirstOffset, position.FetchOffset))
		}
		for records := batch.Records; len(records) > 0; position.FetchOffset++ {
			var fields kmsg.Record
			check(fields.ReadFrom(records))
			c.crowd.tally.countConsumed(time.Duration(binary.BigEndian.Uint64(fields.Value)))
			length, lengthBytes := binary.Varint(records)
			records = records[lengthBytes+int(length):]
		}
		batches = batches[lengthEnd+batch.Length:]
	}
}
