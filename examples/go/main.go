// Registers, finds and watches a service, or watches a key. docs/guides/use/grpc.md shows how to build it.
//
//	discover register NAME PORT | find NAME | watch NAME | key KEY
//
// It reads CONSUL_GRPC_ADDR and CONSUL_HTTP_TOKEN. With CONSUL_CACERT, it uses TLS.
package main

import (
	"cmp"
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"example.com/discover/rostrav1"
)

//go:generate sh generate.sh

func main() {
	log.SetFlags(0)
	conn, args := connect(), os.Args[1:]
	defer conn.Close()
	ctx := metadata.AppendToOutgoingContext(context.Background(), "x-consul-token", os.Getenv("CONSUL_HTTP_TOKEN"))
	short, cancel := context.WithTimeout(ctx, 30*time.Second) // for single calls; a watch has no deadline
	defer cancel()
	switch {
	case len(args) == 3 && args[0] == "register":
		port, err := strconv.ParseUint(args[2], 10, 16)
		must(err)
		service := &rostrav1.Service{Id: args[1] + "-" + args[2], Name: args[1], Port: uint32(port)}
		response, err := rostrav1.NewAgentServiceClient(conn).RegisterService(short, &rostrav1.RegisterServiceRequest{Service: service})
		must(err)
		fmt.Println("registered", response.ServiceId)
	case len(args) == 2 && args[0] == "find":
		show(args[1], find(short, conn, args[1]))
	case len(args) == 2 && args[0] == "watch":
		keepOpen(func() error { return watchService(ctx, conn, args[1]) })
	case len(args) == 2 && args[0] == "key":
		request := &rostrav1.WatchKeysRequest{Key: []byte(args[1])}
		keepOpen(func() error { return watchKey(ctx, conn, request) })
	default:
		log.Fatal("usage: discover register NAME PORT | find NAME | watch NAME | key KEY")
	}
}

func connect() *grpc.ClientConn {
	address := cmp.Or(os.Getenv("CONSUL_GRPC_ADDR"), "127.0.0.1:8502")
	security := insecure.NewCredentials()
	if caFile := os.Getenv("CONSUL_CACERT"); caFile != "" {
		tls, err := credentials.NewClientTLSFromFile(caFile, os.Getenv("CONSUL_TLS_SERVER_NAME"))
		must(err)
		security = tls
	}
	// Without pings, a watch on a frozen or unreachable agent never fails.
	pings := grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 5 * time.Second})
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(security), pings)
	must(err)
	return conn
}

// find reads the list in pages, so that it may have any length.
func find(ctx context.Context, conn *grpc.ClientConn, name string) (instances []*rostrav1.ServiceInstance) {
	request := &rostrav1.ListServiceInstancesRequest{Service: name, PassingOnly: true, WithoutCheckOutputs: true, Paged: true}
	for {
		page, err := rostrav1.NewCatalogServiceClient(conn).ListServiceInstances(ctx, request)
		must(err)
		instances = append(instances, page.Instances...)
		if page.Next == "" {
			return instances
		}
		request.After = page.Next
	}
}

func watchService(ctx context.Context, conn *grpc.ClientConn, name string) error {
	request := &rostrav1.WatchServiceInstancesRequest{Service: name, PassingOnly: true, WithoutCheckOutputs: true, InParts: true}
	stream, err := rostrav1.NewCatalogServiceClient(conn).WatchServiceInstances(ctx, request)
	if err != nil {
		return err
	}
	var instances []*rostrav1.ServiceInstance
	for {
		message, err := stream.Recv()
		if err != nil {
			return err
		}
		instances = append(instances, message.Instances...)
		if !message.More { // the list is complete
			show(name, instances)
			instances = nil
		}
	}
}

// watchKey stores its position in the request, so that the next call resumes there.
func watchKey(ctx context.Context, conn *grpc.ClientConn, request *rostrav1.WatchKeysRequest) error {
	stream, err := rostrav1.NewKeyValueServiceClient(conn).WatchKeys(ctx, request)
	if err != nil {
		return err
	}
	for {
		message, err := stream.Recv()
		if err != nil {
			return err
		}
		request.After = message.Position
		if len(message.Changed) == 0 {
			fmt.Printf("%s does not exist\n", request.Key)
		}
		for _, record := range message.Changed {
			fmt.Printf("%s = %s\n", record.Key, record.Value)
		}
	}
}

// keepOpen restarts a watch while the agent is unavailable or busy. Other errors, such as a deleted token, exit the program.
func keepOpen(watch func() error) {
	for {
		err := watch()
		if code := status.Code(err); code != codes.Unavailable && code != codes.ResourceExhausted && code != codes.Internal {
			log.Fatal(err)
		}
		fmt.Println("trying again:", status.Convert(err).Message())
		time.Sleep(time.Second)
	}
}

func show(name string, instances []*rostrav1.ServiceInstance) {
	fmt.Print(name, ":")
	for _, instance := range instances {
		address := instance.Service.Address
		if address == "" {
			address = instance.Node.Address
		}
		fmt.Printf(" %s:%d", address, instance.Service.Port)
	}
	fmt.Println()
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
