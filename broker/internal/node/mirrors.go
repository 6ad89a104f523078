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

// mirrorRole connects mirrors with a broker. It implements api.Mirrors and metrics.Mirrors.
type mirrorRole struct {
	// Both are nil without moldau.mirror.sources.
	host.Mirrors
	*mirror.Fetchers

	node   *Node
	loops  loopGroup
	warned atomic.Bool // About a mirror on a broker without sources.
}

func (r *mirrorRole) isOn() bool { return r.Fetchers != nil }

// create prepares the fetchers, if a plug-in coordinates mirrors. It starts nothing.
func (r *mirrorRole) create(context.Context) error {
	n := r.node
	service, _ := findService[host.Mirrors](n.services)
	if service == nil {
		return nil
	}
	sources, _ := config.ParseMirrorSources(n.Settings.Values(config.MirrorSources)) // The settings were checked.
	o := mirror.Options{NodeID: n.Settings.NodeID, Login: service.Source, MaxResponseBytes: max(n.Settings.Network.MaxRequestBytes, minMirrorResponseBytes), Logger: n.Logger}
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
	}
	return nil
}
