// This program runs one kfake broker, prints its address, and ends with its input.
package main

import (
	"fmt"
	"io"
	"log"
	"os"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

func main() {
	// From version 5 on, the response to CreateTopics has settings, and the Java client cannot read those of kfake.
	versions := kversion.Tip()
	versions.SetMaxKeyVersion(int16(kmsg.CreateTopics), 4)
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.MaxVersions(versions))
	if err != nil {
		log.Fatal(err)
	}
	defer cluster.Close()
	fmt.Println(cluster.ListenAddrs()[0])
	io.Copy(io.Discard, os.Stdin)
}
