// Package odradektest gives a test a real Kafka-compatible broker, or a cluster, of its own.
//
//	kafka := odradektest.Start(t, odradektest.Options{Topics: []string{"orders:3"}})
//	client, err := kgo.NewClient(kgo.SeedBrokers(kafka.Brokers...))
//
// It runs the program in the variable ODRADEK_EXECUTABLE, or else the command in the project's file .odradek-command,
// or else odradek. All brokers end with the test process, however that ends. Everything here is safe for parallel
// tests, and starts no goroutine.
package odradektest

import (
	"net/url"
	"os"
	"strconv"
	"strings"
	"testing"
)

// Options describes a cluster. The zero value is one broker without topics.
type Options struct {
	// Nodes is the number of brokers. Their ids begin with 1.
	Nodes int
	// Settings has settings of the brokers, with Kafka's names.
	Settings map[string]string
	// Topics has the topics to create, each as NAME[:PARTITIONS[:REPLICAS[:CLEANUP_POLICY]]].
	Topics []string
	// Registry also starts a schema registry.
	Registry bool
}

// Cluster is one or more running brokers.
type Cluster struct {
	// Brokers has the HOST:PORT of each node, in the order of their ids.
	Brokers []string
	// BootstrapServers has the same addresses, separated by commas.
	BootstrapServers string
	// RegistryURL is the address of the schema registry, if Options.Registry was set.
	RegistryURL string

	harness *harness
	handle  string // It names this cluster in requests.
}

// Start starts a cluster that ends with the test. If the test fails, its log gets the warnings and the report.
func Start(t testing.TB, options Options) *Cluster {
	t.Helper()
	cluster, err := New(options)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		t.Helper()
		if t.Failed() {
			if warnings, _ := cluster.Warnings(); warnings != "" {
				t.Log(warnings)
			}
			if report, _ := cluster.Report(); report != "" {
				t.Log(report)
			}
		}
		if err := cluster.Close(); err != nil {
			t.Error(err)
		}
	})
	return cluster
}

// New starts a cluster that runs until Close, or until the process ends. Use it in TestMain. The brokers get the
// current environment and directory.
func New(options Options) (*Cluster, error) {
	directory, err := os.Getwd()
	if err != nil {
		return nil, err
	}
	fields := url.Values{"topic": options.Topics, "directory": {directory}, "env": os.Environ()}
	if options.Nodes != 0 {
		fields.Set("nodes", strconv.Itoa(options.Nodes))
	}
	if options.Registry {
		fields.Set("registry", "1")
	}
	for name, value := range options.Settings {
		fields.Add("setting", name+"="+value)
	}
	harness, response, err := startCluster(fields)
	if err != nil {
		return nil, err
	}
	servers := response.Get("bootstrap_servers")
	return &Cluster{
		Brokers:          strings.Split(servers, ","),
		BootstrapServers: servers,
		RegistryURL:      response.Get("registry_url"),
		harness:          harness,
		handle:           response.Get("cluster"),
	}, nil
}

// Close ends the brokers and removes their data. It fails if a broker had ended by itself. Further calls do nothing.
func (c *Cluster) Close() error {
	_, err := c.request("close", url.Values{})
	return err
}

// Warnings returns what the brokers have logged, or "".
func (c *Cluster) Warnings() (string, error) {
	response, err := c.request("warnings", url.Values{})
	return response.Get("text"), err
}

// Report returns the trouble that clients have had since the start or the last Reset, or "".
func (c *Cluster) Report() (string, error) {
	response, err := c.request("report", url.Values{})
	return response.Get("text"), err
}

// Clean applies retention and compaction to a topic now, as if the time after had passed, such as "8d" or "0s".
func (c *Cluster) Clean(topic, after string) error {
	_, err := c.request("clean", url.Values{"topic": {topic}, "after": {after}})
	return err
}

// Reset returns the brokers and the registry to their state after the start, at the same addresses.
func (c *Cluster) Reset() error {
	_, err := c.request("reset", url.Values{})
	return err
}

// StopNode stops a broker in an orderly way.
func (c *Cluster) StopNode(id int) error { return c.actOnNode("stop-node", id) }

// KillNode ends a broker at once, like a crash.
func (c *Cluster) KillNode(id int) error { return c.actOnNode("kill-node", id) }

// RestartNode starts a broker again with its port and its data, after stopping it if it runs. It waits until the broker
// is ready, unless no majority of the nodes runs.
func (c *Cluster) RestartNode(id int) error { return c.actOnNode("restart-node", id) }

// AddFault makes requests fail. The description has the arguments of the command "odradek fault add", such as
// "error --api Produce --error NOT_ENOUGH_REPLICAS --times 3".
func (c *Cluster) AddFault(description string) (*Fault, error) {
	response, err := c.request("add-fault", url.Values{"description": {description}})
	if err != nil {
		return nil, err
	}
	return &Fault{cluster: c, id: response.Get("fault")}, nil
}

func (c *Cluster) actOnNode(verb string, id int) error {
	_, err := c.request(verb, url.Values{"node": {strconv.Itoa(id)}})
	return err
}

func (c *Cluster) request(verb string, fields url.Values) (url.Values, error) {
	fields.Set("cluster", c.handle)
	return c.harness.request(verb, fields)
}

// Fault is a fault that AddFault has added.
type Fault struct {
	cluster *Cluster
	id      string
}

// Hits returns the number of requests that the fault has affected, also after Remove.
func (f *Fault) Hits() (int, error) {
	response, err := f.cluster.request("count-hits", url.Values{"fault": {f.id}})
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(response.Get("hits"))
}

// Remove ends the fault.
func (f *Fault) Remove() error {
	_, err := f.cluster.request("remove-fault", url.Values{"fault": {f.id}})
	return err
}
