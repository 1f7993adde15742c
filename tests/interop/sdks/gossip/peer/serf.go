package main

import (
	"fmt"
	"slices"
	"sync"

	"github.com/hashicorp/serf/serf"
)

type serfPeer struct {
	pool *serf.Serf

	mutex      sync.Mutex
	userEvents []serf.UserEvent
}

func startSerf(settings *serf.Config) (peer, error) {
	events := make(chan serf.Event, 256)
	settings.EventCh = events
	pool, err := serf.Create(settings)
	if err != nil {
		return nil, err
	}
	p := &serfPeer{pool: pool}
	go p.record(events)
	return p, nil
}

func (p *serfPeer) record(events <-chan serf.Event) {
	for event := range events {
		if userEvent, ok := event.(serf.UserEvent); ok {
			p.mutex.Lock()
			p.userEvents = append(p.userEvents, userEvent)
			p.mutex.Unlock()
		}
	}
}

func (p *serfPeer) handle(r request) (any, error) {
	switch r.Command {
	case "join":
		return p.pool.Join([]string{r.Address}, false)
	case "leave":
		return nil, p.pool.Leave()
	case "members":
		return p.members(), nil
	case "set-tags":
		return nil, p.pool.SetTags(r.Tags)
	case "fire":
		return nil, p.pool.UserEvent(r.Name, r.Payload, false)
	case "events":
		p.mutex.Lock()
		defer p.mutex.Unlock()
		return slices.Clone(p.userEvents), nil
	case "query":
		return p.acknowledgements(r)
	case "has-coordinate":
		_, found := p.pool.GetCachedCoordinate(r.Name)
		return found, nil
	case "install-key":
		return p.pool.KeyManager().InstallKey(r.Key)
	case "use-key":
		return p.pool.KeyManager().UseKey(r.Key)
	case "remove-key":
		return p.pool.KeyManager().RemoveKey(r.Key)
	case "list-keys":
		return p.pool.KeyManager().ListKeys()
	}
	return nil, fmt.Errorf("unknown command %q", r.Command)
}

func (p *serfPeer) members() map[string]member {
	members := map[string]member{}
	for _, m := range p.pool.Members() {
		members[m.Name] = member{Status: m.Status.String(), Tags: m.Tags}
	}
	return members
}

// acknowledgements sends a query, and returns the members that acknowledged it before its timeout.
func (p *serfPeer) acknowledgements(r request) ([]string, error) {
	query, err := p.pool.Query(r.Name, r.Payload, &r.Query)
	if err != nil {
		return nil, err
	}
	names := []string{}
	for name := range query.AckCh() {
		names = append(names, name)
	}
	return names, nil
}
