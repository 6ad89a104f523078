package broker

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/api"
	"github.com/moldau-broker/moldau/broker/internal/control/quorum/kraft"
	"github.com/moldau-broker/moldau/broker/internal/observe/admin"
	"github.com/moldau-broker/moldau/broker/internal/observe/telemetry"
	"github.com/moldau-broker/moldau/broker/internal/peer"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/fetchsession"
	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/coordinator/txn"
	"github.com/moldau-broker/moldau/protocol"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// newHandlerEnv returns what the request handlers need from this broker.
func (r *runningNode) newHandlerEnv(buffers *protocol.BufferPool) *api.HandlerEnv {
	deps := handlerDeps{r, &loopbackAddressWarner{log: r.log, listeners: r.settings.listeners}}
	slots := int(r.settings.values.Int("max.incremental.fetch.session.cache.slots"))
	if slots == 0 {
		slots = -1 // In fetchsession.Config, 0 would select the default number of slots.
	}
	env := &api.HandlerEnv{
		NodeID: r.meta.NodeID, ClusterID: r.meta.ClusterID, Logger: r.log, LogLevel: r.cfg.LogLevel, Buffers: buffers,
		Metadata: deps, Settings: deps, Controller: deps, Quorum: deps, Advertiser: deps, Topics: deps, TxnRouter: deps,
		Groups: r.groups, Transactions: r.txns, ShareState: r.shareState, ProducerIDs: r.ids,

		Replicas:      r.replicas,
		Fetches:       api.NewFetchSessions(fetchsession.Config{Slots: slots}, rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))),
		FetchMaxBytes: int(r.settings.values.Int("fetch.max.bytes")),

		SharePartitions: r.sharePartitions,

		Quotas:           r.control.quotas,
		Requests:         r.serverMetrics().Requests,
		Telemetry:        r.telemetry,
		TokenSecret:      r.settings.delegationTokenConfig().Secret,
		AutoCreateTopics: r.settings.values.Bool("auto.create.topics.enable"),
	}
	protocols := config.SplitList(strings.ToLower(r.settings.values("group.coordinator.rebalance.protocols")))
	env.NoConsumerProtocol, env.NoStreamsProtocol = !slices.Contains(protocols, "consumer"), !slices.Contains(protocols, "streams")
	if r.security.Authorizer != nil {
		env.Authorizer = r.security.Authorizer
	}
	return env
}

// handlerDeps implements the interfaces of api.HandlerEnv.
type handlerDeps struct {
	r      *runningNode
	warner *loopbackAddressWarner
}

func (d handlerDeps) Image() *controller.Image              { return d.r.control.image.Load() }
func (d handlerDeps) Features() api.Features                { return d.r.featuresForAPIVersions() }
func (d handlerDeps) IsDirCordoned() bool                   { return d.r.settings.isDirCordoned(d.Image()) }
func (d handlerDeps) IsActive() bool                        { return d.r.control.isActiveController() }
func (d handlerDeps) WarnLoopback(c *rpc.Conn, host string) { d.warner.warnOncePerListener(c, host) }

func (d handlerDeps) Layers(im *controller.Image) config.LayeredSettings {
	return staticAndDynamicSettings(d.r.settings.static, im, d.r.meta.NodeID)
}

func (d handlerDeps) CheckDynamic(node string, after map[string]string) error {
	return d.r.checkDynamicSettings(node, after)
}

func (d handlerDeps) CallLocal(ctx context.Context, req controller.ClientRequest) (kmsg.Response, error) {
	return d.r.control.CallLocalController(ctx, req)
}

func (d handlerDeps) CallAndApply(ctx context.Context, req controller.ClientRequest) (kmsg.Response, error) {
	return d.r.control.CallControllerAndAwaitApply(ctx, req)
}

func (d handlerDeps) Forward(ctx context.Context, req *kmsg.EnvelopeRequest) (*kmsg.EnvelopeResponse, error) {
	return d.r.control.forwardToController(ctx, req)
}

func (d handlerDeps) Describe(ctx context.Context) (api.QuorumState, error) {
	return d.r.describeQuorum(ctx)
}

func (d handlerDeps) HandleRequest(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	return d.r.control.node.HandleRequest(ctx, req)
}

func (d handlerDeps) UsesLocalAddress(name string) bool {
	return slices.ContainsFunc(d.r.settings.listeners, func(l listener) bool { return l.Name == name && l.AdvertisedHost == "" })
}

func (d handlerDeps) AutoCreate(ctx context.Context, topic string, send api.ControllerSender) error {
	return d.r.autoCreateTopic(ctx, topic, send)
}

func (d handlerDeps) AddPartitions(ctx context.Context, in txn.AddPartitionsRequest) (*kmsg.AddPartitionsToTxnResponseTransaction, error) {
	return d.r.addPartitionsToTxn(ctx, in)
}

// featuresForAPIVersions returns the supported and finalized feature levels for an ApiVersions
// response.
func (r *runningNode) featuresForAPIVersions() api.Features {
	f := api.Features{Epoch: -1, Supported: advertisedFeatureRanges()}
	if im := r.control.image.Load(); im != nil { // Nil if another controller asks before metadata is loaded.
		f.Epoch, f.Finalized = im.Offset-1, im.FeatureLevels()
		f.Finalized[metadata.FeatureKRaftVersion] = r.control.node.Status().KRaftVersion
	}
	return f
}

// advertisedFeatureRanges returns the supported levels of each feature. Callers must not change the map.
var advertisedFeatureRanges = sync.OnceValue(func() map[string]api.FeatureLevelRange {
	ranges := map[string]api.FeatureLevelRange{}
	for name, levels := range controller.SupportedFeatures() {
		ranges[name] = api.FeatureLevelRange{Min: levels.Min, Max: levels.Max}
	}
	return ranges
})

// writeTxnMarkers writes transaction markers on the given broker, which may be this one. It
// returns nil if the request to another broker fails.
func (r *runningNode) writeTxnMarkers(ctx context.Context, broker int32, req *kmsg.WriteTxnMarkersRequest) *kmsg.WriteTxnMarkersResponse {
	if broker == r.meta.NodeID {
		return api.WriteTxnMarkers(ctx, r.replicas, r.groups, req)
	}
	resp, err := r.neighbours.Do(ctx, broker, req)
	if err != nil {
		r.log.Debug("a broker did not write transaction markers, they are sent again", slog.Int("broker", int(broker)), slog.Any("err", err))
		return nil
	}
	return resp.(*kmsg.WriteTxnMarkersResponse)
}

// peerConnectionOptions returns the options that all connections to other nodes use.
func (r *runningNode) peerConnectionOptions() peer.Options {
	return peer.Options{
		Dial: r.cfg.DialFunc, Credentials: r.security.PeerCredentials, ClientID: strconv.Itoa(int(r.settings.nodeID)), Logger: r.log,
		RequestTimeout: r.settings.values.DurationFromMillis("replica.socket.timeout.ms"),
		SetupTimeout:   r.settings.values.DurationFromMillis("socket.connection.setup.timeout.ms"),
	}
}

// allocateProducerIDs requests a block of producer ids from the controller. It waits until
// this broker is registered.
func (r *runningNode) allocateProducerIDs(ctx context.Context) (first int64, count int32, err error) {
	select {
	case <-r.ready:
	case <-ctx.Done():
		return 0, 0, ctx.Err()
	}
	req := kmsg.NewPtrAllocateProducerIDsRequest()
	req.BrokerID, req.BrokerEpoch = r.meta.NodeID, r.member.brokerEpoch()
	resp, err := r.control.sendToController(ctx, req)
	if err != nil {
		return 0, 0, err
	}
	block := resp.(*kmsg.AllocateProducerIDsResponse)
	return block.ProducerIDStart, block.ProducerIDLen, kerr.ErrorForCode(block.ErrorCode)
}

// describeQuorum returns the quorum's state for DescribeQuorum.
func (r *runningNode) describeQuorum(ctx context.Context) (api.QuorumState, error) {
	st, voters, observers, err := r.control.node.DescribeQuorum(ctx)
	if err != nil {
		return api.QuorumState{}, err
	}
	q := api.QuorumState{LeaderID: st.LeaderID, Epoch: st.Epoch, HighWatermark: st.Committed}
	for i, p := range voters {
		v := toQuorumReplica(p)
		for _, ep := range st.Voters[i].Endpoints {
			v.Endpoints = append(v.Endpoints, api.QuorumEndpoint{Name: ep.Name, Host: ep.Host, Port: ep.Port})
		}
		q.Voters = append(q.Voters, v)
	}
	for _, p := range observers {
		q.Observers = append(q.Observers, toQuorumReplica(p))
	}
	return q, nil
}

func toQuorumReplica(p kraft.ReplicaProgress) api.QuorumReplica {
	return api.QuorumReplica{
		ID: p.Replica.ID, DirectoryID: p.Replica.DirectoryID, LogEndOffset: p.End, FetchedAt: p.FetchedAt, CaughtUpAt: p.CaughtUpAt,
	}
}

// newTopicConfigLookup returns a function that looks up the effective configuration of a topic in
// the given metadata image.
func (r *runningNode) newTopicConfigLookup(im *controller.Image) func(topic string) replica.TopicConfig {
	layers := staticAndDynamicSettings(r.settings.static, im, r.meta.NodeID)
	return func(topic string) replica.TopicConfig {
		l := layers
		l.Topic = im.ResourceConfig(controller.KindTopic, topic)
		cfg := replica.NewTopicConfig(l.TopicSettingGetter())
		cfg.Log.ProducerIDExpiry = l.BrokerSettingGetter().DurationFromMillis("producer.id.expiration.ms")
		cfg.Rules.HeaderOnly = l.BrokerSettingGetter()(config.ProduceValidation) == "header"
		return cfg
	}
}

// hostName returns this machine's name, the default for advertised addresses.
func hostName() string {
	name, err := os.Hostname()
	if err != nil || name == "" {
		return "localhost"
	}
	return name
}

// setUpTelemetry creates the receiver of client metrics, if the broker serves metrics on an admin
// listener.
func (r *runningNode) setUpTelemetry() {
	if r.settings.admin == "" || r.cfg.Gatherer == nil {
		return
	}
	r.telemetry = telemetry.NewReceiver(telemetry.Config{
		MaxBytes: int(r.settings.values.Int("telemetry.max.bytes")), Image: r.control.image.Load, Logger: r.log, Registerer: r.cfg.Metrics,
	})
}

// serveMetricsAndConsole makes the admin listener serve metrics, the web console and the other HTTP
// paths that need a started node. It does nothing if there is no admin listener.
func (r *runningNode) serveMetricsAndConsole() {
	if r.adminRouter == nil {
		return
	}
	r.metricsNode = r.newMetricsExporter()
	r.adminRouter.SetHandlerAfterStartup(admin.Handler(admin.Options{
		NewGatherer: r.newPrometheusGatherer, KafkaMetrics: r.metricsNode, CACertificate: r.CACertificate(), Console: r.newWebConsole(),
		Hosts: r.settings.adminHostNames(),
	}))
}
