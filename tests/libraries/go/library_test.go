package orders

import (
	"context"
	"net"
	"net/http"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"example.com/service/internal/odradektest"
	"github.com/twmb/franz-go/pkg/kgo"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// produce writes a record to the topic "orders", and returns its offset.
func produce(t *testing.T, kafka *odradektest.Cluster) (int64, error) {
	client, err := kgo.NewClient(kgo.SeedBrokers(kafka.Brokers...), kgo.MetadataMinAge(50*time.Millisecond))
	check(t, err)
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	record, err := client.ProduceSync(ctx, &kgo.Record{Topic: "orders"}).First()
	return record.Offset, err
}

func expectOffset(t *testing.T, kafka *odradektest.Cluster, expected int64) {
	t.Helper()
	if offset, err := produce(t, kafka); err != nil || offset != expected {
		t.Fatalf("the record got the offset %d, and not %d: %v", offset, expected, err)
	}
}

func TestParallelTestsGetEmptyBrokers(t *testing.T) {
	for _, name := range []string{"first", "second", "third"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			settings := map[string]string{"of.passed.test": "1"}
			expectOffset(t, odradektest.Start(t, odradektest.Options{Topics: []string{"orders"}, Settings: settings}), 0)
		})
	}
}

func TestAClusterKeepsItsRecordsThroughTheLossOfNodes(t *testing.T) {
	kafka := odradektest.Start(t, odradektest.Options{Nodes: 3, Topics: []string{"orders:1:3"}})
	expectOffset(t, kafka, 0)
	check(t, kafka.StopNode(2))
	if _, err := net.Dial("tcp", kafka.Brokers[1]); err == nil {
		t.Fatal("the stopped node accepts connections")
	}
	check(t, kafka.RestartNode(2))
	check(t, kafka.KillNode(3))
	expectOffset(t, kafka, 1)
}

func TestAFaultRejectsRecordsUntilItIsRemoved(t *testing.T) {
	kafka := odradektest.Start(t, odradektest.Options{Topics: []string{"orders"}})
	fault, err := kafka.AddFault("error --api Produce --error INVALID_RECORD")
	check(t, err)
	if _, err := produce(t, kafka); err == nil || !strings.Contains(err.Error(), "INVALID_RECORD") {
		t.Fatal("the record was not rejected: ", err)
	}
	check(t, fault.Remove())
	expectOffset(t, kafka, 0)
	if hits, err := fault.Hits(); hits != 1 {
		t.Fatal(hits, err)
	}
	check(t, kafka.Clean("orders", "8d"))
	expectOffset(t, kafka, 1)
	check(t, kafka.Reset())
	expectOffset(t, kafka, 0)
	if report, err := kafka.Report(); report != "" || err != nil {
		t.Fatal(report, err)
	}
}

func TestABrokerHasTheCurrentDirectoryAndEnvironment(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("TMPDIR", t.TempDir())
	odradektest.Start(t, odradektest.Options{Settings: map[string]string{"log.dirs": "a folder & more"}})
	_, err := os.Stat("a folder & more/meta.properties")
	check(t, err)
	if files, _ := os.ReadDir(os.Getenv("TMPDIR")); len(files) != 1 {
		t.Fatal("TMPDIR has ", files)
	}
}

func TestTheLibraryHasNoGoroutine(t *testing.T) {
	odradektest.Start(t, odradektest.Options{})
	stacks := make([]byte, 1<<20)
	if all := string(stacks[:runtime.Stack(stacks, true)]); strings.Contains(all, "odradektest.") {
		t.Fatal(all)
	}
}

func TestAHarnessThatHasEndedBetweenTwoTestsIsReplaced(t *testing.T) {
	first, err := odradektest.New(odradektest.Options{})
	check(t, err)
	check(t, first.Close())
	launcher := childOf(t, strconv.Itoa(os.Getpid()))
	check(t, exec.Command("sh", "-c", "kill -9 "+childOf(t, launcher)).Run())
	odradektest.Start(t, odradektest.Options{})
}

// childOf returns the id of the only child of a process.
func childOf(t *testing.T, pid string) string {
	output, err := exec.Command("pgrep", "-P", pid).Output()
	check(t, err)
	return strings.TrimSpace(string(output))
}

// The process ends without Close.
func TestNewGivesARegistry(t *testing.T) {
	kafka, err := odradektest.New(odradektest.Options{Registry: true})
	check(t, err)
	response, err := http.Get(kafka.RegistryURL + "/subjects")
	check(t, err)
	if response.StatusCode != http.StatusOK {
		t.Fatal(response.Status)
	}
}

func TestFailsOnPurpose(t *testing.T) {
	odradektest.Start(t, odradektest.Options{Settings: map[string]string{"of.failed.test": "1"}})
	t.Fatal("on purpose")
}
