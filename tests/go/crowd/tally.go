package main

import (
	"fmt"
	"slices"
	"sync"
	"time"
)

const waitMax = 2 * time.Minute

var programStart = time.Now()

// now reads the monotonic clock.
func now() time.Duration { return time.Since(programStart) }

// A window is the time between two commands "mark".
type window struct {
	began   time.Duration
	created int
	// The time from the creation of a record until a consumer had it, once for each group.
	// In a load without consumers, it is the time until the acknowledgement.
	delays []time.Duration
}

// A tally counts the records of all clients, since the start of the program and in the present window.
type tally struct {
	sync.Mutex
	groups                          int // How often each record must be consumed.
	created, acknowledged, consumed int
	window                          window
}

func (t *tally) countCreated() {
	t.Lock()
	defer t.Unlock()
	t.created++
	t.window.created++
}

func (t *tally) countAcknowledged(records []record) {
	t.Lock()
	defer t.Unlock()
	t.acknowledged += len(records)
	if t.groups == 0 {
		for _, acknowledged := range records {
			t.window.delays = append(t.window.delays, now()-acknowledged.created)
		}
	}
}

func (t *tally) countConsumed(created time.Duration) {
	t.Lock()
	defer t.Unlock()
	t.consumed++
	t.window.delays = append(t.window.delays, now()-created)
}

// endWindow begins the next window as soon as the present one has a delay, and returns the response to "mark".
func (t *tally) endWindow() string {
	await("a record", t.locked(func() bool { return len(t.window.delays) > 0 }))
	t.Lock()
	defer t.Unlock()
	ended := t.window
	t.window = window{began: now()}
	slices.Sort(ended.delays)
	percentileMs := func(percent int) float64 { return ended.delays[len(ended.delays)*percent/100].Seconds() * 1000 }
	received := float64(len(ended.delays)) / float64(max(1, t.groups))
	seconds := (t.window.began - ended.began).Seconds()
	return fmt.Sprint(seconds, ended.created, received, percentileMs(50), percentileMs(99))
}

func (t *tally) awaitAllRecords() {
	await("the last acknowledgement", t.locked(func() bool { return t.acknowledged == t.created }))
	await("the last record", t.locked(func() bool { return t.consumed == t.created*t.groups }))
}

// locked returns a function that evaluates the condition under the lock.
func (t *tally) locked(condition func() bool) func() bool {
	return func() bool {
		t.Lock()
		defer t.Unlock()
		return condition()
	}
}

func await(awaited string, condition func() bool) {
	for deadline := now() + waitMax; !condition(); time.Sleep(5 * time.Millisecond) {
		if now() > deadline {
			panic("timed out waiting for " + awaited)
		}
	}
}
