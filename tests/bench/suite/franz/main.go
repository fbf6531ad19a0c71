// "franz SERVERS PROTOCOL" runs the commands of clients.py with franz-go.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

var (
	ctx      = context.Background()
	admin    *kadm.Client
	consumer *kgo.Client
	polled   []*kgo.Record
)

func main() {
	admin = kadm.NewClient(client())
	fmt.Println(0)
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		words := strings.Fields(lines.Text())
		fmt.Println(run(words[0], words[1], must(strconv.ParseInt(words[2], 10, 64))))
	}
}

func run(command, topic string, number int64) int64 {
	switch command {
	case "create":
		must(admin.CreateTopic(ctx, 1, 1, nil, topic))
	case "delete":
		must(admin.DeleteTopic(ctx, topic))
	case "produce":
		producer := client()
		send(producer, topic, number)
		producer.Close()
	case "transact":
		producer := client(kgo.TransactionalID(topic))
		check(producer.BeginTransaction())
		send(producer, topic, number)
		check(producer.EndTransaction(ctx, kgo.TryCommit))
		producer.Close()
	case "subscribe":
		options := []kgo.Opt{kgo.ConsumerGroup(topic), kgo.ConsumeTopics(topic)}
		if number == 1 {
			options = append(options, kgo.FetchIsolationLevel(kgo.ReadCommitted()))
		}
		if os.Args[2] == "consumer" {
			options = append(options, kgo.ServerSideBalancer())
		}
		consumer, polled = client(options...), nil
	case "next":
		for len(polled) == 0 {
			fetches := consumer.PollFetches(ctx)
			check(fetches.Err())
			polled = fetches.Records()
		}
		record := polled[0]
		polled = polled[1:]
		return record.Offset
	case "commit":
		check(consumer.CommitUncommittedOffsets(ctx))
	case "end":
		listed := must(kadm.NewClient(consumer).ListEndOffsets(ctx, topic))[topic][0]
		check(listed.Err)
		return listed.Offset
	case "rewind":
		listed := must(kadm.NewClient(consumer).ListStartOffsets(ctx, topic))[topic][0]
		check(listed.Err)
		return run("seek", topic, listed.Offset)
	case "seek":
		consumer.SetOffsets(map[string]map[int32]kgo.EpochOffset{topic: {0: {Epoch: -1, Offset: number}}})
		polled = nil
	case "close":
		consumer.Close()
	default:
		log.Fatal("no such command: ", command)
	}
	return 0
}

func send(producer *kgo.Client, topic string, count int64) {
	var records []*kgo.Record
	for range count {
		records = append(records, &kgo.Record{Topic: topic, Value: []byte("order")})
	}
	check(producer.ProduceSync(ctx, records...).FirstErr())
}

func client(options ...kgo.Opt) *kgo.Client {
	return must(kgo.NewClient(append(options, kgo.SeedBrokers(os.Args[1]))...))
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
