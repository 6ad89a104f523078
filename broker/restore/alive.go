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

// This file finds out whether a cluster still runs. A busy one stores restore points, and an idle one may answer on the network.

// ErrStillRuns means that a command would take the store away from a cluster that runs.
var ErrStillRuns = errors.New("still runs")

func (r *nodeRestore) mustLookForOldCluster() bool {
	return !r.ReadOnly && !r.TakeOver && r.generation > r.listing.Generation()
}

// checkOwnStore refuses a node that would write to a used store, although the restore watches and marks another one. The
// first may be that of a cluster that runs, and --from a copy of it.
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
	if !r.mustLookForOldCluster() {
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

// search looks for a running cluster of the backup.
type search struct {
	*source
	dial     func(ctx context.Context, network, address string) (net.Conn, error) // Nil for the real network.
	interval time.Duration                                                        // Of the backup, if the newest restore point does not say; 0 for the default.
	out      io.Writer
}

const (
	defaultInterval = 10 * time.Second // Of moldau.backup.interval.ms.
	// maxInterval bounds the wait, because the interval comes from the store.
	maxInterval = time.Hour
	askTimeout  = 2 * time.Second
	// maxAsked bounds the connections, because the addresses come from the store.
	maxAsked = 4 * parallel
)

// findSignOfLife says why a cluster of the given generation or a later one seems to run, or returns "".
func (s search) findSignOfLife(ctx context.Context, from int32) (string, error) {
	name, _ := s.listing.Newest(func(catalog.Name) bool { return true })
	last, im, err := s.load(ctx, name)
	if err != nil && !errors.Is(err, catalog.ErrDamaged) { // The operator may restore an older restore point because of damage.
		return "", err
	}
	if sign, err := s.askBrokers(ctx, from, last, im); sign != "" || err != nil {
		return sign, err
	}
	newest, patience := s.listing.Generation(), s.patience(last)
	fmt.Fprintf(s.out, "Waiting %v to check that the original cluster is no longer writing to the store.\n", patience)
	known := map[catalog.Name]bool{}
	for _, n := range s.listing.Points {
		known[n] = true
	}
	const looks = 5
	for range looks {
		if err := retry.Sleep(ctx, patience/looks); err != nil {
			return "", err
		}
		now, err := s.List(ctx, "")
		if err != nil {
			return "", err
		}
		// A later generation is that of the other nodes of this restore, which may be faster.
		if n, ok := now.Newest(func(n catalog.Name) bool { return from <= n.Generation && n.Generation <= newest && !known[n] }); ok {
			return fmt.Sprintf("it has just written the restore point %v", n), nil
		}
	}
	return s.askBrokers(ctx, from, last, im) // Nodes that have kept their disks may have started together with this command.
}

// patience returns two and a half times the longest time between two restore points of a busy cluster. last may be nil.
func (s search) patience(last *catalog.RestorePoint) time.Duration {
	interval := cmp.Or(s.interval, defaultInterval)
	if last != nil && last.IntervalMs > 0 { // Release 0.1.0 did not store it.
		interval = time.Duration(min(last.IntervalMs, maxInterval.Milliseconds())) * time.Millisecond
	}
	if last != nil && !last.Name.Consistent {
		interval *= 2 // During a long upload, the leader stores a restore point in about each fourth interval.
	}
	return (min(max(interval, time.Second), maxInterval) * 5 / 2).Round(100 * time.Millisecond)
}

// askBrokers asks at the addresses of the newest restore point, unless that is nil.
func (s search) askBrokers(ctx context.Context, from int32, last *catalog.RestorePoint, im *controller.Image) (string, error) {
	if im == nil {
		return "", nil
	}
	name := last.Name
	var ids []string
	if name.Generation >= from {
		ids = append(ids, cmp.Or(im.Restored().ClusterID, s.clusterID))
	}
	if newest := s.listing.Generation(); newest > name.Generation { // It runs without a backup, if at all.
		note, err := s.readNote(ctx, s.listing, newest)
		if err != nil {
			return "", err
		}
		ids = append(ids, note.ClusterID)
	}
	var questions []question
	for b := range im.Brokers() {
		for _, e := range b.Endpoints {
			for _, id := range ids {
				questions = append(questions, question{id, b.ID, e})
			}
		}
	}
	var sign string
	err := forEach(ctx, questions[:min(len(questions), maxAsked)], maxAsked, func(ctx context.Context, q question) error {
		if s.isThere(ctx, q) {
			return &answer{q}
		}
		return nil
	})
	if a, ok := errors.AsType[*answer](err); ok {
		sign, err = a.Error(), nil
	}
	return sign, err
}

// A question asks whether a broker of a cluster listens at an address.
type question struct {
	clusterID string
	broker    int32
	at        controller.Endpoint
}

// An answer ends the other questions.
type answer struct{ question }

func (a *answer) Error() string {
	return fmt.Sprintf("its broker %d is reachable at %s:%d", a.broker, a.at.Host, a.at.Port)
}

// isThere asks with ApiVersions, which needs no login, and fails on any other node than the named one (KIP-1242).
func (s search) isThere(ctx context.Context, q question) bool {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	o := peer.Options{Dial: s.dial, ClientID: "moldau-restore", FixedVersions: true, MaxResponseBytes: 1 << 20}
	if o.Dial == nil {
		o.Dial = new(net.Dialer).DialContext
	}
	if q.at.Protocol == 1 || q.at.Protocol == 3 { // SSL and SASL_SSL.
		o.Credentials = func(peer.Endpoint) (peer.Credentials, error) {
			// The old authority may be lost. The request has no secret, and a forged answer causes only a refusal.
			unchecked := &tls.Config{ServerName: q.at.Host, InsecureSkipVerify: true} //nolint:gosec // See above.
			return peer.Credentials{TLS: unchecked, OnRejected: func(error) {}}, nil
		}
	}
	c := peer.NewClient(o, peer.Endpoint{Host: q.at.Host, Port: int(q.at.Port)})
	defer c.Close()
	resp, err := c.Do(ctx, &kmsg.ApiVersionsRequest{Version: 5, ClientSoftwareName: "moldau", ClientSoftwareVersion: "1", ClusterID: &q.clusterID, NodeID: q.broker})
	return err == nil && resp.(*kmsg.ApiVersionsResponse).ErrorCode == 0
}
