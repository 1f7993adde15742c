package consulgo

import (
	"flag"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var serverList = flag.String("servers", "", "three servers, as NAME=ADDRESS=PID with commas")

const sessionTTL = 10 * time.Second

type server struct {
	*api.RaftServer
	client *api.Client
	pid    int
}

// cluster returns the servers, with the leader first.
func cluster(t *testing.T) []server {
	var servers []server
	for each := range strings.SplitSeq(*serverList, ",") {
		fields := strings.Split(each, "=")
		client := newClient(t, fields[1], *token)
		listed := must(client.Operator().RaftGetConfiguration(nil)).Servers
		own := listed[slices.IndexFunc(listed, func(s *api.RaftServer) bool { return s.Node == fields[0] })]
		position := len(servers)
		if own.Leader {
			position = 0
		}
		servers = slices.Insert(servers, position, server{own, client, must(strconv.Atoi(fields[2]))})
	}
	require.True(t, servers[0].Leader)
	return servers
}

// TestLeaderTransfer has clients at the old leader, the new leader and the third server.
func TestLeaderTransfer(t *testing.T) {
	defer failOnCallError(t)
	servers := cluster(t)
	requireSurvival(t, servers, func() {
		require.True(t, must(servers[2].client.Operator().RaftLeaderTransfer(servers[1].ID, nil)).Success)
		require.Equal(t, servers[1].ID, cluster(t)[0].ID)
	})
}

// TestLeaderKilled has clients at both followers, and one of them becomes the leader.
func TestLeaderKilled(t *testing.T) {
	defer failOnCallError(t)
	servers := cluster(t)
	killed, operator := servers[0], servers[1].client.Operator()
	requireSurvival(t, servers[1:], func() {
		check(syscall.Kill(killed.pid, syscall.SIGKILL))
		eventually(t, func(t *assert.CollectT) {
			leader, err := servers[1].client.Status().Leader()
			require.NoError(t, err)
			require.NotContains(t, []string{"", killed.Address}, leader)
		})
	})

	eventually(t, func(t *assert.CollectT) { // or else the leader would add the server again
		checks, _, err := servers[1].client.Health().Node(killed.Node, nil)
		require.NoError(t, err)
		require.Equal(t, api.HealthCritical, checks.AggregatedStatus())
	})
	check(operator.RaftRemovePeerByAddress(killed.Address, nil))
	require.Len(t, must(operator.RaftGetConfiguration(nil)).Servers, 2)
	require.ErrorContains(t, operator.RaftRemovePeerByID(killed.ID, nil), "not found")
}

// requireSurvival starts locks, semaphores and watch plans at each server, and checks them after a change of leader.
func requireSurvival(t *testing.T, servers []server, changeLeader func()) {
	var contests []*contest
	var watches []*watches
	for _, each := range servers {
		name := fmt.Sprintf("%s-%s", t.Name(), each.Node)
		contests = append(contests, contestLock(t, each.client, name), contestSemaphore(t, each.client, name))
		watches = append(watches, startWatches(t, each.client, name))
	}
	for _, each := range watches {
		each.requireChange(t, "before")
	}
	changeLeader()
	outlastSessions(t, servers[0].client)
	for _, each := range watches {
		each.requireChange(t, "after")
	}
	for _, each := range contests {
		each.requireHandover(t)
	}
}

// outlastSessions waits until a new session expires. By then, older sessions have survived only if their renewals work.
func outlastSessions(t *testing.T, client *api.Client) {
	var id string
	eventually(t, func(t *assert.CollectT) {
		var err error
		id, _, err = client.Session().Create(&api.SessionEntry{TTL: sessionTTL.String()}, nil)
		require.NoError(t, err)
	})
	eventually(t, func(t *assert.CollectT) {
		session, _, err := client.Session().Info(id, nil)
		require.NoError(t, err)
		require.Nil(t, session)
	})
}

// contest is a lock or a semaphore with one holder and one waiting rival.
type contest struct {
	name    string
	lost    <-chan struct{} // closed when the holder has lost it
	release func() error
	rival   chan error // receives the result of the rival's wait
}

type acquireFunc func(stop <-chan struct{}) (lost <-chan struct{}, err error)

func startContest(t *testing.T, name string, holder, rival acquireFunc, release func() error) *contest {
	c := &contest{name: name, lost: must(holder(nil)), release: release, rival: make(chan error, 1)}
	go func() {
		_, err := rival(t.Context().Done())
		for attempt := 0; err != nil && attempt < retries(); attempt++ {
			time.Sleep(api.DefaultMonitorRetryTime)
			_, err = rival(t.Context().Done())
		}
		c.rival <- err
	}()
	return c
}

// retries returns how many failed queries a holder or a rival tolerates. With rostra it has the library's default, which is none.
// Consul 1.8.7 fails the blocking queries that a follower has forwarded to the killed leader.
func retries() int {
	if isConsul() {
		return 10
	}
	return 0
}

func contestLock(t *testing.T, client *api.Client, name string) *contest {
	newLock := func() *api.Lock {
		return must(client.LockOpts(&api.LockOptions{
			Key: "locks/" + name, SessionTTL: sessionTTL.String(), LockDelay: time.Millisecond, MonitorRetries: retries(),
		}))
	}
	holder := newLock()
	return startContest(t, "lock "+name, holder.Lock, newLock().Lock, holder.Unlock)
}

func contestSemaphore(t *testing.T, client *api.Client, name string) *contest {
	newSemaphore := func() *api.Semaphore {
		return must(client.SemaphoreOpts(&api.SemaphoreOptions{
			Prefix: "slots/" + name, Limit: 1, SessionTTL: sessionTTL.String(), MonitorRetries: retries(),
		}))
	}
	holder := newSemaphore()
	return startContest(t, "semaphore "+name, holder.Acquire, newSemaphore().Acquire, holder.Release)
}

// requireHandover checks that the holder still holds, and that the rival takes over only after the release.
func (c *contest) requireHandover(t *testing.T) {
	select {
	case <-c.lost:
		require.FailNow(t, "the holder has lost it", c.name)
	case err := <-c.rival:
		require.FailNow(t, "the rival no longer waits", "%s: %v", c.name, err)
	default:
	}
	check(c.release())
	require.NoError(t, receive(t, c.rival, c.name))
}
