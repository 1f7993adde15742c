// Command peer is one member of a gossip pool, built on Serf or on bare memberlist.
//
//	peer serf|memberlist CONFIG
//
// CONFIG is a JSON object with fields of memberlist.Config, and under "Serf" those of serf.Config.
// The peer reads one JSON request per line from standard input, and writes one JSON response for each.
package main

import (
	"encoding/json"
	"errors"
	"io"
	"log"
	"os"

	"github.com/hashicorp/memberlist"
	"github.com/hashicorp/serf/serf"
)

type config struct {
	*memberlist.Config
	Serf *serf.Config
}

type request struct {
	Command string
	Address string
	Name    string
	Payload []byte
	Key     string
	Tags    map[string]string
	Query   serf.QueryParam
}

type response struct {
	Result any
	Error  string
}

type member struct {
	Status string
	Tags   map[string]string
}

type peer interface {
	handle(request) (any, error)
}

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: peer serf|memberlist CONFIG")
	}
	running, err := start(os.Args[1], os.Args[2])
	if err != nil {
		log.Fatal(err)
	}
	if err := serve(running); !errors.Is(err, io.EOF) {
		log.Fatal(err)
	}
}

func start(library, options string) (peer, error) {
	settings := config{Config: memberlist.DefaultLANConfig(), Serf: serf.DefaultConfig()}
	if err := json.Unmarshal([]byte(options), &settings); err != nil {
		return nil, err
	}
	if library == "memberlist" {
		return startMemberlist(settings.Config)
	}
	settings.Serf.NodeName = settings.Name
	settings.Serf.MemberlistConfig = settings.Config
	return startSerf(settings.Serf)
}

func serve(running peer) error {
	requests, responses := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for {
		var next request
		if err := requests.Decode(&next); err != nil {
			return err
		}
		result, err := running.handle(next)
		reply := response{Result: result}
		if err != nil {
			reply.Error = err.Error()
		}
		if err := responses.Encode(reply); err != nil {
			return err
		}
	}
}
