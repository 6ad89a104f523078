package mirror

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/protocol"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

const (
	requestTimeout = 10 * time.Second
	// leadershipInterval is how often a broker checks whether it leads __moldau_mirrors.
	leadershipInterval = 250 * time.Millisecond
	warnAfter          = 30 * time.Second
)

// service is the plug-in on one broker. It acts as the coordinator while the broker leads __moldau_mirrors, and is safe for concurrent use.
type service struct {
	host.Service // Runs the method run.

	node     host.Node
	sources  []config.MirrorSource
	interval time.Duration
	term     atomic.Pointer[term] // Nil unless this broker is the coordinator, and has read the state.
}

// Plugin returns the coordinator of mirrors as a plug-in. The setting moldau.mirror.sources turns it on.
func Plugin() broker.Plugin { return host.Plugin{Name: "mirror", NewService: newService} }

// newService returns nil if no source is configured. It fails if the properties file of a source is invalid.
func newService(node host.Node) (host.Service, error) {
	sources, err := config.ParseMirrorSources(node.Settings(config.MirrorSources))
	if len(sources) == 0 {
		return nil, err
	}
	s := &service{node: node, sources: sources, interval: node.Settings.DurationFromMillis(config.MirrorInterval)}
	s.Service = host.Loop(s.run)
	for _, source := range sources {
		_, loginErr := s.Source(source.Name)
		err = errors.Join(err, loginErr)
	}
	return s, err
}

// Start implements host.Service.
func (s *service) Start() error {
	s.node.Metrics.MustRegister(s)
	return s.Service.Start()
}

// coordinator identifies the mirror coordinator, which is the leader of the topic __moldau_mirrors.
type coordinator struct {
	Exists        bool // The topic __moldau_mirrors exists.
	TopicID       kafkaid.ID
	Broker, Epoch int32 // Broker is -1 if there is no leader.
}

func findCoordinator(m host.Metadata) coordinator {
	if t, ok := m.Topic(config.MirrorsTopic); ok && len(t.Partitions) > 0 {
		return coordinator{true, t.ID, t.Partitions[0].Broker, t.Partitions[0].Epoch}
	}
	return coordinator{Broker: -1}
}

// Source implements host.Mirrors.
func (s *service) Source(name string) (_ host.Endpoint, err error) {
	file := s.sources[slices.IndexFunc(s.sources, func(source config.MirrorSource) bool { return source.Name == name })].File
	defer func() {
		if err != nil {
			err = fmt.Errorf("the file %s of the source %s in %s: %w", file, name, config.MirrorSources, err)
		}
	}()
	settings, err := config.ReadProperties(file)
	if err != nil {
		return host.Endpoint{}, err
	}
	login, err := client.ReadLogin(settings, s.node.Dial, client.SetupTimeout)
	if err != nil {
		return host.Endpoint{}, err
	}
	if len(login.Bootstrap) == 0 {
		return host.Endpoint{}, errors.New("it needs bootstrap.servers")
	}
	for _, address := range login.Bootstrap {
		if _, _, err := net.SplitHostPort(address); err != nil {
			return host.Endpoint{}, fmt.Errorf("bootstrap.servers: %w", err)
		}
	}
	return host.Endpoint{Bootstrap: login.Bootstrap, Dial: login.Dial, SASL: login.SASL}, nil
}

func newClient(login host.Endpoint, id string) (*client.Client, error) {
	opts := []kgo.Opt{
		kgo.SeedBrokers(login.Bootstrap...), kgo.Dialer(login.Dial), kgo.ClientID(id), kgo.DisableClientMetrics(), kgo.RequestRetries(3),
		kgo.MetadataMinAge(100 * time.Millisecond), kgo.BrokerMaxReadBytes(maxResponseBytes), kgo.FetchMaxBytes(1 << 20),
	}
	if login.SASL != nil {
		opts = append(opts, kgo.SASL(login.SASL))
	}
	return client.NewClient(requestTimeout, opts...)
}

// maxResponseBytes is enough for the metadata of half a million partitions.
const maxResponseBytes = 32 << 20

func (s *service) connectToSource(name string) (*client.Client, error) {
	login, err := s.Source(name)
	if err != nil {
		return nil, err
	}
	return newClient(login, "moldau-mirror")
}

func (s *service) connectToOwnCluster() (*client.Client, error) {
	login, err := s.node.NodeEndpoint()
	if err != nil {
		return nil, err
	}
	return newClient(login, protocol.NodeClientPrefix+"mirror")
}

func (s *service) run(ctx context.Context) {
	var failingSince time.Time
	for warned := false; retry.Sleep(ctx, leadershipInterval) == nil; {
		at := findCoordinator(s.node.Metadata())
		if at.Broker != s.node.ID {
			failingSince = time.Time{}
			continue
		}
		began, err := time.Now(), s.coordinate(ctx, at)
		switch {
		case failingSince.IsZero() || time.Since(began) > 2*warnAfter:
			failingSince, warned = time.Now(), false
		case !warned && ctx.Err() == nil && time.Since(failingSince) > warnAfter:
			warned = true
			s.node.Logger.Warn("the mirror coordinator cannot use its topic; retrying", slog.String("topic", config.MirrorsTopic), slog.Any("err", err))
		}
	}
}

// Serve implements host.Mirrors.
func (s *service) Serve(ctx context.Context, c mirrorstate.Command) (reply mirrorstate.Reply) {
	ctx, cancel := context.WithTimeout(ctx, c.MaxTime())
	defer cancel()
	err := s.serve(ctx, c, &reply)
	if errors.Is(err, errTermEnded) {
		reply = mirrorstate.Reply{AskBroker: new(int32(-1))}
		if err.Error() != errTermEnded.Error() { // Pass on the error that has ended the term.
			reply.Error = err.Error()
		}
		return reply
	}
	if err != nil {
		_, reply.NotFound = errors.AsType[notFoundError](err)
		reply.Error = err.Error()
	}
	return reply
}

func (s *service) serve(ctx context.Context, c mirrorstate.Command, reply *mirrorstate.Reply) error {
	var names []string
	for _, source := range s.sources {
		names = append(names, source.Name)
	}
	if !slices.Contains(names, c.Source) && (c.Source != "" || c.Action != mirrorstate.Status && c.Action != mirrorstate.Find) {
		return notFoundError(fmt.Sprintf("there is no source %q; the setting %s has %v", c.Source, config.MirrorSources, names))
	}
	at, t := findCoordinator(s.node.Metadata()), s.term.Load()
	switch {
	case !at.Exists && c.Action == mirrorstate.Find:
		reply.AskBroker = &s.node.ID
		return nil
	case !at.Exists:
		return s.serveWithoutState(ctx, c, reply)
	case at.Broker != s.node.ID || c.Action == mirrorstate.Find:
		reply.AskBroker = &at.Broker
		return nil
	case t == nil:
		return errTermEnded
	}
	return t.serve(ctx, c, reply)
}

// serveWithoutState runs a command as a preview while __moldau_mirrors does not exist. If the command is to be applied, it creates
// the topic and makes the client retry at its leader.
func (s *service) serveWithoutState(ctx context.Context, c mirrorstate.Command, reply *mirrorstate.Reply) error {
	t, err := s.newTerm(ctx, findCoordinator(s.node.Metadata()))
	if err != nil {
		return err
	}
	defer t.close()
	preview := c
	preview.Apply = false
	if err := t.serve(ctx, preview, reply); err != nil || !c.Apply {
		return err
	}
	if err := t.createTopic(ctx); err != nil {
		return fmt.Errorf("the topic %s cannot be created: %w", config.MirrorsTopic, err)
	}
	return errTermEnded
}

type notFoundError string

func (e notFoundError) Error() string { return string(e) }
