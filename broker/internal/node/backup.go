package node

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/backup"
	"github.com/moldau-broker/moldau/broker/internal/backup/catalog"
	"github.com/moldau-broker/moldau/broker/internal/peer"
	"github.com/moldau-broker/moldau/broker/internal/settings"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/tagged/backupstate"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// lastPointTimeout is how long the final restore point may delay a shutdown.
const lastPointTimeout = 5 * time.Second

// backupRole connects the backup with a broker. It implements backup.Cluster and api.Backup.
type backupRole struct {
	*backup.Agent
	node   *Node
	leader *backup.Leader
	peers  *peer.Brokers
	rounds loopGroup
}

// CheckBackupEncryption rejects an unencrypted backup to a bucket, unless the user has allowed it. A local directory
// needs no encryption, because file permissions protect it. The check is not in package settings, because a restore
// must accept any settings.
func (o *Options) CheckBackupEncryption() error {
	s := o.Settings
	if !s.Remote.Backup || o.Harness.Remote != nil || s.Values.Bool(config.BackupUnencrypted) {
		return nil
	}
	if at, err := objectstore.ParseURL(s.Remote.URL); err != nil || at.Dir != "" || at.KeyFile != "" || at.S3.Encryption != "" {
		return err
	}
	return &settings.Error{
		Name: config.RemoteURL, Value: s.Remote.URL,
		Mend: "the backup would put all records, password hashes and secret settings into the bucket unencrypted; for a new bucket, run " +
			"`moldau remote new-key FILE` and add key-file=FILE to the URL; to go on without a key, set " + config.BackupUnencrypted + "=true",
	}
}

// create lets a broker take part in the rounds of a backup, if its settings ask for one.
func (r *backupRole) create(b *brokerRole) {
	n, s := b.node, b.node.Settings
	if !s.Remote.Backup {
		return
	}
	options := n.peers
	options.RequestTimeout = backup.UploadTimeout
	r.node, r.peers = n, b.newBrokersWith(options)
	cfg := backup.Config{
		NodeID: s.NodeID, Store: n.remote, Interval: s.Remote.BackupInterval, Retention: s.Remote.BackupRetention,
		DailyRetention: s.Remote.DailyRetention, WeeklyRetention: s.Remote.WeeklyRetention, Day: 24 * time.Hour, WallClock: time.Now,
		Limits: catalog.DefaultLimits, Parallel: 4, Logger: n.Logger, Metrics: backup.NewMetrics(n.Metrics), Random: rand.Uint64,
		Replicas: b.replicas.Manager, Transactions: b.coordinators.Transactions, Cluster: r,
	}
	if s.Remote.LeftOut != nil {
		cfg.IsLeftOut = s.Remote.LeftOut.MatchString
	}
	r.Agent, r.leader = backup.NewAgent(cfg), backup.NewLeader(cfg)
	b.env.Backup = r
}

func (r *backupRole) start(context.Context) error {
	if r.node.images.Newest().Restored().ReadOnly {
		r.node.Logger.Warn("this cluster was restored with --read-only, so it has no backup")
		return nil
	}
	r.RegisterAge(r.node.Metrics)
	r.rounds.Go(r.leader.Run)
	return nil
}

// stop takes a final restore point, so that the backup of a single node is up to date after a clean shutdown.
func (r *backupRole) stop() {
	defer r.peers.Close()
	r.rounds.stop()
	if r.node.failure == nil && !r.Image().Restored().ReadOnly {
		ctx, cancel := context.WithTimeout(context.Background(), lastPointTimeout)
		defer cancel()
		r.leader.Round(ctx)
	}
}

func (r *backupRole) State() backupstate.State {
	s := r.Agent.State()
	if r.Image().Restored().ReadOnly {
		s.Trouble = "this cluster was restored with --read-only"
	}
	return s
}

func (r *backupRole) Image() *controller.Image { return r.node.images.Newest() }

func (r *backupRole) HasController() bool { return r.node.control.Quorum.Status().LeaderID >= 0 }

func (r *backupRole) Voters() []metadata.VoterNode {
	if st := r.node.control.Quorum.Status(); st.KRaftVersion > 0 {
		return st.Voters
	}
	return nil
}

func (r *backupRole) Call(ctx context.Context, node int32, request []byte) ([]byte, error) {
	if node == r.node.Settings.NodeID {
		return r.ServeStep(ctx, request), nil
	}
	req := &kmsg.WriteTxnMarkersRequest{Version: 1}
	backupstate.SetStep(&req.UnknownTags, request)
	resp, err := r.peers.Do(ctx, node, req)
	if err != nil {
		return nil, err
	}
	if reply := backupstate.Step(&resp.(*kmsg.WriteTxnMarkersResponse).UnknownTags); reply != nil {
		return reply, nil
	}
	return nil, errors.New("at the time of that attempt, it ran without moldau.backup.enable=true, or was Apache Kafka")
}
