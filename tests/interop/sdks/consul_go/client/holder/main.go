// Command holder contends for two locks and a semaphore below a key prefix, and prints when it believes that it holds each.
// tests/interop/locks runs it. CONSUL_HTTP_ADDR and CONSUL_HTTP_TOKEN select the agent.
package main

import (
	"fmt"
	"log"
	"os"
	"sync"
	"time"

	"github.com/hashicorp/consul/api"
)

func main() {
	prefix := os.Args[1]
	client := must(api.NewClient(api.DefaultConfig()))
	lock := must(client.LockKey(prefix + "/go-lock"))
	patient := must(client.LockOpts(&api.LockOptions{Key: prefix + "/go-lock-retries", MonitorRetries: 3}))
	semaphore := must(client.SemaphorePrefix(prefix+"/go-semaphore", 1))

	var contenders sync.WaitGroup
	contenders.Go(func() { holdOnce("go-lock", lock.Lock, lock.Unlock) })
	contenders.Go(func() { holdOnce("go-lock-retries", patient.Lock, patient.Unlock) })
	contenders.Go(func() { holdOnce("go-semaphore", semaphore.Acquire, semaphore.Release) })
	contenders.Wait()
}

// holdOnce retries until it holds, and returns when the library has reported the loss.
func holdOnce(kind string, acquire func(<-chan struct{}) (<-chan struct{}, error), release func() error) {
	lost, err := acquire(nil)
	for err != nil {
		log.Println(kind, err)
		time.Sleep(time.Second)
		lost, err = acquire(nil)
	}
	record(kind, "holds")
	<-lost
	record(kind, "stops")
	if err := release(); err != nil {
		log.Println(kind, err)
	}
}

func record(kind, event string) {
	fmt.Printf("%.6f %s %s\n", float64(time.Now().UnixMicro())/1e6, kind, event)
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
