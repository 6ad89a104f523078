package node

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/mirror"
	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/protocol/config"
)

// mirrorRole joins the two halves of mirrors on a broker: the plug-in's coordinator, and the fetchers that copy the records.
// It takes the place of the plug-in's service, so both start and stop together. It implements api.Mirrors.
type mirrorRole struct {
	// Both are nil without moldau.mirror.sources.
	host.Mirrors
	*mirror.Fetchers

	node     *Node
	fetching host.Service
	warned   atomic.Bool // It has logged that it has a mirror but no sources.
}

// newMirrorRole creates the fetchers. They do not run before Start.
func newMirrorRole(n *Node) *mirrorRole {
	coordinator, service := findService[host.Mirrors](n.services)
	if service == nil {
		return &mirrorRole{node: n}
	}
	o := mirror.Options{
		NodeID: n.Settings.NodeID, Login: coordinator.Source, Logger: n.Logger,
		MaxResponseBytes: max(n.Settings.Network.MaxRequestBytes, minMirrorResponseBytes),
	}
	sources, _ := config.ParseMirrorSources(n.Settings.Values(config.MirrorSources)) // The settings were checked.
	for _, source := range sources {
		o.Sources = append(o.Sources, source.Name)
	}
	fetchers := mirror.New(o)
	r := &mirrorRole{Mirrors: coordinator, Fetchers: fetchers, node: n, fetching: host.Loop(fetchers.Run)}
	service.Service = r
	return r
}

func (r *mirrorRole) isOn() bool { return r.Fetchers != nil }

// Start implements host.Service.
func (r *mirrorRole) Start() error {
	if err := r.Mirrors.Start(); err != nil {
		return err
	}
	r.node.Metrics.MustRegister(r.Fetchers)
	return r.fetching.Start()
}

// Stop implements host.Service.
func (r *mirrorRole) Stop() {
	r.Mirrors.Stop()
	r.fetching.Stop()
}

// minMirrorResponseBytes is the lowest limit for a response of a source, even with little memory or a low socket.request.max.bytes.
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
		err = replicas.FlushMirrors(ctx)
	}
	return reports, err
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
