// Crowd imitates many Kafka clients of one node in one thread, so that nearly all processor time is left to the broker.
//
//	crowd ADDRESS TOPIC LOAD
//
// tests/bench/versus/crowd.py describes LOAD and the commands on the standard input. The topic must be empty.
// An error code, a gap in the offsets or a missing record ends the program with a panic.
package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"math/rand"
	"os"
	"runtime"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// A load has the fields of the class Load in crowd.py.
type load struct {
	Partitions        int
	Producers         int
	RecordsPerS       float64 `json:"records_per_s"`
	LingerMs          int     `json:"linger_ms"`
	BatchesPerRequest int     `json:"batches_per_request"`
	Groups            int
	Members           int
	ValueBytes        int `json:"value_bytes"`
}

// A crowd is the state that all clients of a load share.
type crowd struct {
	load
	address   string
	topic     topic
	producers []*producer
	tally     tally
	running   atomic.Bool    // Whether a trial is in progress.
	sources   sync.WaitGroup // The goroutines that create the records of the trial.
}

func main() {
	runtime.GOMAXPROCS(1)
	debug.SetGCPercent(1000) // The heap is small, so the default would collect many times in a second.
	c := &crowd{address: os.Args[1], topic: describeTopic(os.Args[1], os.Args[2])}
	check(json.Unmarshal([]byte(os.Args[3]), &c.load))
	c.tally.groups = c.Groups
	for input := bufio.NewScanner(os.Stdin); input.Scan(); fmt.Println() {
		switch command, argument, _ := strings.Cut(input.Text(), " "); command {
		case "connect":
			c.connect()
		case "start":
			seed, err := strconv.ParseInt(argument, 10, 64)
			check(err)
			c.start(rand.New(rand.NewSource(seed)))
		case "mark":
			fmt.Print(c.tally.endWindow())
		case "stop":
			c.running.Store(false)
			c.sources.Wait()
			c.tally.awaitAllRecords()
		default:
			panic("unknown command " + command)
		}
	}
}

// connect starts the clients. Each producer writes to each partition, so that no trial creates files or producer state.
func (c *crowd) connect() {
	for range c.Producers {
		p := newProducer(c)
		p.writeBatches(0, c.Partitions)
		c.producers = append(c.producers, p)
	}
	for range c.Groups {
		for member := range c.Members {
			go newConsumer(c, member*c.Partitions/c.Members, (member+1)*c.Partitions/c.Members).run()
		}
	}
	c.tally.awaitAllRecords()
}

func (c *crowd) start(random *rand.Rand) {
	c.running.Store(true)
	if c.RecordsPerS > 0 {
		c.sources.Go(func() { c.createAtRate(random) })
		return
	}
	for _, p := range c.producers {
		own := rand.New(rand.NewSource(random.Int63()))
		c.sources.Go(func() {
			for c.running.Load() {
				p.writeBatches(own.Intn(c.Partitions), c.BatchesPerRequest)
			}
		})
	}
}

// createAtRate gives records to random producers at random instants. It never waits for the broker.
func (c *crowd) createAtRate(random *rand.Rand) {
	for due := now(); c.running.Load(); time.Sleep(due - now()) {
		select {
		case c.producers[random.Intn(c.Producers)].queue <- c.newRecord(random.Intn(c.Partitions)):
		default:
			panic("the queue of a producer is full: the broker is far too slow for this load")
		}
		due += time.Duration(random.ExpFloat64() / c.RecordsPerS * float64(time.Second))
	}
}

func (c *crowd) newRecord(partition int) record {
	c.tally.countCreated()
	return record{partition: int32(partition), created: now()}
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
