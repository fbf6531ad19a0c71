package main

import (
	"encoding/binary"
	"hash/crc32"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	produceVersion = 10
	inFlightMax    = 5
	queuedMax      = 1 << 14

	// The positions in a batch at which its fields Length and CRC end. Each describes the bytes after it.
	lengthEnd = 12
	crcEnd    = 21
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

type record struct {
	partition int32
	created   time.Duration // The value of the record begins with this reading of the clock.
}

// A producer is idempotent, and uses acks=all. A request has one batch for each partition for which it has records.
type producer struct {
	*connection
	crowd     *crowd
	id        int64
	epoch     int16
	sequences []int32     // The next sequence number of each partition.
	queue     chan record // The records that wait for a request, in a load with a rate.
}

func newProducer(c *crowd) *producer {
	p := &producer{connection: dial(c.address), crowd: c, sequences: make([]int32, c.Partitions)}
	if c.RecordsPerS > 0 {
		p.queue = make(chan record, queuedMax)
		go p.sendQueued()
	}
	var response kmsg.InitProducerIDResponse
	await("a producer id", func() bool {
		p.send(kmsg.NewPtrInitProducerIDRequest())
		p.receive(&response)
		return !kerr.IsRetriable(kerr.ErrorForCode(response.ErrorCode))
	})
	checkCode(response.ErrorCode)
	p.id = response.ProducerID
	p.epoch = response.ProducerEpoch
	return p
}

// writeBatches sends one request with a record for each of count partitions, and waits for the response.
func (p *producer) writeBatches(firstPartition, count int) {
	records := make([]record, count)
	for i := range records {
		records[i] = p.crowd.newRecord((firstPartition + i) % p.crowd.Partitions)
	}
	p.sendRecords(records)
	p.awaitAcknowledgement(records)
}

// sendQueued sends all queued records whenever the oldest has lingered, and a further request may be in flight.
func (p *producer) sendQueued() {
	slots := make(chan struct{}, inFlightMax)
	inFlight := make(chan []record, inFlightMax)
	go func() {
		for records := range inFlight {
			p.awaitAcknowledgement(records)
			<-slots
		}
	}()
	for oldest := range p.queue {
		time.Sleep(oldest.created + time.Duration(p.crowd.LingerMs)*time.Millisecond - now())
		slots <- struct{}{}
		records := []record{oldest}
		for range len(p.queue) {
			records = append(records, <-p.queue)
		}
		p.sendRecords(records)
		inFlight <- records
	}
}

func (p *producer) sendRecords(records []record) {
	byPartition := make(map[int32][]record, len(records))
	for _, next := range records {
		byPartition[next.partition] = append(byPartition[next.partition], next)
	}
	batches := make([]kmsg.ProduceRequestTopicPartition, 0, len(byPartition))
	for partition, batch := range byPartition {
		encoded := p.encodeBatch(batch, p.sequences[partition])
		batches = append(batches, kmsg.ProduceRequestTopicPartition{Partition: partition, Records: encoded})
		p.sequences[partition] += int32(len(batch))
	}
	p.send(&kmsg.ProduceRequest{
		Version:       produceVersion,
		Acks:          -1,
		TimeoutMillis: int32(waitMax.Milliseconds()),
		Topics:        []kmsg.ProduceRequestTopic{{Topic: p.crowd.topic.name, Partitions: batches}},
	})
}

func (p *producer) encodeBatch(records []record, sequence int32) []byte {
	timestamp := time.Now().UnixMilli()
	batch := kmsg.RecordBatch{
		PartitionLeaderEpoch: -1,
		Magic:                2,
		LastOffsetDelta:      int32(len(records) - 1),
		FirstTimestamp:       timestamp,
		MaxTimestamp:         timestamp,
		ProducerID:           p.id,
		ProducerEpoch:        p.epoch,
		FirstSequence:        sequence,
		NumRecords:           int32(len(records)),
	}
	// The buffer of the last request is free, and serves as scratch space.
	scratch := p.output[:0]
	for i, next := range records {
		fields := kmsg.Record{OffsetDelta: int32(i), Value: make([]byte, p.crowd.ValueBytes)}
		binary.BigEndian.PutUint64(fields.Value, uint64(next.created))
		body := fields.AppendTo(scratch)[1:] // The first byte is the length, which is not known yet.
		batch.Records = append(binary.AppendVarint(batch.Records, int64(len(body))), body...)
	}
	encoded := slices.Clone(batch.AppendTo(scratch))
	binary.BigEndian.PutUint32(encoded[lengthEnd-4:], uint32(len(encoded)-lengthEnd))
	binary.BigEndian.PutUint32(encoded[crcEnd-4:], crc32.Checksum(encoded[crcEnd:], castagnoli))
	return encoded
}

// awaitAcknowledgement receives the response to the oldest request in flight, which had these records.
func (p *producer) awaitAcknowledgement(records []record) {
	response := kmsg.ProduceResponse{Version: produceVersion}
	p.receive(&response)
	for _, partition := range response.Topics[0].Partitions {
		checkCode(partition.ErrorCode)
	}
	p.crowd.tally.countAcknowledged(records)
}
