// Command program registers instances with the sd/consul package of go-kit, and prints each change that its Instancer reports.
//
// CONSUL_HTTP_ADDR and CONSUL_HTTP_TOKEN name the agent.
package main

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strconv"

	"github.com/go-kit/kit/sd"
	"github.com/go-kit/kit/sd/consul"
	"github.com/go-kit/log"
	"github.com/hashicorp/consul/api"
)

const (
	service = "kit"
	host    = "127.0.0.1"
)

func main() {
	if err := run(log.NewLogfmtLogger(os.Stderr)); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(logger log.Logger) error {
	agent, err := api.NewClient(api.DefaultConfig())
	if err != nil {
		return err
	}
	client := consul.NewClient(agent)
	health := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer health.Close()

	events := make(chan sd.Event, 64)
	instancer := consul.NewInstancer(client, logger, service, []string{"v1", "blue"}, true)
	defer instancer.Stop()
	instancer.Register(events)

	httpCheck := &api.AgentServiceCheck{HTTP: health.URL, Interval: "1s"}
	ttlCheck := &api.AgentServiceCheck{TTL: "600s"}
	probed := consul.NewRegistrar(client, instance(8001, httpCheck, "v1", "blue"), logger)
	beating := consul.NewRegistrar(client, instance(8002, ttlCheck, "v1", "blue"), logger)
	otherTag := consul.NewRegistrar(client, instance(8003, nil, "v1", "green"), logger)

	otherTag.Register()
	probed.Register()
	beating.Register()
	if err := await(events, "HTTP check passes", 8001); err != nil {
		return err
	}
	if err := agent.Agent().UpdateTTL("service:kit-8002", "", api.HealthPassing); err != nil {
		return err
	}
	if err := await(events, "heartbeat", 8001, 8002); err != nil {
		return err
	}
	probed.Deregister()
	if err := await(events, "deregistration", 8002); err != nil {
		return err
	}
	if err := agent.Agent().UpdateTTL("service:kit-8002", "", api.HealthCritical); err != nil {
		return err
	}
	return await(events, "failure")
}

func instance(port int, check *api.AgentServiceCheck, tags ...string) *api.AgentServiceRegistration {
	id := fmt.Sprintf("%s-%d", service, port)
	return &api.AgentServiceRegistration{ID: id, Name: service, Address: host, Port: port, Tags: tags, Check: check}
}

// await reads events until one has exactly the instances with these ports, and then prints the step.
func await(events <-chan sd.Event, step string, ports ...int) error {
	var expected []string
	for _, port := range ports {
		expected = append(expected, net.JoinHostPort(host, strconv.Itoa(port)))
	}
	for {
		event := <-events
		if event.Err != nil {
			return fmt.Errorf("%s: %w", step, event.Err)
		}
		if slices.Equal(slices.Sorted(slices.Values(event.Instances)), expected) {
			fmt.Println(step)
			return nil
		}
	}
}
