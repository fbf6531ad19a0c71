package odradektest

import (
	"fmt"
	"net"
	"testing"
)

func isListening(address string) bool {
	connection, err := net.Dial("tcp", address)
	if err == nil {
		connection.Close()
	}
	return err == nil
}

func TestABrokerIsKilledAndRestarted(t *testing.T) {
	kafka := Start(t, Options{Topics: []string{"orders"}})
	if err := kafka.KillNode(1); err != nil || isListening(kafka.Brokers[0]) {
		t.Fatal("the broker is not killed: ", err)
	}
	if err := kafka.RestartNode(1); err != nil || !isListening(kafka.Brokers[0]) {
		t.Fatal("the broker is not restarted: ", err)
	}
}

func TestABrokerIsLeftRunning(t *testing.T) {
	kafka, err := New(Options{})
	if err != nil {
		t.Fatal(err)
	}
	fmt.Println("left running:", kafka.BootstrapServers)
}
