package node

import (
	"context"
	"errors"
	"iter"
	"log/slog"
	"net"
	"sync/atomic"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/mirror"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/protocol/config"
)

// Mirrors is a broker's part of the coordination of mirrors. Any goroutine may call it.
type Mirrors interface {
	// Login reads the file of a source in moldau.mirror.sources.
	Login(source string) (mirror.Login, error)
	// Run returns when its context is done.
	Run(context.Context)
	// Serve carries out a command of a client that has the right to it. It may be called before and after Run.
	Serve(context.Context, mirrorstate.Command) mirrorstate.Reply
	// Coordinated returns the sources without their partitions, or nothing if another broker is the coordinator. It does not block.
	Coordinated() []mirrorstate.Source
}

// MirrorAccess is what Mirrors gets from its node. Any goroutine may call the functions, once the node serves requests.
type MirrorAccess struct {
	ID       int32
	Settings config.SettingValueGetter // The static settings, with defaults.
	Logger   *slog.Logger
	// Replicas is the replication factor for a new internal topic. FewerReplicas allows as many as there are brokers.
	Replicas      int16
	FewerReplicas bool

	// Dial opens a plain connection to a source.
	Dial      func(ctx context.Context, network, address string) (net.Conn, error)
	NodeLogin func() (Login, error)
	// CheckGeneration is that of TablesAccess.
	CheckGeneration func(context.Context) error

	// These functions read the newest metadata.
	ClusterID   func() string
	IsDrill     func() bool // The cluster comes from moldau restore --read-only.
	Coordinator func() MirrorCoordinator
	Brokers     func() []int32 // Those that are not fenced.
	Topics      func() iter.Seq[TopicView]
}

// MirrorCoordinator is the leader of the topic __moldau_mirrors.
type MirrorCoordinator struct {
	Exists        bool // The topic does.
	TopicID       [16]byte
	Broker, Epoch int32 // Broker is -1 if there is no leader.
}

// TopicView is a topic in the metadata.
type TopicView struct {
	Name       string
	ID         [16]byte
	Partitions int32
	Replicas   int16             // Of the first partition, after its reassignment.
	Settings   map[string]string // Its own. Nobody may change the map.
}

// mirrorRole connects mirrors with a broker. It implements api.Mirrors and metrics.Mirrors.
type mirrorRole struct {
	// Both are nil without moldau.mirror.sources.
	Mirrors
	*mirror.Fetchers

	node   *Node
	loops  loopGroup
	warned atomic.Bool // About a mirror on a broker without sources.
}

func (r *mirrorRole) isOn() bool { return r.Fetchers != nil }

// create reads the files of the sources. It starts nothing.
func (r *mirrorRole) create(context.Context) error {
	n := r.node
	sources, _ := config.ParseMirrorSources(n.Settings.Values(config.MirrorSources)) // The settings were checked.
	if len(sources) == 0 {
		return nil
	}
	if n.Mirrors == nil {
		return errors.New(config.MirrorSources + " is set, but this program was built without mirrors; use the command moldau")
	}
	offsets := n.Settings.Groups.Topic
	service, err := n.Mirrors(MirrorAccess{
		ID: n.Settings.NodeID, Settings: n.Settings.Values, Logger: n.Logger, Replicas: offsets.ReplicationFactor, FewerReplicas: offsets.FewerReplicas,
		Dial: n.Dial, NodeLogin: n.nodeLogin, Coordinator: r.coordinator, Topics: r.topics, CheckGeneration: n.tables.checkGeneration,
		ClusterID: func() string { return n.images.Newest().ClusterID },
		IsDrill:   func() bool { return n.images.Newest().Restored().ReadOnly },
		Brokers:   func() []int32 { return Metadata{im: n.images.Newest()}.Brokers() },
	})
	if err != nil {
		return err
	}
	o := mirror.Options{NodeID: n.Settings.NodeID, Login: service.Login, MaxResponseBytes: max(n.Settings.Network.MaxRequestBytes, minMirrorResponseBytes), Logger: n.Logger}
	for _, source := range sources {
		o.Sources = append(o.Sources, source.Name)
	}
	r.Mirrors, r.Fetchers = service, mirror.New(o)
	return nil
}

// minMirrorResponseBytes is for a node with little memory, or a low socket.request.max.bytes.
const minMirrorResponseBytes = 16 << 20

// Answer implements api.Mirrors.
func (r *mirrorRole) Answer(ctx context.Context, ask mirrorstate.Ask) (_ []mirrorstate.Partition, err error) {
	replicas := r.node.broker.replicas
	reports := r.Report(ask) // First, so that a partition whose leadership begins meanwhile does not count as checked.
	replicas.SetMirrorCleanLimits(time.Now(), ask.CleanLimits)
	if len(ask.CheckBucket) > 0 {
		err = replicas.CheckMirrorBuckets(ctx, ask.CheckBucket)
	}
	if ask.Flush && err == nil {
		err = replicas.FlushMirrors()
	}
	return reports, err
}

func (r *mirrorRole) coordinator() MirrorCoordinator {
	if t, ok := r.node.images.Newest().Topic(config.MirrorsTopic); ok && len(t.Partitions) > 0 {
		return MirrorCoordinator{true, t.ID, t.Partitions[0].Leader, t.Partitions[0].LeaderEpoch}
	}
	return MirrorCoordinator{Broker: -1}
}

func (r *mirrorRole) topics() iter.Seq[TopicView] {
	im := r.node.images.Newest()
	return func(yield func(TopicView) bool) {
		for t := range im.Topics() {
			var replicas int16
			if len(t.Partitions) > 0 {
				replicas = int16(len(t.Partitions[0].Replicas) - len(t.Partitions[0].Removing))
			}
			if !yield(TopicView{t.Name, t.ID, int32(len(t.Partitions)), replicas, im.ResourceConfig(controller.KindTopic, t.Name)}) {
				return
			}
		}
	}
}

// onChanged is replica.Options.Mirror.
func (r *mirrorRole) onChanged(p *replica.Partition) {
	if r.isOn() {
		r.OnPartitionChanged(p)
	} else if log, leads := p.AsMirror(); leads && !r.warned.Swap(true) {
		r.node.Logger.Warn("this broker leads a mirror and cannot copy it, because it has no sources",
			slog.String("topic", p.Topic()), slog.String("source", log.Link.Source), slog.String("setting", config.MirrorSources))
	}
}

func (r *mirrorRole) start(context.Context) error {
	if r.isOn() {
		r.loops.Go(r.Fetchers.Run)
		r.loops.Go(r.Mirrors.Run)
	}
	return nil
}
