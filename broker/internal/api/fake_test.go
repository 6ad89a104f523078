package api

import (
	"context"
	"log/slog"
	"math/rand/v2"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/replica/fetchsession"
	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/coordinator/txn"
	"github.com/moldau-broker/moldau/protocol"
	"github.com/moldau-broker/moldau/protocol/config"
)

// newEnv returns the environment of broker 1, which is also the active controller. A Fake plays the
// node. It has no metadata and no partitions; newNode adds them.
func newEnv() *HandlerEnv {
	f := &Fake{
		OnImage:        noMetadata{}.Image,
		OnFeatures:     noMetadata{}.Features,
		OnLayers:       func(*controller.Image) config.LayeredSettings { return config.LayeredSettings{} },
		OnIsActive:     func() bool { return true },
		OnCallLocal:    stubController,
		OnCallAndApply: stubController,
		OnForward: func(context.Context, *kmsg.EnvelopeRequest) (*kmsg.EnvelopeResponse, error) {
			return nil, coordinator.ErrUnavailable
		},
		OnDescribe: func(context.Context) (QuorumState, error) {
			return QuorumState{LeaderID: 1, Epoch: 3, HighWatermark: 9}, nil
		},
		OnUsesLocalAddress: func(string) bool { return false },
		OnWarnLoopback:     func(*rpc.Conn, string) {},
		OnAutoCreate:       func(context.Context, string, ControllerSender) error { return coordinator.ErrUnavailable },
		OnNextID:           func(context.Context) (int64, error) { return 1000, nil },
	}
	f.env = &HandlerEnv{
		NodePasswords: func() map[string]string { return nil },

		NodeID: 1, ClusterID: "cluster", Logger: slog.New(slog.DiscardHandler), Buffers: new(protocol.BufferPool),
		FetchMaxBytes: 55 << 20, AutoCreateTopics: true,
		Metadata: f, Settings: f, Controller: f, Quorum: f, Advertiser: f, Topics: f, TxnRouter: f, ProducerIDs: f,
		Groups: stubGroups{}, Transactions: newMemTxnCoordinator(),
		Fetches: NewFetchSessions(fetchsession.Config{}, rand.New(rand.NewPCG(3, 4))),
	}
	return f.env
}

// Fake implements the interfaces of HandlerEnv. A test changes a method by setting its field.
type Fake struct {
	env *HandlerEnv

	OnImage                     func() *controller.Image
	OnFeatures                  func() Features
	OnLayers                    func(*controller.Image) config.LayeredSettings
	OnIsActive                  func() bool
	OnCallLocal, OnCallAndApply func(context.Context, controller.ClientRequest) (kmsg.Response, error)
	OnForward                   func(context.Context, *kmsg.EnvelopeRequest) (*kmsg.EnvelopeResponse, error)
	OnDescribe                  func(context.Context) (QuorumState, error)
	OnUsesLocalAddress          func(string) bool
	OnWarnLoopback              func(*rpc.Conn, string)
	OnAutoCreate                func(context.Context, string, ControllerSender) error
	OnNextID                    func(context.Context) (int64, error)
}

// Fake returns the fake of an environment that newEnv has made.
func (e *HandlerEnv) Fake() *Fake { return e.Controller.(*Fake) }

func (f *Fake) Image() *controller.Image                           { return f.OnImage() }
func (f *Fake) Features() Features                                 { return f.OnFeatures() }
func (f *Fake) Layers(im *controller.Image) config.LayeredSettings { return f.OnLayers(im) }
func (f *Fake) CheckDynamic(string, map[string]string) error       { return nil }
func (f *Fake) VoterIDs() []int32                                  { return nil }
func (f *Fake) RaiseKRaftVersion(context.Context, bool) error      { return nil }
func (f *Fake) IsDirCordoned(string) bool                          { return false }
func (f *Fake) IsActive() bool                                     { return f.OnIsActive() }
func (f *Fake) CheckNotFrozen() error                              { return nil }
func (f *Fake) Describe(ctx context.Context) (QuorumState, error)  { return f.OnDescribe(ctx) }
func (f *Fake) IsBehindPublishedPort(*rpc.Conn) bool               { return false }
func (f *Fake) UsesLocalAddress(listener string) bool              { return f.OnUsesLocalAddress(listener) }
func (f *Fake) WarnLoopback(c *rpc.Conn, host string)              { f.OnWarnLoopback(c, host) }
func (f *Fake) NextID(ctx context.Context) (int64, error)          { return f.OnNextID(ctx) }

func (f *Fake) ReportClosedConnection(uint64) {}

func (f *Fake) AwaitForwarded(context.Context) {}

func (f *Fake) CatchUp(context.Context) error { return nil }

func (f *Fake) CallLocal(ctx context.Context, req controller.ClientRequest) (kmsg.Response, error) {
	return f.OnCallLocal(ctx, req)
}

func (f *Fake) CallAndApply(ctx context.Context, req controller.ClientRequest) (kmsg.Response, error) {
	return f.OnCallAndApply(ctx, req)
}

func (f *Fake) Forward(ctx context.Context, req *kmsg.EnvelopeRequest) (*kmsg.EnvelopeResponse, error) {
	return f.OnForward(ctx, req)
}

func (f *Fake) HandleRequest(_ context.Context, req kmsg.Request) (kmsg.Response, error) {
	return req.ResponseKind(), nil
}

func (f *Fake) AutoCreate(ctx context.Context, topic string, send ControllerSender) error {
	return f.OnAutoCreate(ctx, topic, send)
}

func (*Fake) AnswerInquiry(_ context.Context, in txn.BrokerInquiry) []txn.ShardAnswer {
	return make([]txn.ShardAnswer, len(in.Shards))
}

func (f *Fake) AddPartitions(ctx context.Context, in txn.AddPartitionsRequest) (*kmsg.AddPartitionsToTxnResponseTransaction, error) {
	return f.env.addTxnPartitionsLocally(ctx, in)
}
