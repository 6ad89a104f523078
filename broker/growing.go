package broker

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/control/formation"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/protocol/config"
)

// This file has the checks for a node that is or was alone, while its settings are those of a
// larger cluster.

// secondClusterInterval is how often the only voter asks the other controllers for their cluster.
const secondClusterInterval = 5 * time.Second

// warnIfAloneByMistake warns if this node is a cluster of its own although its settings suggest
// other brokers. It does not refuse the start, because files for one broker have these settings too.
func (b *Broker) warnIfAloneByMistake() {
	s := b.settings
	if !s.isSingleNode() {
		return
	}
	const mend = "to form one cluster, give all brokers the same controller.quorum.voters (docs/guide/cluster.md)"
	switch {
	case b.cfg.Settings["zookeeper.connect"] != "":
		b.log.Warn("this broker is a cluster of its own, because Moldau does not use ZooKeeper: " +
			"brokers with the same zookeeper.connect do not find each other and share no topics; " + mend)
	case len(s.controllers) == 0 && s.values.Int("default.replication.factor") > 1: // No broker can join without a controller listener.
		b.log.Warn("this broker is a cluster of its own, although default.replication.factor asks for several brokers; " + mend)
	case s.roles.Broker && s.values.Int("default.replication.factor") > 1: // Right only if the other nodes are brokers that name this one.
		b.log.Warn("this node is the only controller in its settings, although default.replication.factor asks for several brokers: " +
			"each node with such settings is a cluster of its own; " + mend)
	}
}

// isOnlyVoterAmongOthers reports whether this node is the only voter, although its settings name other controllers.
func (r *runningNode) isOnlyVoterAmongOthers() bool {
	return !r.settings.isSingleNode() && slices.Equal(r.control.voterIDs(), []int32{r.meta.NodeID})
}

// checkNoSecondCluster returns an error if the other controllers in the settings have formed a
// cluster without this node, which is the only voter of its own cluster.
func (r *runningNode) checkNoSecondCluster(ctx context.Context) error {
	servers, answers := r.fetchControllerIdentities(ctx)
	return formation.CheckNoSecondCluster(r.meta.NodeID, r.meta.ClusterID, servers, answers)
}

// watchForSecondCluster stops the node if a second cluster appears after the start. It returns
// when the quorum has another voter, or when ctx is done.
func (r *runningNode) watchForSecondCluster(ctx context.Context) {
	for r.isOnlyVoterAmongOthers() {
		select {
		case <-time.After(secondClusterInterval):
		case <-ctx.Done():
			return
		}
		// Look at the voters again, because a voter that was added in the meantime may lead by now.
		if err := r.checkNoSecondCluster(ctx); err != nil && r.isOnlyVoterAmongOthers() {
			r.stopWithError(err)
			return
		}
	}
}

// warnIfMinISROverridden warns if the cluster-wide min.insync.replicas hides the value in this node's
// settings. As in Kafka, the first controller of a cluster stores its own value cluster-wide. A
// start must not replace the stored value, because an operator may have chosen it.
func (r *runningNode) warnIfMinISROverridden() {
	own := r.settings.static[config.MinInsyncReplicas]
	stored := r.control.image.Load().ResourceConfig(controller.KindBroker, "")[config.MinInsyncReplicas]
	if own == "" || stored == "" || own == stored {
		return
	}
	r.log.Warn("min.insync.replicas of this node has no effect, because the cluster has stored another value: change that one with the command",
		slog.String("configured", own), slog.String("in_effect", stored), slog.String("command",
			"moldau tool kafka-configs --bootstrap-server HOST:PORT --alter --entity-type brokers --entity-default --add-config min.insync.replicas="+own))
}
