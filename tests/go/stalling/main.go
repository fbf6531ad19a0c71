// This service locks a mutex that it holds already, so it stalls at its second record. `sim service` shows where.
package main

import (
	"context"
	"log"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"
)

var ledger sync.Mutex

//go:noinline
func book() {
	ledger.Lock()
}

func main() {
	client, err := kgo.NewClient(kgo.ConsumerGroup("stalling"), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit())
	if err != nil {
		log.Fatal(err)
	}
	for {
		for _, order := range client.PollRecords(context.Background(), 1).Records() {
			book()
			if err := client.CommitRecords(context.Background(), order); err != nil {
				log.Fatal(err)
			}
		}
	}
}
