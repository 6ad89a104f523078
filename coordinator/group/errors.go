package group

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
)

// replyWithAppendError sends the error response for a request whose records could not be appended to
// the log.
func (s *Shard) replyWithAppendError(t coordinator.RequestID, in any, err error) {
	rq, ok := in.(ClientRequest)
	if !ok {
		s.eff.Replies = append(s.eff.Replies, coordinator.Reply{To: t, Err: err})
		return
	}
	code := coordinator.ErrorCodeForFailedAppend(err)
	switch req := rq.Body.(type) {
	case *kmsg.OffsetCommitRequest:
		if code == kerr.UnknownServerError.Code {
			code = kerr.InvalidCommitOffsetSize.Code
		}
		s.queueReply(t, offsetCommitErrorResponse(req, code))
	case *kmsg.JoinGroupRequest:
		s.queueReply(t, joinErrorResponse(req, "", code))
	case *kmsg.ConsumerGroupHeartbeatRequest:
		resp := req.ResponseKind().(*kmsg.ConsumerGroupHeartbeatResponse)
		resp.ErrorCode = code
		s.queueReply(t, resp)
	case *kmsg.LeaveGroupRequest:
		resp := req.ResponseKind().(*kmsg.LeaveGroupResponse)
		resp.ErrorCode = code
		s.queueReply(t, resp)
	case *kmsg.OffsetDeleteRequest:
		resp := req.ResponseKind().(*kmsg.OffsetDeleteResponse)
		resp.ErrorCode = code
		s.queueReply(t, resp)
	case *kmsg.DeleteGroupsRequest:
		resp := req.ResponseKind().(*kmsg.DeleteGroupsResponse)
		for _, id := range req.Groups {
			resp.Groups = append(resp.Groups, newDeleteGroupResult(id, code))
		}
		s.queueReply(t, resp)
	default:
		s.eff.Replies = append(s.eff.Replies, coordinator.Reply{To: t, Err: err})
	}
}
