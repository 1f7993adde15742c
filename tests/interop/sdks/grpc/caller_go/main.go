// The xDS caller for grpc-go. tests/process/xds/caller.py describes its commands.
//
// With BACKEND_CA_FILE, it uses TLS to the backends.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"log"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	_ "google.golang.org/grpc/xds"
)

const (
	limit = 20 * time.Second
	pause = 10 * time.Millisecond
)

// textCodec sends and receives strings, without protobuf.
type textCodec struct{}

func (textCodec) Name() string { return "proto" }

func (textCodec) Marshal(text any) ([]byte, error) { return []byte(text.(string)), nil }

func (textCodec) Unmarshal(data []byte, text any) error {
	*text.(*string) = string(data)
	return nil
}

// tally counts the responses of each backend, and the errors.
type tally struct {
	mutex   sync.Mutex
	Answers map[string]int `json:"answers"`
	Errors  map[string]int `json:"errors"`
}

func newTally() *tally {
	return &tally{Answers: map[string]int{}, Errors: map[string]int{}}
}

func (t *tally) add(backend string, err error) {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	if err != nil {
		failure := status.Convert(err)
		t.Errors[fmt.Sprintf("%s: %s", strings.ToUpper(failure.Code().String()), failure.Message())]++
		return
	}
	t.Answers[backend]++
}

func (t *tally) backends() []string {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	return slices.AppendSeq([]string{}, maps.Keys(t.Answers))
}

type caller struct {
	channels map[string]*grpc.ClientConn
	load     *tally
	stopLoad chan struct{}
	held     chan string
}

func main() {
	c := caller{channels: map[string]*grpc.ClientConn{}, stopLoad: make(chan struct{}), held: make(chan string)}
	output := json.NewEncoder(os.Stdout)
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		words := strings.Fields(input.Text())
		if err := output.Encode(c.run(words[0], words[1:])); err != nil {
			log.Fatal(err)
		}
	}
}

func (c *caller) run(command string, args []string) any {
	switch command {
	case "call":
		result := newTally()
		for range must(strconv.Atoi(args[1])) {
			result.add(call(c.channel(args[0]), "Who"))
		}
		return result
	case "load":
		c.load = newTally()
		go c.callUntilStopped(c.channel(args[0]))
	case "reached":
		return c.load.backends()
	case "stop":
		c.stopLoad <- struct{}{}
		return c.load
	case "hold":
		channel := c.channel(args[0])
		go func() { c.held <- must(call(channel, "Hold")) }()
	case "held":
		return <-c.held
	case "wait":
		return must(call(c.channel(args[0]), "Who", grpc.WaitForReady(true)))
	case "until":
		return callUntil(c.channel(args[0]), args[1]).Seconds()
	default:
		log.Fatalf("unknown command %q", command)
	}
	return nil
}

func (c *caller) channel(name string) *grpc.ClientConn {
	if c.channels[name] == nil {
		security := insecure.NewCredentials()
		if caFile := os.Getenv("BACKEND_CA_FILE"); caFile != "" {
			security = must(credentials.NewClientTLSFromFile(caFile, ""))
		}
		c.channels[name] = must(grpc.NewClient("xds:///"+name, grpc.WithTransportCredentials(security)))
	}
	return c.channels[name]
}

func (c *caller) callUntilStopped(channel *grpc.ClientConn) {
	for {
		c.load.add(call(channel, "Who"))
		select {
		case <-c.stopLoad:
			return
		case <-time.After(pause):
		}
	}
}

func callUntil(channel *grpc.ClientConn, backend string) time.Duration {
	started := time.Now()
	for must(call(channel, "Who")) != backend {
		if time.Since(started) > limit {
			log.Fatalf("no response from %s", backend)
		}
		time.Sleep(pause)
	}
	return time.Since(started)
}

func call(channel *grpc.ClientConn, method string, options ...grpc.CallOption) (backend string, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	err = channel.Invoke(ctx, "/test.Backend/"+method, "", &backend, append(options, grpc.ForceCodec(textCodec{}))...)
	return backend, err
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
