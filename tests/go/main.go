// The Go clients as workers of ../compat, in the protocol of ../compat/workers/worker.py:
//
//	worker PROGRAM SERVERS [NAME=VALUE]...
//
// The command create_topic calls the method CreateTopic of the program.  A method reports an error by a panic.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"reflect"
	"strings"
)

var ctx = context.Background()

// Command has the arguments of all commands.
type Command struct {
	Do, Topic, Group, Name, Value, Compression, Isolation, Sink string
	Partition, Partitions, Total                                int32
	Before, Offset, Timestamp                                   int64
	Since                                                       *int64
	Count                                                       int
	Commit, Latest                                              bool
	SessionMs                                                   int     `json:"session_ms"`
	TimeoutMs                                                   int     `json:"timeout_ms"`
	PauseS                                                      float64 `json:"pause_s"`
	Configs                                                     map[string]*string
	Records                                                     []Record
	Offsets                                                     [][2]int64
	Values                                                      []string
	Login                                                       *Login
}

// Site is what the test chose for all clients of this worker.  Properties are for members of groups.
type Site struct {
	servers    []string
	properties map[string]string
}

func main() {
	if run := map[string]func([]string, []string){"queue": work, "queue_load": measureQueue}[os.Args[1]]; run != nil {
		run(strings.Split(os.Args[2], ","), os.Args[3:])
		return
	}
	name, site := os.Args[1], Site{strings.Split(os.Args[2], ","), map[string]string{}}
	for _, pair := range os.Args[3:] {
		property, value, _ := strings.Cut(pair, "=")
		site.properties[property] = value
	}
	if name == "logging_in" { // The servers come with each command, and the library is named in their place.
		name = os.Args[2]
	}
	program := map[string]any{
		"franz-go":     &Franz{Site: site},
		"sarama":       &Sarama{Site: site},
		"kafka-go":     &KafkaGo{Site: site},
		"txn_franz-go": &FranzTransactor{Franz: Franz{Site: site}},
		"txn_sarama":   &SaramaTransactor{Sarama: Sarama{Site: site}},
	}[name]
	commands, answers := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for commands.More() {
		var command Command
		check(commands.Decode(&command))
		check(answers.Encode(answer(program, command)))
	}
}

func answer(program any, command Command) (response map[string]any) {
	defer func() {
		if failure := recover(); failure != nil {
			response = map[string]any{"failed": fmt.Sprint(failure)}
		}
	}()
	name := ""
	for word := range strings.SplitSeq(command.Do, "_") {
		name += strings.ToUpper(word[:1]) + word[1:]
	}
	method := reflect.ValueOf(program).MethodByName(name)
	if !method.IsValid() {
		panic("no command is named " + command.Do)
	}
	for _, result := range method.Call([]reflect.Value{reflect.ValueOf(command)}) {
		return map[string]any{"ok": result.Interface()}
	}
	return map[string]any{"ok": nil}
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

// offsetOrNull is null for the -1 with which a broker says that no record is so late.
func offsetOrNull(offset int64) *int64 {
	if offset < 0 {
		return nil
	}
	return &offset
}
