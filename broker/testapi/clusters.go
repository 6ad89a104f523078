package testapi

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
	"github.com/moldau-broker/moldau/protocol/config"
)

// mainCluster is the name of the cluster that the command line configures.
const mainCluster = "main"

// These limits catch a test suite that never deletes its clusters or snapshots. The suite gets a
// clear error before the server runs out of memory.
const (
	maxClusters  = 64
	maxSnapshots = 256
)

// namedCluster is a named test cluster, together with the faults that tests have injected into it
// through the HTTP API.
type namedCluster struct {
	*testcluster.Cluster
	name   string
	faults faultList
	log    *logTail
}

type clusterState struct {
	Name          string                  `json:"name"`
	ClusterID     string                  `json:"clusterId,omitzero"`
	Bootstrap     string                  `json:"bootstrapServers"`
	Nodes         []testcluster.NodeState `json:"nodes"`
	RegistryURLs  []string                `json:"registryUrls,omitzero" doc:"The schema registry of each node, if it is on."`
	CACertificate string                  `json:"caCertificate,omitzero" doc:"The generated PEM certificate that TLS clients must trust."`
}

func (c *namedCluster) describe() clusterState {
	nodes := c.DescribeNodes()
	var addresses []string
	for _, n := range nodes {
		addresses = append(addresses, n.Address)
	}
	return clusterState{c.name, c.ClusterID(), strings.Join(addresses, ","), nodes, c.RegistryURLs(), string(c.CACertificate())}
}

// clusterStateAndError returns the cluster's current state together with err. Operations that change the
// cluster use it as their result.
func (c operationContext) clusterStateAndError(err error) (clusterState, error) {
	return c.cluster.describe(), err
}

func (c operationContext) describeCluster(emptyPayload) (clusterState, error) {
	return c.clusterStateAndError(nil)
}

type advertisedAddressesInput struct {
	Advertise []string `json:"advertise,omitzero" doc:"For each node, the HOST:PORT that clients are told from now on, such as a mapped port of a container."`
}

type resetInput struct {
	advertisedAddressesInput
	Topics []createTopicInput `json:"topics,omitzero" doc:"Topics and records that exist after this reset and all later ones. Default: as before."`
}

func initialTopics(in []createTopicInput) (topics []broker.Topic, all []testcluster.TopicRecords, _ error) {
	for _, t := range in {
		records, err := t.decodeRecords(t.Records)
		if err != nil {
			return nil, nil, err
		}
		topics, all = append(topics, t.toTopic()), append(all, testcluster.TopicRecords{Topic: t.Name, Records: records})
	}
	return topics, all, nil
}

func (c operationContext) resetCluster(in resetInput) (clusterState, error) {
	if in.Topics != nil {
		topics, records, err := initialTopics(in.Topics)
		if err == nil {
			err = c.cluster.SetInitialTopics(topics, records)
		}
		if err != nil {
			return clusterState{}, err
		}
	}
	return c.clusterStateAndError(c.cluster.Reset(in.Advertise...))
}

type partitionNetworkInput struct {
	Nodes []int `json:"nodes,omitzero" doc:"No nodes: disconnect all clients. One node: isolate it from all other nodes. Several: isolate the first from the rest of them."`
}

func (c operationContext) partitionNetwork(in partitionNetworkInput) (emptyPayload, error) {
	return emptyPayload{}, c.cluster.PartitionNetwork(in.Nodes...)
}

func (c operationContext) healNetwork(emptyPayload) (emptyPayload, error) {
	c.cluster.HealNetwork()
	return emptyPayload{}, nil
}

type advanceTimeInput struct {
	Millis     int64 `json:"ms" min:"0" max:"315360000000" doc:"The time to skip, in milliseconds."`
	KeepGroups bool  `json:"keepGroups,omitzero" doc:"No time passes for groups, so they keep their members and offsets."`
}

func (c operationContext) advanceTime(in advanceTimeInput) (emptyPayload, error) {
	advance := c.cluster.AdvanceClock
	if in.KeepGroups {
		advance = c.cluster.AdvanceClockKeepingGroups
	}
	return emptyPayload{}, advance(c.ctx, time.Duration(in.Millis)*time.Millisecond)
}

type versionLimitsInput struct {
	KafkaVersion string           `json:"kafkaVersion,omitzero" doc:"A release of Kafka, such as 2.8. Default: all versions are offered."`
	MaxVersions  map[string]int16 `json:"maxVersions,omitzero" doc:"The highest version of single APIs, by name; -1 turns an API off."`
}

func (in versionLimitsInput) toLimits() (testcluster.VersionLimits, error) {
	release := kversion.FromString(in.KafkaVersion)
	if release == nil && in.KafkaVersion != "" {
		return nil, fmt.Errorf("kafkaVersion %q is unknown; name a release such as 2.8", in.KafkaVersion)
	}
	for name := range in.MaxVersions {
		if kafkaAPIName(name).key() < 0 {
			return nil, fmt.Errorf("maxVersions has the unknown API %q; use a name such as Produce", name)
		}
	}
	return func(key int16) (int16, bool) {
		if highest, ok := in.MaxVersions[kmsg.NameForKey(key)]; ok {
			return highest, highest >= 0
		}
		if release == nil {
			return math.MaxInt16, true
		}
		return release.LookupMaxKeyVersion(key)
	}, nil
}

func (c operationContext) limitAPIVersions(in versionLimitsInput) (emptyPayload, error) {
	limits, err := in.toLimits()
	if err == nil {
		c.cluster.SetMaxVersions(limits)
	}
	return emptyPayload{}, err
}

type resourceNameInput struct {
	Name string `json:"name"`
}

// validateURLSafeName rejects names that cannot be part of a URL path, because the DELETE request has
// the name in its path.
func (in resourceNameInput) validateURLSafeName() error {
	if strings.Trim(in.Name, ".") == "" || url.PathEscape(in.Name) != in.Name || len(in.Name) > 200 {
		return errors.New("use a name of 1 to 200 letters, digits, dashes and underscores")
	}
	return nil
}

type clusterNameAndAddressInput struct {
	resourceNameInput
	advertisedAddressesInput
	Port int `json:"port" default:"0" min:"0" max:"65535" doc:"The port of node 1; the other nodes get the following ports. 0 takes free ports."`
}

type startClusterInput struct {
	clusterNameAndAddressInput
	versionLimitsInput
	Nodes        int                 `json:"nodes" default:"1" min:"1" max:"9" doc:"The number of nodes."`
	Settings     map[string]string   `json:"settings,omitzero" doc:"Broker settings with Kafka's names. Settings that name a file, a URL or an address are rejected."`
	NodeSettings []map[string]string `json:"nodeSettings,omitzero" doc:"Further settings of node 1, node 2 and so on."`
	Topics       []createTopicInput  `json:"topics,omitzero" doc:"Topics and records that exist after startup and after each reset."`
	Users        map[string]string   `json:"users,omitzero" doc:"Passwords by user name. Clients must then authenticate with PLAIN or SCRAM."`
	TLS          bool                `json:"tls,omitzero" doc:"Clients must use TLS and trust caCertificate of the response."`
	SuperUsers   []string            `json:"superUsers,omitzero" doc:"Turns ACLs on. These users may do everything."`
	Registry     bool                `json:"registry,omitzero" doc:"Each node serves a schema registry on a free port; see registryUrls of the response."`
	Disk         bool                `json:"disk,omitzero" doc:"Store the data in a temporary directory instead of memory."`
	ClusterID    string              `json:"clusterId,omitzero" doc:"Default: a random id."`
	Seed         int64               `json:"seed,omitzero" min:"0" doc:"If not 0, the cluster id, topic ids and member ids are the same in each run."`
}

func (c operationContext) startCluster(in startClusterInput) (_ clusterState, err error) {
	listener := testcluster.LoopbackListener(in.Port)
	listener.Host, listener.AdvertisedHost = c.server.clientListener.Host, c.server.clientListener.AdvertisedHost
	cfg := testcluster.Config{
		Nodes: in.Nodes, Settings: in.Settings, NodeSettings: map[int]map[string]string{},
		Listeners: []broker.ClientListener{listener}, Advertise: in.Advertise,
		Users: in.Users, TLS: in.TLS, ACLs: in.SuperUsers != nil, SuperUsers: in.SuperUsers,
		Disk: in.Disk, ClusterID: in.ClusterID, Seed: uint64(in.Seed), Plugins: c.server.cfg.Broker.Plugins,
	}
	if cfg.MaxVersions, err = in.toLimits(); err != nil {
		return clusterState{}, err
	}
	for i, settings := range in.NodeSettings {
		cfg.NodeSettings[i+1] = settings
	}
	if err := checkSettingsAllowed(append(in.NodeSettings, in.Settings)...); err != nil {
		return clusterState{}, err
	}
	if in.Registry {
		cfg.Settings = map[string]string{config.RegistryListener: net.JoinHostPort(listener.Host, "0")}
		maps.Copy(cfg.Settings, in.Settings)
	}
	if cfg.Topics, cfg.Records, err = initialTopics(in.Topics); err != nil {
		return clusterState{}, err
	}
	return c.server.addCluster(in.resourceNameInput, func(log *slog.Logger) (*testcluster.Cluster, error) {
		cfg.Logger = log
		return testcluster.Start(cfg)
	})
}

// addCluster starts a cluster and makes it available under a name.
func (s *Server) addCluster(in resourceNameInput, start func(*slog.Logger) (*testcluster.Cluster, error)) (clusterState, error) {
	if err := s.reserveClusterName(in); err != nil {
		return clusterState{}, err
	}
	tail := new(logTail)
	started, err := start(tail.tee(s.cfg.Broker.Logger.With(slog.String("cluster", in.Name))))
	served := &namedCluster{Cluster: started, name: in.Name, log: tail}
	s.mu.Lock()
	closed := s.mu.closed
	if s.mu.clusters[in.Name] = served; err != nil {
		delete(s.mu.clusters, in.Name)
	}
	s.mu.Unlock()
	switch {
	case err != nil:
		return clusterState{}, err
	case closed:
		return clusterState{}, errors.Join(errors.New("the server has stopped"), started.Close())
	}
	return served.describe(), nil
}

func (s *Server) reserveClusterName(in resourceNameInput) error {
	if err := in.validateURLSafeName(); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, taken := s.mu.clusters[in.Name]; taken {
		return fmt.Errorf("the cluster %s exists; delete it or use another name", in.Name)
	}
	if len(s.mu.clusters) >= maxClusters {
		return fmt.Errorf("%d clusters are running; delete one first", maxClusters)
	}
	s.mu.clusters[in.Name] = nil
	return nil
}

func (s *Server) findCluster(name string) (*namedCluster, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c := s.mu.clusters[name]; c != nil {
		return c, nil
	}
	return nil, testcluster.NotFoundError("there is no cluster " + name)
}

type nameList struct {
	Names []string `json:"names"`
}

func sortedNames[V any](byName map[string]V) nameList {
	return nameList{append([]string{}, slices.Sorted(maps.Keys(byName))...)}
}

func (c operationContext) listClusters(emptyPayload) (nameList, error) {
	c.server.mu.Lock()
	defer c.server.mu.Unlock()
	return sortedNames(c.server.mu.clusters), nil
}

func (c operationContext) deleteCluster(in resourceNameInput) (emptyPayload, error) {
	if in.Name == mainCluster {
		return emptyPayload{}, errors.New("the main cluster ends only with the process; reset or stop it instead")
	}
	doomed, err := c.server.findCluster(in.Name)
	if err != nil {
		return emptyPayload{}, err
	}
	err = doomed.Close()
	c.server.mu.Lock()
	defer c.server.mu.Unlock()
	if c.server.mu.clusters[in.Name] == doomed {
		delete(c.server.mu.clusters, in.Name)
	}
	return emptyPayload{}, err
}
