package odradektest

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
)

var errHarnessEnded = errors.New(`odradek: the process "odradek harness" has ended; see its message on standard error`)

// harness is the process "odradek harness", which runs all brokers of this test process. It ends when its standard
// input does. The README of Odradek's libraries defines the protocol.
//
// It has no goroutine, which a check for leaks would report. The callers that wait for responses take turns to read.
type harness struct {
	command *exec.Cmd
	writing sync.Mutex
	input   io.Writer
	output  *bufio.Reader

	mutex     sync.Mutex // It guards the fields below.
	lineRead  *sync.Cond
	lastID    int
	responses map[string]url.Values // It has the id of each waiting request, with nil until the response arrives.
	isReading bool
	isEnded   bool
}

var shared struct {
	sync.Mutex
	harness *harness
}

// sharedHarness returns the harness of this process, and starts one if none is known to run.
func sharedHarness() (h *harness, isNew bool, err error) {
	shared.Lock()
	defer shared.Unlock()
	if shared.harness != nil && !shared.harness.hasEnded() {
		return shared.harness, false, nil
	}
	command, advice, err := odradekCommand("harness", "--protocol", "1")
	if err != nil {
		return nil, false, fmt.Errorf("odradek cannot be started: %w", err)
	}
	if shared.harness, err = startHarness(command); err != nil {
		return nil, false, fmt.Errorf("odradek cannot be started: %w\n%s", err, advice)
	}
	return shared.harness, true, nil
}

// startCluster sends the request "start". Only a request reveals that a harness has ended, so an earlier harness is
// then replaced.
func startCluster(fields url.Values) (*harness, url.Values, error) {
	for attempt := 1; ; attempt++ {
		h, isNew, err := sharedHarness()
		if err != nil {
			return nil, nil, err
		}
		fields["harness-env"] = h.command.Env // It is empty unless the command is pinned.
		response, err := h.request("start", fields)
		if !errors.Is(err, errHarnessEnded) || isNew || attempt == 2 {
			return h, response, err
		}
	}
}

func startHarness(command *exec.Cmd) (*harness, error) {
	command.Stderr = os.Stderr
	input, err := command.StdinPipe()
	if err != nil {
		return nil, err
	}
	output, err := command.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := command.Start(); err != nil {
		return nil, err
	}
	h := &harness{command: command, input: input, output: bufio.NewReader(output), responses: map[string]url.Values{}}
	h.lineRead = sync.NewCond(&h.mutex)
	return h, nil
}

// request sends a request and waits for its response.
func (h *harness) request(verb string, fields url.Values) (url.Values, error) {
	h.mutex.Lock()
	h.lastID++
	id := strconv.Itoa(h.lastID)
	h.responses[id] = nil
	h.mutex.Unlock()

	fields.Set("id", id)
	fields.Set("verb", verb)
	h.writing.Lock()
	_, _ = io.WriteString(h.input, fields.Encode()+"\n") // If this fails, readLine sees the end of the process.
	h.writing.Unlock()

	response := h.awaitResponse(id)
	if response == nil {
		return nil, errHarnessEnded
	}
	if response.Has("error") {
		return nil, errors.New("odradek: " + response.Get("error"))
	}
	return response, nil
}

// awaitResponse returns the response with this id, or nil if the process has ended without it.
func (h *harness) awaitResponse(id string) url.Values {
	h.mutex.Lock()
	defer h.mutex.Unlock()
	defer delete(h.responses, id)
	for h.responses[id] == nil && !h.isEnded {
		if h.isReading {
			h.lineRead.Wait()
		} else {
			h.readLine()
		}
	}
	return h.responses[id]
}

// readLine stores the next response, and ignores a line of a wrapper. The caller holds the mutex, which is released
// during the read.
func (h *harness) readLine() {
	h.isReading = true
	h.mutex.Unlock()
	line, err := h.output.ReadString('\n')
	if err != nil {
		_ = h.command.Process.Kill() // A wrapper may have closed its output, and run on.
		_ = h.command.Wait()
	}
	h.mutex.Lock()
	h.isReading = false
	h.isEnded = err != nil
	response, _ := url.ParseQuery(strings.TrimSpace(line))
	if _, isAwaited := h.responses[response.Get("id")]; isAwaited && err == nil {
		h.responses[response.Get("id")] = response
	}
	h.lineRead.Broadcast()
}

func (h *harness) hasEnded() bool {
	h.mutex.Lock()
	defer h.mutex.Unlock()
	return h.isEnded
}
