package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/api"
	"github.com/moldau-broker/moldau/broker/internal/control/formation"
	"github.com/moldau-broker/moldau/broker/internal/observe/admin"
	"github.com/moldau-broker/moldau/broker/internal/peer"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// askTimeout is the timeout for asking one controller for the cluster id.
const askTimeout = 500 * time.Millisecond

// storageFormatConfig holds the directory id, the voter set and the SCRAM users with which a node
// formats its data directory. Only the initial voters of a dynamic quorum
// (controller.quorum.bootstrap.servers) need the directory id and the voter set.
type storageFormatConfig struct {
	directory [16]byte
	voters    *metadata.VotersRecord                // nil if another controller has formatted its directory first.
	users     []*metadata.UserScramCredentialRecord // The SCRAM users that were passed to Format.
}

// discoverCluster finds out which cluster this node belongs to if its data directory is empty, so
// that the user does not have to format the directory. The other nodes may run Apache Kafka. If ctx
// is canceled, discoverCluster returns no error.
//
// The method depends on the kind of node:
//   - A broker waits until a controller reports the cluster id.
//   - A controller negotiates with the other controllers whether to create a cluster or to join one
//     (see package formation). With static voters it skips this if the user has given a cluster id.
func (r *runningNode) discoverCluster(ctx context.Context) (storageFormatConfig, error) {
	s := r.settings
	dynamic := s.roles.Controller && len(s.quorum.Servers) > 0
	if s.isSingleNode() || r.cfg.ClusterID != "" && !dynamic {
		return storageFormatConfig{}, nil
	}
	if _, err := r.cfg.FS.Stat(filepath.Join(s.dir, "meta.properties")); !errors.Is(err, fs.ErrNotExist) {
		return storageFormatConfig{}, nil // Opening the directory reports any other error.
	}
	if err := checkNoUnrelatedFiles(r.cfg.FS, s.dir); err != nil {
		return storageFormatConfig{}, err
	}
	r.setHealthState(admin.Starting, "a controller that knows its cluster")
	if s.roles.Controller {
		return r.negotiateClusterBootstrap(ctx)
	}
	_, err := r.chooseBootstrapPlan(ctx, nil)
	return storageFormatConfig{}, err
}

// negotiateClusterBootstrap decides whether this node creates a new cluster or joins an existing one.
// Until then, it serves its node id, directory id and address to the other unformatted controllers.
func (r *runningNode) negotiateClusterBootstrap(ctx context.Context) (f storageFormatConfig, err error) {
	s := r.settings
	if f.directory, err = loadOrCreateDirectoryID(r.cfg.FS, s.dir); err != nil {
		return f, fmt.Errorf("data directory %s cannot be written: %w", s.dir, err)
	}
	self := formation.UnformattedController{ID: s.nodeID, Directory: f.directory}
	for _, at := range s.kraftConfig(logstore.MetaProperties{NodeID: s.nodeID}).Endpoints {
		if at.Name == s.controllerListener() {
			self.Host, self.Port = at.Host, at.Port
		}
	}
	srv, err := r.serveOnControllerListeners(api.ControllerIdentity{Node: self}, new(protocol.BufferPool))
	if err != nil {
		return f, err
	}
	defer r.shutdownServer(srv)
	plan, err := r.chooseBootstrapPlan(ctx, &self)
	if plan.Found == nil || len(s.quorum.Voters) > 0 { // Static voters derive the cluster id from their list.
		return f, err
	}
	if len(plan.Found) == 1 {
		r.log.Warn("this node forms a cluster of its own, because all addresses in controller.quorum.bootstrap.servers lead to itself: "+
			"if the cluster should have several controllers, list the address of each", slog.Any("addresses", s.quorum.Servers))
	}
	f.voters = &metadata.VotersRecord{}
	for _, v := range plan.Found {
		f.voters.Voters = append(f.voters.Voters, metadata.VoterNode{
			ID: v.ID, DirectoryID: v.Directory, MaxKRaftVersion: 1,
			Endpoints: []metadata.VoterEndpoint{{Name: s.controllerListener(), Host: v.Host, Port: v.Port}},
		})
	}
	sum := formation.DeriveClusterID(plan.Found)
	r.cfg.ClusterID = cmp.Or(r.cfg.ClusterID, clusterIDFromHash(sum[:]))
	return f, nil
}

// loadOrCreateDirectoryID returns the id that an empty directory will be formatted with. The id is
// saved to survive a restart, because other nodes may already have stored it in their voter
// set.
func loadOrCreateDirectoryID(fsys vfs.FS, dir string) ([16]byte, error) {
	path := filepath.Join(dir, reservedIDFile)
	if stored, err := vfs.ReadFile(fsys, path); err == nil && len(stored) == 16 {
		return [16]byte(stored), nil
	}
	if err := fsys.MkdirAll(dir, 0o755); err != nil {
		return [16]byte{}, err
	}
	id := newRandomUUID()
	return id, errors.Join(fsys.SyncDir(filepath.Dir(dir)), vfs.WriteFileAtomic(fsys, path, id[:]))
}

// reservedIDFile is the name of the file that stores the directory id until meta.properties is
// written.
const reservedIDFile = ".moldau_directory_id"

// chooseBootstrapPlan queries the other controllers to decide whether this node creates a cluster or
// joins one. It retries until there is a decision. If the node joins a cluster and
// r.cfg.ClusterID is empty, chooseBootstrapPlan stores the cluster's id there. Pass nil for self if
// this node cannot create a cluster.
func (r *runningNode) chooseBootstrapPlan(ctx context.Context, self *formation.UnformattedController) (formation.BootstrapPlan, error) {
	backoff := peer.Backoff{Min: 10 * time.Millisecond, Max: askTimeout / 2}
	warn := time.Tick(quorumPatience)
	for {
		servers, answers := r.fetchControllerIdentities(ctx)
		if self != nil && (r.settings.quorum.ListsSelf || len(r.settings.quorum.Voters) > 0) {
			servers, answers["this node"] = append(servers, "this node"), formation.ClusterIDProbeResponse{Node: *self}
		}
		plan, err := formation.ChooseBootstrapPlan(self, servers, answers)
		if plan.Join != "" && r.cfg.ClusterID == "" {
			r.log.Info("joining a cluster", slog.String("cluster_id", plan.Join))
			r.cfg.ClusterID = plan.Join
		}
		if err != nil || len(plan.Wait) == 0 {
			return plan, err
		}
		select {
		case <-warn:
			r.log.Warn("this node has an empty data directory and waits for controllers: start them, or correct their addresses. "+
				"A new cluster needs all its controllers once, because a missing one may have the data of an existing cluster",
				slog.Any("controllers", plan.Wait))
		case <-time.After(backoff.Next()):
		case <-ctx.Done():
			return formation.BootstrapPlan{}, nil
		}
	}
}

// fetchControllerIdentities queries the identity of all other controllers concurrently. It returns their
// addresses, and the answers keyed by address.
func (r *runningNode) fetchControllerIdentities(ctx context.Context) (servers []string, answers map[string]formation.ClusterIDProbeResponse) {
	answers = make(map[string]formation.ClusterIDProbeResponse)
	var mu sync.Mutex
	var asking sync.WaitGroup
	for _, at := range r.settings.otherControllerEndpoints() {
		servers = append(servers, at.Address())
		asking.Go(func() {
			if id, ok := r.fetchControllerIdentity(ctx, at); ok {
				mu.Lock()
				defer mu.Unlock()
				answers[at.Address()] = formation.ClusterIDProbeResponse(id)
			}
		})
	}
	asking.Wait()
	return servers, answers
}

// otherControllerEndpoints returns the addresses of all configured controllers except this node.
func (s *settings) otherControllerEndpoints() (out []peer.Endpoint) {
	listener := s.controllerListener()
	for _, v := range s.quorum.Voters {
		if v.ID != s.nodeID {
			out = append(out, peer.Endpoint{Listener: listener, Host: v.Host, Port: v.Port})
		}
	}
	for _, server := range s.quorum.Servers {
		host, portText, _ := net.SplitHostPort(server)
		port, _ := strconv.Atoi(portText) // Validated when the settings were parsed.
		out = append(out, peer.Endpoint{Listener: listener, Host: host, Port: port})
	}
	return out
}

// fetchControllerIdentity requests the identity of one controller with DescribeCluster. It returns false
// if the controller does not answer.
func (r *runningNode) fetchControllerIdentity(ctx context.Context, at peer.Endpoint) (api.ControllerIdentity, bool) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	c := peer.NewClient(r.peerConnectionOptions(), at)
	defer c.Close()
	req := kmsg.NewPtrDescribeClusterRequest()
	req.Version, req.EndpointType = 1, 2 // 2 means controller endpoints (KIP-919).
	resp, err := c.Do(ctx, req)
	if err != nil {
		r.log.Debug("a controller did not tell its cluster", slog.String("controller", at.Address()), slog.Any("err", err))
		return api.ControllerIdentity{}, false
	}
	return api.ParseControllerIdentity(resp.(*kmsg.DescribeClusterResponse))
}
