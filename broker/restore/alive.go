package restore

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/backup/catalog"
	"github.com/moldau-broker/moldau/broker/internal/peer"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/protocol/config"
)

// This file checks whether a cluster still runs: a busy one stores new restore points, and an idle one answers requests.

// ErrStillRuns means that a restore or an undo was refused because the cluster that owns the store is still running.
var ErrStillRuns = errors.New("still runs")

func (r *nodeRestore) mustCheckOldCluster() bool {
	return !r.ReadOnly && !r.TakeOver && r.generation > r.listing.Generation()
}

// checkOwnStore fails if the node's moldau.remote.url differs from --from and names a store that a cluster has used. That
// cluster may still run, and the restore would not notice, because it looks for a running cluster only in the store of --from.
func (r *nodeRestore) checkOwnStore(ctx context.Context) error {
	url := r.settings.Remote.URL
	if r.ReadOnly || !r.settings.Roles.Broker || url == "" || cmp.Or(r.From, url) == url {
		return nil
	}
	store, err := r.storeAt(url)
	if err != nil {
		return err
	}
	defer objectstore.CloseIdle(store)
	own, err := openSource(ctx, store)
	if errors.Is(err, errUnusedStore) {
		return nil
	}
	why := fmt.Sprintf("cannot be checked (%v)", err)
	if err == nil {
		why = "is in use by the cluster " + own.clusterID
	}
	return fmt.Errorf("the restored node would write to the store of %[1]s, which differs from --from and %[2]s. Set "+
		"%[1]s to the URL of --from, or to a new prefix. For a test restore, add --read-only", config.RemoteURL, why)
}

func (r *nodeRestore) checkOldClusterIsGone(ctx context.Context) error {
	if !r.mustCheckOldCluster() {
		return nil
	}
	s := search{source: r.source, dial: r.Node.DialFunc, interval: r.settings.Remote.BackupInterval, out: r.out}
	sign, err := s.findSignOfLife(ctx, 0)
	if sign != "" {
		return fmt.Errorf("the old cluster %w: %s. Nothing was changed. %s "+
			"For a test restore, add --read-only. Otherwise stop the old cluster, or add "+
			"--take-over, which stops its backups and uploads", ErrStillRuns, sign, lostNodesAdvice)
	}
	return err
}

// A search checks whether a cluster that uses the store is still running.
type search struct {
	*source
	dial func(ctx context.Context, network, address string) (net.Conn, error) // Nil for the real network.
	// interval is the backup interval to assume if the restore point states none. 0 means defaultInterval.
	interval time.Duration
	out      io.Writer
}

const (
	defaultInterval = 10 * time.Second // The default of moldau.backup.interval.ms.
	// maxInterval caps the backup interval that a restore point states. The store is untrusted, and the interval decides how long to wait.
	maxInterval = time.Hour
	askTimeout  = 2 * time.Second
	// maxAsked limits how many broker addresses are contacted, because the addresses come from the untrusted store.
	maxAsked = 4 * parallel
)

// findSignOfLife returns a message if a cluster that uses the store still runs, or else "". It contacts the brokers, and watches the
// store for new restore points. It ignores clusters whose generation (the number that each restore raises) is below the parameter from.
func (s search) findSignOfLife(ctx context.Context, from int32) (string, error) {
	name, _ := s.listing.Last()
	last, im, err := s.load(ctx, name)
	// A corrupt newest restore point is no reason to stop, because the user may be restoring an older one.
	if err != nil && !errors.Is(err, catalog.ErrCorrupt) {
		return "", err
	}
	if sign, err := s.askBrokers(ctx, from, last, im); sign != "" || err != nil {
		return sign, err
	}
	newest, watchTime := s.listing.Generation(), s.watchTime(last)
	fmt.Fprintf(s.out, "Waiting %v to check that the original cluster is no longer writing to the store.\n", watchTime)
	known := map[catalog.Name]bool{}
	for _, n := range s.listing.Points {
		known[n] = true
	}
	const polls = 5
	for range polls {
		if err := retry.Sleep(ctx, watchTime/polls); err != nil {
			return "", err
		}
		now, err := s.List(ctx, "")
		if err != nil {
			return "", err
		}
		// Ignore generations that were not in the store at first, because other nodes of this same restore may already be running.
		if n, ok := now.Newest(func(n catalog.Name) bool { return from <= n.Generation && n.Generation <= newest && !known[n] }); ok {
			return fmt.Sprintf("it has just written the restore point %v", n), nil
		}
	}
	return s.askBrokers(ctx, from, last, im) // Ask again, because old nodes may have started during the wait.
}

// watchTime returns how long to watch the store for a new restore point: 2.5 times the time between two restore
// points of a busy cluster. The parameter last is the store's newest restore point, or nil.
func (s search) watchTime(last *catalog.RestorePoint) time.Duration {
	interval := cmp.Or(s.interval, defaultInterval)
	if last != nil && last.IntervalMs > 0 { // Restore points of release 0.1.0 have no interval.
		interval = time.Duration(min(last.IntervalMs, maxInterval.Milliseconds())) * time.Millisecond
	}
	if last != nil && !last.Name.Consistent {
		// An inconsistent restore point suggests a long upload, during which the cluster stores one only about every fourth
		// interval.
		interval *= 2
	}
	return (min(max(interval, time.Second), maxInterval) * 5 / 2).Round(100 * time.Millisecond)
}

// askBrokers checks whether a cluster still runs at the broker addresses in im. It returns a message that names a broker that
// answers, or "" if none does. last is the store's newest restore point, and im is its metadata, or nil if it is corrupt.
//
// A broker answers only if the request has its cluster id, so askBrokers tries up to two ids:
//
//   - The id of the cluster that stored last, unless its generation is below the parameter from.
//   - The id of the newest cluster that was restored after last, if there is one.
func (s search) askBrokers(ctx context.Context, from int32, last *catalog.RestorePoint, im *controller.Image) (string, error) {
	if im == nil {
		return "", nil
	}
	name := last.Name
	var ids []string
	if name.Generation >= from {
		ids = append(ids, cmp.Or(im.Restored().ClusterID, s.clusterID))
	}
	if newest := s.listing.Generation(); newest > name.Generation { // A restored cluster may run without having stored a restore point.
		note, err := s.readNote(ctx, s.listing, newest)
		if err != nil {
			return "", err
		}
		ids = append(ids, note.ClusterID)
	}
	var addresses []brokerAddress
	for b := range im.Brokers() {
		for _, e := range b.Endpoints {
			for _, id := range ids {
				addresses = append(addresses, brokerAddress{id, b.ID, e})
			}
		}
	}
	var sign string
	err := forEach(ctx, addresses[:min(len(addresses), maxAsked)], maxAsked, func(ctx context.Context, q brokerAddress) error {
		if s.isReachable(ctx, q) {
			return &reachableError{q}
		}
		return nil
	})
	if a, ok := errors.AsType[*reachableError](err); ok {
		sign, err = a.Error(), nil
	}
	return sign, err
}

type brokerAddress struct {
	clusterID string
	broker    int32
	at        controller.Endpoint
}

// A reachableError reports that a broker has answered. It is an error so that forEach cancels the other requests.
type reachableError struct{ brokerAddress }

func (a *reachableError) Error() string {
	return fmt.Sprintf("its broker %d is reachable at %s:%d", a.broker, a.at.Host, a.at.Port)
}

// isReachable reports whether the broker q answers ApiVersions. That request needs no login, and a broker with
// another cluster id or node id rejects it (KIP-1242).
func (s search) isReachable(ctx context.Context, q brokerAddress) bool {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	o := peer.Options{Dial: s.dial, ClientID: "moldau-restore", FixedVersions: true, MaxResponseBytes: 1 << 20}
	if o.Dial == nil {
		o.Dial = new(net.Dialer).DialContext
	}
	if q.at.Protocol == 1 || q.at.Protocol == 3 { // SSL and SASL_SSL.
		o.Credentials = func(peer.Endpoint) (peer.Credentials, error) {
			// Do not verify the certificate, because the old CA may be lost. That is safe: the request has no secret, and a
			// forged reply can only make the restore or undo refuse to run.
			unchecked := &tls.Config{ServerName: q.at.Host, InsecureSkipVerify: true} //nolint:gosec // See above.
			return peer.Credentials{TLS: unchecked, OnRejected: func(error) {}}, nil
		}
	}
	c := peer.NewClient(o, peer.Endpoint{Host: q.at.Host, Port: int(q.at.Port)})
	defer c.Close()
	resp, err := c.Do(ctx, &kmsg.ApiVersionsRequest{Version: 5, ClientSoftwareName: "moldau", ClientSoftwareVersion: "1", ClusterID: &q.clusterID, NodeID: q.broker})
	return err == nil && resp.(*kmsg.ApiVersionsResponse).ErrorCode == 0
}
