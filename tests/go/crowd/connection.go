package main

import (
	"bufio"
	"encoding/binary"
	"io"
	"net"
	"slices"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var formatter = kmsg.NewRequestFormatter(kmsg.FormatterClientID("crowd"))

// A connection exchanges messages with the node. One goroutine may send while another receives.
type connection struct {
	socket         net.Conn
	reader         *bufio.Reader
	sent, received int32  // The correlation ids of the last request and of the last response.
	output, input  []byte // The buffers of these two messages, which the next ones overwrite.
}

func dial(address string) *connection {
	socket, err := net.DialTimeout("tcp", address, waitMax)
	check(err)
	c := &connection{socket: socket, reader: bufio.NewReaderSize(socket, 1<<16)}
	c.send(&kmsg.ApiVersionsRequest{})
	c.receive(&kmsg.ApiVersionsResponse{})
	return c
}

func (c *connection) send(request kmsg.Request) {
	c.sent++
	c.output = formatter.AppendRequest(c.output[:0], request, c.sent)
	_, err := c.socket.Write(c.output)
	check(err)
}

// receive fills the response, whose version must be set.
func (c *connection) receive(response kmsg.Response) {
	size := binary.BigEndian.Uint32(c.read(4))
	frame := kbin.Reader{Src: c.read(int(size))}
	c.received++
	if frame.Int32() != c.received {
		panic("a response has the wrong correlation id")
	}
	if response.IsFlexible() {
		kmsg.SkipTags(&frame)
	}
	check(response.ReadFrom(frame.Src))
}

func (c *connection) read(size int) []byte {
	c.input = slices.Grow(c.input[:0], size)[:size]
	_, err := io.ReadFull(c.reader, c.input)
	check(err)
	return c.input
}

type topic struct {
	name         string
	id           [16]byte
	leaderEpochs map[int32]int32 // By partition.
}

func describeTopic(address, name string) topic {
	c := dial(address)
	defer c.socket.Close()
	response := kmsg.MetadataResponse{Version: 12}
	c.send(&kmsg.MetadataRequest{Version: response.Version, Topics: []kmsg.MetadataRequestTopic{{Topic: &name}}})
	c.receive(&response)
	checkCode(response.Topics[0].ErrorCode)
	described := topic{name: name, id: response.Topics[0].TopicID, leaderEpochs: map[int32]int32{}}
	for _, partition := range response.Topics[0].Partitions {
		described.leaderEpochs[partition.Partition] = partition.LeaderEpoch
	}
	return described
}

func checkCode(code int16) { check(kerr.ErrorForCode(code)) }
