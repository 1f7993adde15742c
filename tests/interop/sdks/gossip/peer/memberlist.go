package main

import (
	"fmt"
	"net"
	"time"

	"github.com/hashicorp/memberlist"
)

const leaveTimeout = 30 * time.Second

type memberlistPeer struct {
	pool *memberlist.Memberlist
}

func startMemberlist(settings *memberlist.Config) (peer, error) {
	pool, err := memberlist.Create(settings)
	if err != nil {
		return nil, err
	}
	return &memberlistPeer{pool: pool}, nil
}

func (p *memberlistPeer) handle(r request) (any, error) {
	switch r.Command {
	case "join":
		return p.pool.Join([]string{r.Address})
	case "leave":
		return nil, p.pool.Leave(leaveTimeout)
	case "members":
		members := map[string]member{}
		for _, node := range p.pool.Members() {
			members[node.Name] = member{Status: "alive"}
		}
		return members, nil
	case "ping":
		address, err := net.ResolveUDPAddr("udp", r.Address)
		if err != nil {
			return nil, err
		}
		return p.pool.Ping(r.Name, address)
	}
	return nil, fmt.Errorf("unknown command %q", r.Command)
}
