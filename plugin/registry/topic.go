package registry

import (
	"cmp"
	"context"
	"errors"
	"log/slog"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/plugin/internal/journal"
	"github.com/moldau-broker/moldau/plugin/registry/internal/record"
	"github.com/moldau-broker/moldau/plugin/registry/internal/state"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/config"
)

func (r *registry) newWriter() *journal.Writer[*state.Image] {
	return journal.NewWriter(r.follower, journal.WriterOptions{
		Check: r.checkNoOtherRegistry, OnConflict: r.metrics.conflicts.Inc,
		Probe: toJournal(record.New(record.Key{Type: record.TypeNoop}, nil)),
		OnWeakSettings: func(command string) {
			r.log.Warn("the settings of the schema registry's topic let a fault lose schemas, whose ids would then be given again",
				slog.String("run", command))
		},
	})
}

// write commits the records of a decision; see journal.Writer.Write. The follower must have caught up since the
// request arrived.
func (r *registry) write(ctx context.Context, decide func(*state.Image) ([]record.Record, error)) error {
	err := r.writer.Write(ctx, func(v *view) (out []journal.Record, err error) {
		records, err := decide(v.State)
		for _, rec := range records {
			out = append(out, toJournal(rec))
		}
		return out, err
	})
	switch failed, ok := errors.AsType[*journal.WriteError](err); {
	case errors.Is(err, journal.ErrNoTurn):
		return state.Errorf(state.TimedOut, "The write has waited too long for earlier writes. Nothing was changed.")
	case !ok:
		return err
	case failed.IsUnclear:
		return r.explain(state.TimedOut, "The change may still take effect, so send the request again", err)
	}
	return r.explain(state.TimedOut, "Nothing was changed", err)
}

func toJournal(r record.Record) journal.Record {
	out := journal.Record{Key: r.Key, Value: r.Value}
	if r.User != "" {
		out.Headers = append(out.Headers, batch.RecordHeader{Key: []byte(record.UserHeader), Value: []byte(r.User)})
	}
	if r.HasForeignText {
		out.Headers = append(out.Headers, batch.RecordHeader{Key: []byte(record.ForeignHeader)})
	}
	return out
}

// reword turns a refusal into an answer of the API.
func (r *registry) reword(why journal.Refusal) error {
	switch why.Reason {
	case journal.NotAuthorized:
		return state.Errorf(state.StoreFailed, "The registry's own principal needs Create, Read, Write and DescribeConfigs on the topic %s, "+
			"and Describe on the group %s: %v", why.Topic, r.settings(config.RegistryGroup), why.Cause)
	case journal.ManyPartitions:
		return state.Errorf(state.StoreFailed, "The topic %s has %d partitions, but the order of schemas needs exactly one. "+
			"If the topic is empty, delete it. Otherwise name another topic in %s.", why.Topic, why.Number, config.RegistryTopic)
	case journal.HasRetention:
		return state.Errorf(state.StoreFailed, "The topic %s has cleanup.policy=%s, so its retention would delete schemas. "+
			"Run: moldau configs alter --topic %[1]s --set cleanup.policy=compact", why.Topic, why.Policy)
	case journal.NoCondition:
		return state.Errorf(state.NotPermitted, "The registry is read-only, because broker %d leads the topic %s and has no conditional append. "+
			"Without it, an id could be given twice. Let a Moldau broker of this release or a later one lead the topic.", why.Number, why.Topic)
	case journal.TooLarge:
		return state.Errorf(state.TooLarge, "The change has %d bytes, which is more than max.message.bytes of the topic %s.", why.Number, why.Topic)
	case journal.Mirrored:
		return state.Errorf(state.NotPermitted, "The registry is read-only, because the topic %s is a mirror of another cluster's. "+
			"Make the change in that cluster's registry, or first promote the topic with moldau mirror promote.", why.Topic)
	case journal.Stopping:
		return state.Errorf(state.StoreFailed, "This node is stopping. Ask another one.")
	}
	return why
}

// isFinal reports whether an error is an answer for the client. Every other error may pass.
func isFinal(err error) bool {
	_, ok := errors.AsType[*state.Error](err)
	return ok
}

// explain turns an error that did not pass in time into an answer. It returns nil and final errors as they are.
func (r *registry) explain(code int, consequence string, err error) error {
	if err == nil || isFinal(err) {
		return err
	}
	return state.Errorf(code, "The topic %s is not available: %v. %s.", r.topic.Name, err, consequence)
}

// checkNoOtherRegistry refuses writes while Confluent's registry runs. Its leader writes without a condition,
// so it could give an id that we have just given. The broker lets only a writer of the topic join with that
// registry's protocol.
func (r *registry) checkNoOtherRegistry(ctx context.Context) error {
	t := r.topic
	// FindCoordinator would create this topic. Without it there is no group.
	offsets, err := t.Metadata(ctx, "__consumer_offsets")
	if err != nil || offsets.Topics[0].ErrorCode == kerr.UnknownTopicOrPartition.Code {
		return err
	}
	group := r.settings(config.RegistryGroup)
	found, err := journal.Send[*kmsg.FindCoordinatorResponse](ctx, t.Cluster, host.AnyBroker, journal.AskTimeout,
		&kmsg.FindCoordinatorRequest{Version: 4, CoordinatorKey: group, CoordinatorKeys: []string{group}})
	if err != nil {
		return err
	}
	for _, c := range found.Coordinators { // Versions before 4 have these fields at the top.
		found.NodeID, found.ErrorCode = c.NodeID, c.ErrorCode
	}
	if found.ErrorCode != 0 {
		return t.ErrorOf(found.ErrorCode, nil)
	}
	resp, err := journal.Send[*kmsg.DescribeGroupsResponse](ctx, t.Cluster, found.NodeID, journal.AskTimeout, &kmsg.DescribeGroupsRequest{Version: 5, Groups: []string{group}})
	if err != nil {
		return err
	}
	for _, g := range resp.Groups {
		if len(g.Members) > 0 && g.ProtocolType == "sr" {
			return journal.Final(state.Errorf(state.NotPermitted, "The registry is read-only while another one runs: the group %s has a member at %s. Stop that registry.",
				group, g.Members[0].ClientHost))
		}
		if g.ErrorCode != kerr.GroupIDNotFound.Code {
			err = cmp.Or(err, t.ErrorOf(g.ErrorCode, nil))
		}
	}
	return err
}
