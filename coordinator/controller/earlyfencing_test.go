package controller

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/testkit/coordtest"
)

// watchedCluster has three brokers with short sessions. Each has sent a heartbeat on the connection with
// its id, and its port has accepted a probe.
type watchedCluster struct {
	*cluster
	probes      []Probe // Not answered yet.
	predecessor Predecessor
}

func newWatchedCluster(t *testing.T, early bool, adjust ...func(*Config)) *watchedCluster {
	c := &watchedCluster{}
	c.cluster = newCluster(t, 0, func(cfg *Config) {
		cfg.EarlyFencing, cfg.ShortSessionTimeout = early, 3*time.Second
		cfg.Predecessor = func() Predecessor { return c.predecessor }
		for _, f := range adjust {
			f(cfg)
		}
	})
	c.OnEvent = func(e coordtest.SimulationEvent) {
		if p, ok := e.Send.(Probe); ok {
			c.probes = append(c.probes, p)
		}
	}
	for id := int32(1); id <= 3; id++ {
		c.register(id, 1)
		c.beat(id, uint64(id))
	}
	c.answerProbes(ProbeResult{Accepted: true})
	c.createTopics(newTopic("t", 3, 3))
	return c
}

func (c *watchedCluster) register(id int32, run byte, adjust ...func(*kmsg.BrokerRegistrationRequest)) int16 {
	req := registrationRequest(id, run)
	req.Features = append(req.Features, kmsg.BrokerRegistrationRequestFeature{Name: FeatureShortSession, MaxSupportedVersion: 1})
	for _, f := range adjust {
		f(req)
	}
	resp := mustSend[*kmsg.BrokerRegistrationResponse](c.cluster, req)
	if resp.ErrorCode == 0 {
		c.epochs[id] = resp.BrokerEpoch
	}
	return resp.ErrorCode
}

func (c *watchedCluster) beatRequest(id int32, connection uint64) ClientRequest {
	return ClientRequest{
		Body:       &kmsg.BrokerHeartbeatRequest{BrokerID: id, BrokerEpoch: c.epochs[id], CurrentMetadataOffset: c.Log.LogEndOffset()},
		Connection: connection,
	}
}

func (c *watchedCluster) beat(id int32, connection uint64) {
	mustSendClientRequest[*kmsg.BrokerHeartbeatResponse](c.cluster, c.beatRequest(id, connection))
}

func (c *watchedCluster) answerProbes(r ProbeResult) {
	probes := c.probes
	c.probes = nil
	for _, r.Probe = range probes {
		c.SubmitInput(r)
	}
	c.AdvanceClock(10 * time.Millisecond)
}

func (c *watchedCluster) kill(connection uint64) {
	c.SubmitInput(ConnectionClosed{connection})
	c.answerProbes(ProbeResult{Refused: true})
}

func (c *watchedCluster) isFenced(id int32) bool {
	b, _ := c.image().Broker(id)
	return b.Fenced
}

func TestEarlyFencing(t *testing.T) {
	refused := ProbeResult{Refused: true}
	for name, tc := range map[string]struct {
		play   func(*watchedCluster)
		fenced bool // Broker 2.
	}{
		"the connection closes and the port refuses": {func(c *watchedCluster) { c.kill(2) }, true},
		"the port closes a moment after the connection": {func(c *watchedCluster) {
			c.SubmitInput(ConnectionClosed{2})
			c.answerProbes(ProbeResult{Accepted: true})
			c.answerProbes(refused)
		}, true},
		"the probe times out": {func(c *watchedCluster) {
			c.SubmitInput(ConnectionClosed{2})
			c.answerProbes(ProbeResult{})
		}, false},
		"an earlier connection closes": {func(c *watchedCluster) { c.beat(2, 7); c.kill(2) }, false},
		"a heartbeat overtakes the refusal": {func(c *watchedCluster) {
			c.SubmitInput(ConnectionClosed{2})
			c.beat(2, 7)
			c.answerProbes(refused)
		}, false},
		"the refusal is about an earlier process": {func(c *watchedCluster) {
			c.SubmitInput(ConnectionClosed{2})
			old := c.probes
			c.register(2, 2)
			c.beat(2, 7)
			c.answerProbes(ProbeResult{Accepted: true})
			c.beat(2, 7)
			c.SubmitInput(ConnectionClosed{7})
			c.probes = old
			c.answerProbes(refused)
		}, false},
		"the port has never accepted this controller": {func(c *watchedCluster) {
			c.Failover()
			c.beat(2, 7)
			c.answerProbes(refused)
			c.kill(7)
		}, false},
		"the port has misled before":     {func(c *watchedCluster) { c.kill(2); c.beat(2, 7); c.kill(7) }, false},
		"another replica has just died":  {func(c *watchedCluster) { c.kill(3); c.kill(2) }, false},
		"and then the session has ended": {func(c *watchedCluster) { c.kill(3); c.kill(2); c.AdvanceClock(3 * time.Second) }, true},
		"the old controller's port refuses": {func(c *watchedCluster) {
			c.predecessor = Predecessor{ID: 2, HeardAt: c.Now(), Refused: true}
			c.Failover()
			c.AdvanceClock(0)
		}, true},
		"the old controller has been silent for a session": {func(c *watchedCluster) {
			c.predecessor = Predecessor{ID: 2, HeardAt: c.Now().Add(-2 * time.Second)}
			c.Failover()
			c.AdvanceClock(time.Second)
		}, true},
		"but it gets a last call": {func(c *watchedCluster) {
			c.predecessor = Predecessor{ID: 2, HeardAt: c.Now().Add(-time.Minute)}
			c.Failover()
			c.AdvanceClock(time.Second - time.Millisecond)
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			c := newWatchedCluster(t, true)
			tc.play(c)
			if got := c.isFenced(2); got != tc.fenced {
				t.Errorf("fenced: %v, want %v", got, tc.fenced)
			}
		})
	}
}

func TestWithoutEarlyFencingOnlySessionsCount(t *testing.T) {
	c := newWatchedCluster(t, false)
	c.kill(2)
	if code := c.register(2, 2); c.isFenced(2) || code != kerr.DuplicateBrokerRegistration.Code {
		t.Errorf("fenced: %v, registration: %d", c.isFenced(2), code)
	}
}

func TestRestartNeedsTheSameDirectoryAndNoConnection(t *testing.T) {
	c := newWatchedCluster(t, true)
	if code := c.register(2, 2); code != kerr.DuplicateBrokerRegistration.Code {
		t.Errorf("a copy of a connected broker: %d", code)
	}
	c.SubmitInput(ConnectionClosed{2})
	otherDir := func(r *kmsg.BrokerRegistrationRequest) { r.LogDirs = [][16]byte{{0xee, 1}} }
	if code := c.register(2, 2, otherDir); code != kerr.DuplicateBrokerRegistration.Code {
		t.Errorf("another directory: %d", code)
	}
	if code := c.register(2, 2); code != 0 {
		t.Errorf("a restart: %d", code)
	}
}

func TestOnlyBrokersThatPromiseHeartbeatsGetShortSessions(t *testing.T) {
	c := newWatchedCluster(t, true)
	c.startBroker(4)
	c.AdvanceClock(3 * time.Second)
	if !c.isFenced(3) || c.isFenced(4) {
		t.Errorf("fenced after 3 s: the new broker %v, the old one %v", c.isFenced(3), c.isFenced(4))
	}
}

func TestUncleanElectionWaitsAsLongAsInKafka(t *testing.T) {
	c := newWatchedCluster(t, true)
	mustSend[*kmsg.IncrementalAlterConfigsResponse](c.cluster, alterConfigsRequest(KindTopic, "t", configEdit{uncleanLeaderElection, 0, "true"}))
	c.AdvanceClock(2 * time.Second)
	c.beat(2, 2)
	c.kill(3)
	c.AdvanceClock(9*time.Second - 20*time.Millisecond)
	if p := c.partition("t", 0); c.isFenced(2) || len(p.ISR) != 1 {
		t.Fatalf("broker 2 must be the last in the ISR, and not fenced yet: %+v", p)
	}
	if c.AdvanceClock(20 * time.Millisecond); !c.isFenced(2) {
		t.Error("broker 2 is not fenced after 9 s")
	}
}

func TestHeartbeatWaitsOnlyForItsOwnRecords(t *testing.T) {
	c := newWatchedCluster(t, true)
	c.kill(2)
	c.Log.PauseCommits()
	for range 2 {
		if _, answered := c.SubmitAndGetReply(c.beatRequest(2, 7)); answered {
			t.Error("a broker hears that it is unfenced before the commit")
		}
	}
	if _, answered := c.SubmitAndGetReply(c.beatRequest(1, 1)); !answered {
		t.Error("a heartbeat waits for another broker's record")
	}
}
