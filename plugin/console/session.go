package console

import (
	"cmp"
	"context"
	"crypto/rand"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/plugin/console/internal/records"
)

const (
	maxSessions     = 256
	sessionLifetime = 12 * time.Hour
	// clientLifetime is how long a session reuses its Kafka client. After this time, the session logs
	// in to Kafka again. That login fails, and so ends the session, if the user was deleted or the
	// password was changed. The session of a user in the metadata log ends at once.
	clientLifetime = 30 * time.Second
	kafkaTimeout   = 5 * time.Second
)

// session holds the login of one console user. It is safe for concurrent use.
type session struct {
	name      string         // Empty without SASL.
	password  string         // For the schema registry.
	mechanism sasl.Mechanism // Holds the password. Nil without SASL.
	expiresAt time.Time      // Zero unless the session is in a sessionStore.
	idle      atomic.Pointer[cachedKafkaClient]

	// credentialVersion is that of the login. It never returns, because each stored password has a new salt.
	credentialVersion string
}

type cachedKafkaClient struct {
	*client.Client

	expiresAt time.Time
}

// runWithClient calls work with a Kafka client that no other request uses at the same time. If the
// session is in a sessionStore, it keeps one client open for its next request. This saves CPU time,
// because a SCRAM login to each broker costs more than building a page.
func (s *session) runWithClient(node host.Node, work func(*client.Client) error) error {
	cl := s.idle.Swap(nil)
	if cl == nil {
		fresh, err := s.newClient(node, nil)
		if err != nil {
			return err
		}
		cl = &cachedKafkaClient{fresh, time.Now().Add(clientLifetime)}
	}
	reusable := false
	defer func() {
		if !reusable || !s.idle.CompareAndSwap(nil, cl) {
			cl.Close()
			return
		}
		time.AfterFunc(time.Until(cl.expiresAt), func() {
			if s.idle.CompareAndSwap(cl, nil) {
				cl.Close()
			}
		})
	}()
	err := work(cl.Client)
	reusable = err == nil && !s.expiresAt.IsZero() && time.Now().Before(cl.expiresAt)
	return err
}

// newClient returns a client whose requests to the brokers at the silent addresses fail at once.
func (s *session) newClient(node host.Node, silent []string, opts ...kgo.Opt) (*client.Client, error) {
	endpoint, err := node.ClientEndpoint()
	if err != nil {
		return nil, err
	}
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		if slices.Contains(silent, address) {
			return nil, &net.OpError{Op: "dial", Net: network, Err: errSilentBroker} // After this type of error, franz-go tries another broker.
		}
		ctx, cancel := context.WithTimeout(ctx, kafkaTimeout)
		defer cancel()
		return endpoint.Dial(ctx, network, address)
	}
	opts = append(opts, kgo.SeedBrokers(endpoint.Bootstrap...), kgo.Dialer(dial), kgo.ClientID(host.ConsoleClientID), kgo.DisableClientMetrics(),
		kgo.BrokerMaxReadBytes(records.MaxBatchBytes), kgo.MetadataMinAge(100*time.Millisecond))
	if s.mechanism != nil {
		opts = append(opts, kgo.SASL(s.mechanism))
	}
	if len(silent) > 0 {
		opts = append(opts, kgo.RetryBackoffFn(func(int) time.Duration { return 10 * time.Millisecond }))
	}
	cl, err := client.NewClient(kafkaTimeout, opts...)
	if err == nil {
		cl.QuorumTimeout = quorumTimeout
	}
	return cl, err
}

// sessionStore holds the sessions of logged-in browsers in memory. Any goroutine may call it.
type sessionStore struct {
	mu struct {
		sync.Mutex

		byToken map[string]*session
	}
}

// add stores a session and returns its secret token. If the store is full, add first removes the
// oldest session of the user who has the most sessions. So a user who logs in many times cannot push
// out the sessions of all other users.
func (st *sessionStore) add(s *session, now time.Time) (token string) {
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.mu.byToken == nil {
		st.mu.byToken = map[string]*session{}
	}
	all := st.mu.byToken
	maps.DeleteFunc(all, func(_ string, s *session) bool { return !now.Before(s.expiresAt) })
	if len(all) >= maxSessions {
		countByUser := map[string]int{s.name: 1}
		for _, stored := range all {
			countByUser[stored.name]++
		}
		delete(all, slices.MinFunc(slices.Collect(maps.Keys(all)), func(a, b string) int {
			return cmp.Or(cmp.Compare(countByUser[all[b].name], countByUser[all[a].name]), all[a].expiresAt.Compare(all[b].expiresAt))
		}))
	}
	token, s.expiresAt = rand.Text(), now.Add(sessionLifetime)
	all[token] = s
	return token
}

// find returns the session for a token. It returns nil if the token is unknown or the session has
// expired.
func (st *sessionStore) find(token string, now time.Time) *session {
	st.mu.Lock()
	defer st.mu.Unlock()
	if s := st.mu.byToken[token]; s != nil && now.Before(s.expiresAt) {
		return s
	}
	return nil
}

func (st *sessionStore) remove(token string) {
	st.mu.Lock()
	defer st.mu.Unlock()
	delete(st.mu.byToken, token)
}
