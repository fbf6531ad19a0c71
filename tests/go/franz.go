package main

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// Franz is franz-go as a worker.
type Franz struct {
	Site
	*Member
	Sending
}

var franzCodecs = map[string]kgo.CompressionCodec{
	"none": kgo.NoCompression(), "gzip": kgo.GzipCompression(), "snappy": kgo.SnappyCompression(),
	"lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression(),
}

func (f *Franz) options(c Command, more ...kgo.Opt) []kgo.Opt {
	options := []kgo.Opt{
		kgo.SeedBrokers(f.servers...), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.FetchMaxWait(100 * time.Millisecond), kgo.MetadataMinAge(100 * time.Millisecond),
	}
	if login := c.Login; login != nil {
		options = append(options, kgo.SeedBrokers(login.Servers), kgo.DialTLSConfig(login.tls()))
		if login.Mechanism != "" {
			options = append(options, kgo.SASL(map[string]sasl.Mechanism{
				"PLAIN":         plain.Auth{User: login.User, Pass: login.Password}.AsMechanism(),
				"SCRAM-SHA-256": scram.Auth{User: login.User, Pass: login.Password}.AsSha256Mechanism(),
				"SCRAM-SHA-512": scram.Auth{User: login.User, Pass: login.Password}.AsSha512Mechanism(),
				"OAUTHBEARER":   oauth.Auth{Token: login.Password}.AsMechanism(),
			}[login.Mechanism]))
		}
	}
	return append(options, more...)
}

func (f *Franz) client(c Command, more ...kgo.Opt) *kgo.Client {
	return must(kgo.NewClient(f.options(c, more...)...))
}

// admin is a new client, which has no metadata of an earlier command.
func (f *Franz) admin() *kadm.Client { return kadm.NewClient(f.client(Command{})) }

// -- admin

func (f *Franz) CreateTopic(c Command) {
	must(f.admin().CreateTopic(ctx, c.Partitions, 1, c.Configs, c.Topic))
}

func (f *Franz) DeleteTopic(c Command) { must(f.admin().DeleteTopic(ctx, c.Topic)) }

func (f *Franz) ListTopics(Command) []string {
	return append([]string{}, must(f.admin().ListTopics(ctx)).Names()...)
}

func (f *Franz) PartitionsOf(c Command) int {
	return len(must(f.admin().ListTopics(ctx, c.Topic))[c.Topic].Partitions)
}

func (f *Franz) ConfigsOf(c Command) map[string]*string {
	found := must(f.admin().DescribeTopicConfigs(ctx, c.Topic))[0]
	check(found.Err)
	configs := map[string]*string{}
	for _, config := range found.Configs {
		configs[config.Key] = config.Value
	}
	return configs
}

func (f *Franz) AlterConfig(c Command) {
	change := []kadm.AlterConfig{{Op: kadm.SetConfig, Name: c.Name, Value: &c.Value}}
	check(must(f.admin().AlterTopicConfigs(ctx, change, c.Topic))[0].Err)
}

func (f *Franz) AddPartitions(c Command) {
	check(must(f.admin().UpdatePartitions(ctx, int(c.Total), c.Topic)).Error())
}

func (f *Franz) DeleteRecords(c Command) int64 {
	var wanted kadm.Offsets
	wanted.AddOffset(c.Topic, c.Partition, c.Before, -1)
	found := must(f.admin().DeleteRecords(ctx, wanted))[c.Topic][c.Partition]
	return must(found.LowWatermark, found.Err)
}

func (f *Franz) Ends(c Command) map[int32][2]int64 {
	admin, ends := f.admin(), map[int32][2]int64{}
	starts := must(admin.ListStartOffsets(ctx, c.Topic))[c.Topic]
	for partition, end := range must(admin.ListEndOffsets(ctx, c.Topic))[c.Topic] {
		check(errors.Join(starts[partition].Err, end.Err))
		ends[partition] = [2]int64{starts[partition].Offset, end.Offset}
	}
	return ends
}

// OffsetAt is null where kadm has put the end of the log in the place of a record.
func (f *Franz) OffsetAt(c Command) *int64 {
	found := must(f.admin().ListOffsetsAfterMilli(ctx, c.Timestamp, c.Topic))[c.Topic][c.Partition]
	if must(found.Timestamp, found.Err) < 0 {
		return nil
	}
	return &found.Offset
}

func (f *Franz) ListGroups(Command) []string {
	return append([]string{}, must(f.admin().ListGroups(ctx)).Groups()...)
}

func (f *Franz) Group(c Command) map[string]any {
	found := must(f.admin().DescribeGroups(ctx, c.Group))[c.Group]
	return map[string]any{"state": must(found.State, found.Err), "members": len(found.Members)}
}

func (f *Franz) DeleteGroup(c Command) { check(must(f.admin().DeleteGroup(ctx, c.Group)).Err) }

func (f *Franz) Committed(c Command) map[int32]int64 {
	offsets := map[int32]int64{}
	for partition, found := range must(f.admin().FetchOffsets(ctx, c.Group))[c.Topic] {
		offsets[partition] = must(found.At, found.Err)
	}
	return offsets
}

func (f *Franz) CommitFor(c Command) {
	var wanted kadm.Offsets
	wanted.AddOffset(c.Topic, c.Partition, c.Offset, -1)
	check(f.admin().CommitAllOffsets(ctx, c.Group, wanted))
}

// -- records

func (f *Franz) send(client *kgo.Client, c Command, pause time.Duration) {
	f.start(c.Records, pause, func(index int, record Record) {
		made := &kgo.Record{
			Topic: c.Topic, Partition: record.Partition, Timestamp: record.Time, Key: record.Key, Value: record.Value,
		}
		for _, header := range record.Headers {
			made.Headers = append(made.Headers, kgo.RecordHeader{Key: header.Name, Value: header.Value})
		}
		client.Produce(ctx, made, func(sent *kgo.Record, err error) { f.done(index, sent.Partition, sent.Offset, err) })
	})
}

func fromFranz(found *kgo.Record) Record {
	record := Record{found.Partition, found.Offset, found.Timestamp, found.Key, found.Value, nil}
	for _, header := range found.Headers {
		record.Headers = append(record.Headers, Header{header.Key, header.Value})
	}
	return record
}

func (f *Franz) Produce(c Command) [][]any {
	client := f.client(c, kgo.ProducerBatchCompression(franzCodecs[c.Compression]))
	defer client.Close()
	f.send(client, c, 0)
	return f.places()
}

func (f *Franz) StartSending(c Command) { f.send(f.client(c), c, slowly) }

func (f *Franz) Consume(c Command) []Record {
	from := kgo.NewOffset().AtStart()
	if c.Since != nil {
		from = kgo.NewOffset().AfterMilli(*c.Since)
	}
	missing := map[int32]int64{}
	for partition, ends := range f.Ends(c) {
		if ends[0] < ends[1] {
			missing[partition] = ends[1]
		}
	}
	client, records := f.client(c, kgo.ConsumeTopics(c.Topic), kgo.ConsumeResetOffset(from)), []Record{}
	defer client.Close()
	for len(missing) > 0 {
		fetches := client.PollFetches(ctx)
		for _, found := range must(fetches.Records(), fetches.Err()) {
			records = append(records, fromFranz(found))
			if found.Offset+1 >= missing[found.Partition] {
				delete(missing, found.Partition)
			}
		}
	}
	return records
}

func (f *Franz) BeginTransaction(c Command) {
	_, _, err := f.client(c, kgo.TransactionalID("t")).ProducerID(ctx)
	check(err)
}

// -- one member of a group

// membership translates the properties that the test chose.
func (f *Franz) membership(c Command) []kgo.Opt {
	options := []kgo.Opt{
		kgo.ConsumerGroup(c.Group), kgo.ConsumeTopics(c.Topic), kgo.HeartbeatInterval(300 * time.Millisecond),
		kgo.SessionTimeout(time.Duration(c.SessionMs) * time.Millisecond),
	}
	if c.Latest {
		options = append(options, kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd()))
	}
	if c.Isolation == "read_committed" {
		options = append(options, kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	}
	for name, value := range f.properties {
		switch pair := name + "=" + value; {
		case pair == "group.protocol=classic":
		case pair == "group.protocol=consumer":
			options = append(options, kgo.ServerSideBalancer())
		case pair == "group.remote.assignor=uniform":
			options = append(options, kgo.Balancers(kgo.StickyBalancer()))
		case pair == "group.remote.assignor=range":
			options = append(options, kgo.Balancers(kgo.RangeBalancer()))
		case name == "group.instance.id":
			options = append(options, kgo.InstanceID(value))
		default:
			panic("this worker has no option for " + pair)
		}
	}
	return options
}

func (f *Franz) Join(c Command) {
	member := &Member{}
	assign := func(_ context.Context, _ *kgo.Client, topics map[string][]int32) { member.assign(topics[c.Topic]) }
	revoke := func(_ context.Context, _ *kgo.Client, topics map[string][]int32) { member.revoke(topics[c.Topic]) }
	client := f.client(c, append(f.membership(c), kgo.DisableAutoCommit(),
		kgo.OnPartitionsAssigned(assign), kgo.OnPartitionsRevoked(revoke), kgo.OnPartitionsLost(revoke))...)
	member.commit = func() { check(client.CommitUncommittedOffsets(ctx)) }
	member.leave = client.Close
	f.Member = member
	go func() {
		for fetches := client.PollFetches(ctx); !fetches.IsClientClosed(); fetches = client.PollFetches(ctx) {
			fetches.EachError(func(_ string, _ int32, err error) { member.fail(err) })
			fetches.EachRecord(func(found *kgo.Record) { member.see(fromFranz(found)) })
		}
	}()
}

// -- logging in

// Write begins with a ping, which returns the error of a refused login at once.
func (f *Franz) Write(c Command) {
	client := f.client(c)
	defer client.Close()
	check(client.Ping(ctx))
	writeEach(c, func(value []byte) error {
		return client.ProduceSync(ctx, &kgo.Record{Topic: c.Topic, Value: value}).FirstErr()
	})
}

func (f *Franz) Read(c Command) string {
	c.SessionMs = 30_000
	f.Join(c)
	return f.first()
}

// FranzTransactor has the commands of ../compat/transactors.py.  In franz-go only a GroupTransactSession commits
// offsets in a transaction, and only those that it has polled: Copy stands in the place of offsets.
type FranzTransactor struct {
	Franz
	producer *kgo.Client
}

func (t *FranzTransactor) Start(c Command) {
	timeout := kgo.TransactionTimeout(time.Duration(c.TimeoutMs) * time.Millisecond)
	t.producer = t.client(c, kgo.TransactionalID(c.Name), timeout)
	_, _, err := t.producer.ProducerID(ctx)
	check(err)
}

func (t *FranzTransactor) Send(c Command) {
	t.send(t.producer, c, 0)
	t.places()
}

func (t *FranzTransactor) Begin(Command)          { check(t.producer.BeginTransaction()) }
func (t *FranzTransactor) Commit(Command)         { check(t.producer.EndTransaction(ctx, kgo.TryCommit)) }
func (t *FranzTransactor) Abort(Command)          { check(t.producer.EndTransaction(ctx, kgo.TryAbort)) }
func (t *FranzTransactor) Subscribe(c Command)    { t.Join(c) }
func (t *FranzTransactor) Poll(c Command) [][]any { return t.values(c.Count) }

// Copy copies Count records from Topic to Sink in one transaction, and returns whether that was committed.
func (t *FranzTransactor) Copy(c Command) bool {
	session := must(kgo.NewGroupTransactSession(t.options(c, append(t.membership(c), kgo.TransactionalID(c.Name))...)...))
	defer session.Close()
	check(session.Begin())
	for left := c.Count; left > 0; {
		fetches := session.PollRecords(ctx, left)
		for _, found := range must(fetches.Records(), fetches.Err()) {
			copied := &kgo.Record{Topic: c.Sink, Partition: found.Partition, Value: found.Value}
			check(session.ProduceSync(ctx, copied).FirstErr())
			left--
		}
	}
	return must(session.End(ctx, kgo.TransactionEndTry(c.Commit)))
}
