// This service writes an invoice for each order, with franz-go. `sim service` tests it.
// With BUG=1 it commits before the invoices are acknowledged.
package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

func main() {
	client, err := kgo.NewClient(
		kgo.SeedBrokers(strings.Split(os.Getenv("KAFKA_BOOTSTRAP_SERVERS"), ",")...),
		kgo.DialTLS(),
		kgo.SASL(scram.Auth{User: "invoicing", Pass: os.Getenv("KAFKA_PASSWORD")}.AsSha256Mechanism()),
		kgo.ConsumerGroup("invoicing"),
		kgo.ConsumeTopics("orders"),
		kgo.DisableAutoCommit(),
		kgo.SessionTimeout(6*time.Second),
		kgo.HeartbeatInterval(2*time.Second),
		kgo.ProducerLinger(50*time.Millisecond),
	)
	exitOn(err)
	defer client.Close()

	ctx := context.Background()
	running, stop := signal.NotifyContext(ctx, syscall.SIGTERM)
	defer stop()
	for running.Err() == nil {
		orders := client.PollFetches(running).Records()
		for _, order := range orders {
			value := fmt.Appendf(nil, `{"order": %s, "invoice": %q}`, order.Value, rand.Text())
			invoice := &kgo.Record{Topic: "invoices", Key: order.Key, Value: value}
			client.Produce(ctx, invoice, func(_ *kgo.Record, err error) { exitOn(err) })
		}
		if os.Getenv("BUG") == "" {
			exitOn(client.Flush(ctx))
		}
		exitOn(client.CommitRecords(ctx, orders...))
	}
}

func exitOn(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
