package restore

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/backup/catalog"
	"github.com/moldau-broker/moldau/broker/internal/peer"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/retry"
)

// This file finds out whether a cluster still runs. A busy one stores cuts, and an idle one may answer on the network.

// ErrStillRuns means that a command would take the store away from a cluster that runs.
var ErrStillRuns = errors.New("still runs")

func (r *nodeRestore) mustLookForOldCluster() bool {
	return !r.ReadOnly && !r.TakeOver && r.generation > r.listing.Generation()
}

func (r *nodeRestore) checkOldClusterIsGone(ctx context.Context) error {
	if !r.mustLookForOldCluster() {
		return nil
	}
	s := search{source: r.source, dial: r.Node.DialFunc, interval: r.settings.Remote.BackupInterval, out: r.out}
	sign, err := s.findSignOfLife(ctx, 0)
	if sign != "" {
		return fmt.Errorf("the old cluster %w: %s. Nothing was changed. If only some nodes are lost, start them empty, and run moldau cluster replace. "+
			"For a drill, add --read-only. Otherwise stop the old cluster, or add --take-over, which ends its backup and its uploads", ErrStillRuns, sign)
	}
	return err
}

// search looks for a running cluster of the backup.
type search struct {
	*source
	dial     func(ctx context.Context, network, address string) (net.Conn, error) // Nil for the real network.
	interval time.Duration                                                        // The longest between two cuts to expect; 0 for the default.
	out      io.Writer
}

const (
	defaultInterval = 10 * time.Second // Of moldau.backup.interval.ms.
	askTimeout      = 2 * time.Second
	// maxAsked bounds the connections, because the addresses come from the store.
	maxAsked = 4 * parallel
)

// findSignOfLife says why a cluster of the given generation or a later one seems to run, or returns "".
func (s search) findSignOfLife(ctx context.Context, from int32) (string, error) {
	if sign, err := s.askBrokers(ctx, from); sign != "" || err != nil {
		return sign, err
	}
	newest, patience := s.listing.Generation(), s.patience()
	fmt.Fprintf(s.out, "Watching the store for %v, to see whether that cluster still writes.\n", patience)
	known := map[catalog.Name]bool{}
	for _, n := range s.listing.Cuts {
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
			return fmt.Sprintf("it has just stored the cut %v", n), nil
		}
	}
	return s.askBrokers(ctx, from) // Nodes that have kept their disks may have started together with this command.
}

// patience returns two and a half intervals, of at most a minute. The last cuts show if the interval was shorter than expected.
func (s search) patience() time.Duration {
	interval := min(cmp.Or(s.interval, defaultInterval), time.Minute)
	var gaps []time.Duration
	for last := s.listing.Cuts[max(len(s.listing.Cuts)-10, 0):]; len(last) > 1; last = last[1:] {
		gaps = append(gaps, last[1].Noted().Sub(last[0].Noted()).Abs())
	}
	if slices.Sort(gaps); len(gaps) > 2 {
		interval = min(interval, gaps[len(gaps)/2])
	}
	return (max(interval, time.Second) * 5 / 2).Round(100 * time.Millisecond)
}

// askBrokers asks at the addresses of the newest cut.
func (s search) askBrokers(ctx context.Context, from int32) (string, error) {
	name, _ := s.listing.Newest(func(catalog.Name) bool { return true })
	_, im, err := s.load(ctx, name)
	if errors.Is(err, catalog.ErrDamaged) { // The operator may restore an older cut for this reason.
		return "", nil
	} else if err != nil {
		return "", err
	}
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
	err = forEach(ctx, questions[:min(len(questions), maxAsked)], maxAsked, func(ctx context.Context, q question) error {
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
	return fmt.Sprintf("its broker %d answers at %s:%d", a.broker, a.at.Host, a.at.Port)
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
			config := &tls.Config{ServerName: q.at.Host, InsecureSkipVerify: true} //nolint:gosec // See above.
			return peer.Credentials{TLS: config, OnRejected: func(error) {}}, nil
		}
	}
	c := peer.NewClient(o, peer.Endpoint{Host: q.at.Host, Port: int(q.at.Port)})
	defer c.Close()
	resp, err := c.Do(ctx, &kmsg.ApiVersionsRequest{Version: 5, ClientSoftwareName: "moldau", ClientSoftwareVersion: "1", ClusterID: &q.clusterID, NodeID: q.broker})
	return err == nil && resp.(*kmsg.ApiVersionsResponse).ErrorCode == 0
}
