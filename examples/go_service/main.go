// A service that uses Consul's Go client with rostra. It registers itself as "stock", serves the value of the key stock/items, and
// keeps calling the service "storefront". The client takes the agent's address and the token from the file of "rostra grant".
package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"net"
	"net/http"
	"os/signal"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/consul/api"
)

const (
	name  = "stock"
	port  = 8081
	peer  = "storefront"
	key   = name + "/items"
	drain = 5 * time.Second // longer than the callers keep their list of instances
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	client, err := api.NewClient(api.DefaultConfig())
	if err != nil {
		log.Fatal(err)
	}

	items := watch(ctx, func(options *api.QueryOptions) (string, *api.QueryMeta, error) {
		pair, meta, err := client.KV().Get(key, options)
		if pair == nil {
			return "nothing", meta, err
		}
		return string(pair.Value), meta, err
	})
	instances := watch(ctx, func(options *api.QueryOptions) ([]*api.ServiceEntry, *api.QueryMeta, error) {
		return client.Health().Service(peer, "", true, options)
	})
	if ctx.Err() != nil {
		return
	}

	listener, err := net.Listen("tcp", fmt.Sprintf(":%d", port))
	if err != nil {
		log.Fatal(err)
	}
	server := &http.Server{
		Handler:           http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, *items.Load()) }),
		ReadHeaderTimeout: 5 * time.Second,
	}
	var running sync.WaitGroup
	running.Go(func() { server.Serve(listener) })

	// Without an address, the instance has that of its node.
	err = client.Agent().ServiceRegister(&api.AgentServiceRegistration{
		Name:  name,
		Port:  port,
		Check: &api.AgentServiceCheck{HTTP: fmt.Sprintf("http://127.0.0.1:%d/", port), Interval: "2s", DeregisterCriticalServiceAfter: "1h"},
	})
	if err != nil {
		log.Fatal(err)
	}
	keepCalling(ctx, instances)

	// Deregister first, and serve until the callers have noticed it.
	if err := client.Agent().ServiceDeregister(name); err != nil {
		log.Print(err)
	}
	time.Sleep(drain)
	server.Shutdown(context.Background())
	running.Wait()
}

// watch waits for the first result of a query, and then keeps it up to date with blocking queries. After an error, the last result stays.
// Stale reads also work while the cluster has no leader.
func watch[T any](ctx context.Context, query func(*api.QueryOptions) (T, *api.QueryMeta, error)) *atomic.Pointer[T] {
	var current atomic.Pointer[T]
	var index uint64
	update := func() {
		result, meta, err := query((&api.QueryOptions{AllowStale: true, WaitIndex: index}).WithContext(ctx))
		if err == nil {
			current.Store(&result)
			index = meta.LastIndex
		} else if ctx.Err() == nil {
			log.Printf("query failed: %v", err)
			time.Sleep(time.Second)
		}
	}
	for current.Load() == nil && ctx.Err() == nil {
		update()
	}
	go func() {
		for ctx.Err() == nil {
			update()
		}
	}()
	return &current
}

// keepCalling calls the peer ten times a second, from when its first instance is healthy. It logs each failure and each new response.
func keepCalling(ctx context.Context, instances *atomic.Pointer[[]*api.ServiceEntry]) {
	var calls, failures int
	var last string
	for ticks := time.Tick(100 * time.Millisecond); ctx.Err() == nil; <-ticks {
		healthy := *instances.Load()
		if calls == 0 && len(healthy) == 0 {
			continue
		}
		calls++
		if response, err := call(healthy); err != nil {
			failures++
			log.Printf("call failed: %v", err)
		} else if response != last {
			last = response
			log.Printf("%s responds: %s", peer, response)
		}
	}
	log.Printf("%d calls, %d failed", calls, failures)
}

func call(healthy []*api.ServiceEntry) (string, error) {
	if len(healthy) == 0 {
		return "", fmt.Errorf("%s has no healthy instance", peer)
	}
	instance := healthy[rand.N(len(healthy))]
	host := cmp.Or(instance.Service.Address, instance.Node.Address)
	response, err := (&http.Client{Timeout: 30 * time.Second}).Get("http://" + net.JoinHostPort(host, strconv.Itoa(instance.Service.Port)))
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%s: %s", host, response.Status)
	}
	body, err := io.ReadAll(response.Body)
	return strings.TrimSpace(string(body)), err
}
