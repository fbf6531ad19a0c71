// This service stores each order in PostgreSQL. `sim service` tests it.
// It has a planted bug: it commits the offsets of orders before it stores the orders.
package main

import (
	"context"
	"database/sql"
	"log"
	"time"

	_ "github.com/lib/pq"
	"github.com/twmb/franz-go/pkg/kgo"
)

const insert = "insert into orders select * from json_populate_record(null::orders, $1) on conflict do nothing"

func main() {
	database, err := sql.Open("postgres", "postgres://shop@db/shop?sslmode=disable")
	exitOn(err)
	client, err := kgo.NewClient(
		kgo.ConsumerGroup("ledger"),
		kgo.ConsumeTopics("orders"),
		kgo.DisableAutoCommit(),
		kgo.SessionTimeout(10*time.Second),
	)
	exitOn(err)

	ctx := context.Background()
	for {
		orders := client.PollFetches(ctx).Records()
		exitOn(client.CommitRecords(ctx, orders...))
		for _, order := range orders {
			_, err := database.Exec(insert, string(order.Value))
			exitOn(err)
		}
	}
}

func exitOn(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
