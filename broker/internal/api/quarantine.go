package api

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/internal/tagged/quarantinestate"
	"github.com/moldau-broker/moldau/logstore/quarantine"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// This file has the part of DescribeLogDirs that serves `moldau cluster quarantine`.

// quarantineReadBytes is about how much one response has of a tail.
const quarantineReadBytes = 1 << 20

// listTails describes the selected tails of a directory. It does not touch the disk.
func (e *HandlerEnv) listTails(dir *logdir.Dir, r quarantinestate.Request) (list quarantinestate.List) {
	if dir.Store == nil {
		return list
	}
	shelf := dir.Store.Quarantine()
	for _, t := range shelf.Tails() {
		switch {
		case r.Topic != "" && r.Topic != t.Topic, r.ID != "" && r.ID != t.ID:
		case len(list.Tails) == quarantinestate.MaxTails:
			list.More++
		default:
			_, exists := e.Image().TopicByID(t.TopicID)
			exists = exists || t.TopicID == (kafkaid.ID{}) // A description that was made again does not have the id.
			list.Tails = append(list.Tails, quarantinestate.Tail{
				ID: t.ID, Topic: t.Topic, Partition: t.Partition, First: t.From, Last: t.End() - 1, HighWatermark: t.HighWatermark,
				Bytes: t.Bytes(), MissingOffsets: t.MissingOffsets(), TruncatedAt: t.Time, Until: shelf.Expiry(&t),
				Unfinished: !t.Finished, TopicDeleted: !exists,
			})
		}
	}
	return list
}

// actOnTail serves a request that has an action.
func (e *HandlerEnv) actOnTail(conn *rpc.Conn, r quarantinestate.Request) *kmsg.DescribeLogDirsResponse {
	resp := kmsg.NewPtrDescribeLogDirsResponse()
	if !e.mayAccessCluster(conn, kmsg.ACLOperationAlter) {
		resp.ErrorCode = kerr.ClusterAuthorizationFailed.Code
		return resp
	}
	var c quarantine.Chunk
	shelf, topic, err := e.findTail(r.ID)
	switch {
	case err != nil:
	case r.Action == quarantinestate.Discard:
		err = shelf.Discard(r.ID, "a client has asked for it")
	case r.Action != quarantinestate.Read:
		err = fmt.Errorf("this broker does not know the action %q", r.Action)
	case !e.mayAccessTopic(conn, kmsg.ACLOperationRead, topic):
		resp.ErrorCode = kerr.TopicAuthorizationFailed.Code
		return resp
	default:
		c, err = shelf.Read(r.ID, quarantine.Position(r.At), quarantineReadBytes)
	}
	result := quarantinestate.Result{Batches: c.Batches, GapFollows: c.GapFollows, Next: quarantinestate.Position(c.Next), IsLast: c.IsLast}
	if err != nil {
		result.Error = err.Error()
	}
	quarantinestate.Done.Put(&resp.UnknownTags, result)
	return resp
}

func (e *HandlerEnv) findTail(id string) (shelf *quarantine.Shelf, topic string, err error) {
	for _, dir := range e.Replicas.Dirs() {
		if dir.Store == nil {
			continue
		}
		if t, ok := dir.Store.Quarantine().Tail(id); ok {
			return dir.Store.Quarantine(), t.Topic, dir.Err()
		}
	}
	return nil, "", quarantine.ErrNotFound
}
